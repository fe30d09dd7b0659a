import { copyFileSync, readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { readPlanFile } from '../../src/engine/plan-file.ts'
import { approversOf } from '../../src/run/approvals.ts'
import { unpack } from './samples.ts'

const fixture = (name: string) => new URL(`../fixtures/stored/approval/${name}`, import.meta.url)

test('an approval that 0.1.0 wrote counts for its plan, and for no other', async () => {
  using sample = unpack('0.1.0-e328a44')
  const file = sample.path('plan.json')
  copyFileSync(fixture('plan.json.alice.sig'), `${file}.alice.sig`)
  const approvals = { needed: 1, keys: { alice: readFileSync(fixture('alice.pub'), 'utf8').split(' ', 2).join(' ') } }
  const { plan } = await readPlanFile(file)
  expect(await approversOf(file, plan, approvals)).toEqual(['alice'])
  expect(await approversOf(file, { ...plan, id: 'other' }, approvals)).toEqual([])
})
