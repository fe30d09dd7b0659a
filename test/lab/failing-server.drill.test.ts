import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { parse, stringify } from 'yaml'
import { z } from 'zod'
import { breakNode, type Lab, power, repairNode } from '../../src/lab/lab.ts'
import { takeDown } from './support/fresh-lab.ts'
import { onNode } from './support/lab-access.ts'
import { migrate, migrateUntil, mustMigrate } from './support/migrate.ts'
import { smallLab } from './support/small-lab.ts'

// One run: the second test resumes what the first began.
const name = 'faults'
let lab: Lab

beforeAll(async () => {
  lab = await smallLab({ name, servers: 3, agents: 1 })
})
afterAll(() => takeDown(name))

/** Ends in one of the ways in which a run may end that met with trouble, and never with a stack trace. */
async function expectEnd(ending: ReturnType<typeof migrate>, codes: readonly number[], said: RegExp): Promise<void> {
  const { code, stdout, stderr } = await ending
  expect(codes, stdout.slice(-2_000) + stderr).toContain(code)
  expect(stdout + stderr).toMatch(said)
  expect(stderr).not.toMatch(/\n\s+at .*\.ts:\d+|this is a bug/)
}

test('a snapshot that fails but exits with 0 stops the run', async () => {
  breakNode(name, 's3', { name: 'snapshot-fails', value: '' })
  await expectEnd(migrate(lab, ['run', '--yes']), [1], /snapshot.*next: /s)
  repairNode(name, 's3', 'snapshot-fails')
})

test('without a server that never comes back nothing is changed, until a new plan leaves it out', async () => {
  await migrateUntil(lab, 'step.afterCheckpoint:servers-settled', 'resume', '--yes')
  await power(name, 's1', 'off')
  await expectEnd(
    migrate(lab, ['resume', '--yes']),
    [1],
    /node s1 could not be locked.*No node is changed without its lock/s,
  )

  await onNode(lab, 's2', 'k3s kubectl delete node s1')
  const fewer = join(lab.stateDir, 'fewer.yaml')
  const inventory = z
    .looseObject({ nodes: z.array(z.looseObject({ name: z.string() })) })
    .parse(parse(readFileSync(lab.inventoryFile, 'utf8')))
  writeFileSync(fewer, stringify({ ...inventory, nodes: inventory.nodes.filter((node) => node.name !== 's1') }))
  // The run had stopped K3s on the agent.
  const stopped = await migrate(lab, ['preflight', '-i', fewer])
  expect(stopped.code, stopped.stderr).toBe(3)
  expect(stopped.stdout).toMatch(/start K3s on a1: systemctl start --no-block k3s-agent/)
  await onNode(lab, 'a1', 'systemctl start --no-block k3s-agent')
  await expect.poll(() => migrate(lab, ['preflight', '-i', fewer]), { interval: 1_000 }).toMatchObject({ code: 0 })
  const { code, stderr } = await migrate(lab, ['run', '--yes', '-i', fewer])
  expect(code, stderr).toBe(3)
  const [, nonce = ''] = /--break-lock (\S+)/.exec(stderr) ?? []
  const ended = await migrate(lab, ['run', '--yes', '-i', fewer, '--break-lock', nonce])
  expect(ended.code, ended.stdout.slice(-2_000) + ended.stderr).toBe(0)
  expect(await mustMigrate(lab, 'plan', '-i', fewer)).toMatch(/Nothing to do/)
})
