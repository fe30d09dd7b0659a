import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { parse } from 'yaml'
import { policySpecSchema } from '../../src/access/kube/policy-spec.ts'
import { typed } from '../stored/samples.ts'

test("policies -o writes the owner's policy with the edit that ends its difference, and then has none to write", async () => {
  const folder = mkdtempSync(join(tmpdir(), 'policies-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  const [file, output] = [join(folder, 'facts.json'), join(folder, 'edited')]
  async function printedWith(spec: object) {
    const facts = JSON.parse(readFileSync('examples/home/facts.json', 'utf8'))
    facts.kube.policies.push({ namespace: 'web', name: 'out', spec: policySpecSchema.parse(spec) })
    writeFileSync(file, JSON.stringify(facts), { mode: 0o600 })
    return (await typed(['policies', '--facts', file, '-o', output, '-i', 'examples/home/inventory.yaml'])).stdout
  }
  const to = [{ ipBlock: { cidr: '172.16.0.0/12', except: ['172.16.1.0/24'] } }, { ipBlock: { cidr: '172.16.0.0/20' } }]
  const own = { podSelector: { matchLabels: { app: 'shop' } }, policyTypes: ['Egress'], egress: [{ to }] }

  expect(await printedWith(own)).toMatch(/No run applies these edits.*\n +kubectl patch .*web\.out\.yaml/)
  expect(readdirSync(output)).toEqual(['web.out.yaml'])
  const { metadata, spec } = parse(readFileSync(join(output, 'web.out.yaml'), 'utf8'))
  expect(metadata).toEqual({ name: 'out', namespace: 'web' })
  expect(await printedWith(spec)).toContain('No policy has an edit')
})
