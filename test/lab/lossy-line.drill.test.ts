/** Lost packets change no verdict. The tests go in order. */
import { afterAll, beforeAll, expect, test } from 'vitest'
import { exitCodes } from '../../src/base/errors.ts'
import { mustRun } from '../../src/base/program.ts'
import { type Lab, up } from '../../src/lab/lab.ts'
import { namespaceOf } from '../../src/lab/layout.ts'
import { clusterDns, namespace, serving } from '../../src/lab/scenarios/manifests.ts'
import { takeDown } from './support/fresh-lab.ts'
import { migrate, mustMigrate } from './support/migrate.ts'

const name = 'lossy'
const repeats = 20
const forAllRepeats = { timeout: repeats * 90_000 }
let lab: Lab

/** On the lab's bridge, where no node can see the rule. */
const nft = (command: string) => mustRun(['ip', 'netns', 'exec', namespaceOf(name, 'bridge'), 'nft', command])
const dropping = (table: string, ...matches: string[]) =>
  nft(
    `table bridge ${table} { chain on { type filter hook forward priority 0; ${matches.map((match) => `${match} counter drop;`).join(' ')} }; }`,
  )

beforeAll(async () => {
  await takeDown(name)
  const workload = (_nodes, images) => ({
    pods: 4,
    objects: [
      ...clusterDns(images.dns),
      namespace('shop'),
      serving({ namespace: 'shop', name: 'web', replicas: 3 }, images.server),
      {
        apiVersion: 'v1',
        kind: 'Service',
        metadata: { namespace: 'shop', name: 'web' },
        spec: { type: 'NodePort', selector: { app: 'web' }, ports: [{ port: 80, targetPort: 8080, nodePort: 30080 }] },
      },
    ],
  })
  lab = await up({ name, servers: 1, agents: 2, twin: { summary: 'DNS and three pods', minNodes: 2, workload } })
  const uplinks = `{ ${lab.nodes.map((node) => node.name).join(', ')} }`
  // In each direction, so a packet between two nodes can be lost twice.
  await dropping('lossy', ...['iifname', 'oifname'].map((side) => `${side} ${uplinks} numgen random mod 100 < 2`))
})
afterAll(() => takeDown(name))

async function verdicts() {
  const all = []
  for (let count = 0; count < repeats; count++) {
    const { code, stdout, stderr } = await migrate(lab, ['verify', '--json'])
    expect(stdout, stderr).not.toBe('')
    const alarms = JSON.parse(stdout).findings.filter(({ level }) => level === 'blocks' || level === 'warns')
    all.push({ code, alarms: alarms.map(({ detail }) => detail) })
  }
  return all
}

const alarm = /^(Broken|Warnings):$|longer than the plan announced/m

test('with 2 % of the packets lost on every uplink, a move finishes without an alarm', async () => {
  const said = await mustMigrate(lab, 'run', '--yes')
  console.log(said.slice(-1_200))
  expect(said).not.toMatch(alarm)
  const lost = [...(await nft('list table bridge lossy')).matchAll(/packets (\d+)/g)].map(([, count]) => Number(count))
  expect(Math.min(...lost)).toBeGreaterThan(100)
})

test('twenty runs of verify raise none', forAllRepeats, async () => {
  expect(await verdicts()).toEqual(Array(repeats).fill({ code: exitCodes.done, alarms: [] }))
})

test('all twenty name one path that is cut, and no other', forAllRepeats, async () => {
  await dropping('cut', 'iifname operator oifname a2 tcp dport 30080')
  const named = expect.stringMatching(/: [^,;]*192\.168\.77\.22:30080 \(timeout from your machine\)[^,;]*$/)
  const found = await verdicts()
  await nft('delete table bridge cut')
  expect(found).toEqual(Array(repeats).fill({ code: exitCodes.worse, alarms: [named] }))
})

test('the rollback finishes without an alarm', async () => {
  const said = await mustMigrate(lab, 'rollback', '--yes')
  console.log(said.slice(-1_200))
  expect(said).not.toMatch(alarm)
})
