import { afterAll, beforeAll, expect, test } from 'vitest'
import { outagesOf } from '../../src/evidence/outages/outages.ts'
import type { Lab } from '../../src/lab/lab.ts'
import { type ClusterState, differences, settledState } from './support/cluster-state.ts'
import { accept } from './support/edit-inventory.ts'
import { quietLab, takeDown } from './support/fresh-lab.ts'
import { onNode, serverOf } from './support/lab-access.ts'
import { attemptsOfNewestRun, migrateUntil, mustMigrate } from './support/migrate.ts'
import { watchReach } from './support/reach-of-nodes.ts'

// What else can be done with a cluster on Cilium, until it is back on flannel: the tests build on each other, in this order.
const name = 'real-more'
const nodePort = 30_081
const service = {
  apiVersion: 'v1',
  kind: 'Service',
  metadata: { name: 'probe', namespace: 'edge' },
  spec: { type: 'NodePort', selector: { app: 'probe' }, ports: [{ port: 80, targetPort: 8080, nodePort }] },
}
const longestMs = 2_000

let lab: Lab
let origin: ClusterState
let onFlannel: readonly string[]
let onCilium: readonly string[]

beforeAll(async () => {
  lab = await quietLab({ name, servers: 1, agents: 1 })
  // No policy keeps clients outside the cluster from these pods.
  await lab.exec(serverOf(lab), ['k3s', 'kubectl', 'apply', '-f', '-'], { stdin: JSON.stringify(service) })
  onFlannel = await reach()
  await mustMigrate(lab, 'run', '--yes')
  origin = await settledState(lab)
  onCilium = await reach()
})
afterAll(() => takeDown(name))

/** Without NodePorts: whom a policy sees behind one depends on the network (docs/traffic.md). */
const reach = async () => ((await settledState(lab)).reach ?? []).filter((line) => !line.includes(' > nodeport:'))

/** How long Services were away at most, in ms: from outside on each node, and from pods and nodes. */
async function awayWhile(work: () => Promise<unknown>): Promise<Record<string, number>> {
  const names = lab.nodes.map((node) => node.name)
  const watched = watchReach(lab, names, nodePort)
  await work()
  const fromOutside = (await watched.stop()).map((ms, index) => [`NodePort on ${names[index]}`, ms] as const)
  // Connections to the API end with the server behind them, with kube-proxy as well.
  const pairs = outagesOf(attemptsOfNewestRun(lab)).filter(({ id }) => !id.includes('service:default/kubernetes'))
  return Object.fromEntries([...fromOutside, ...pairs.map((pair) => [pair.id, pair.longestMs] as const)])
}
const tooLong = (away: Record<string, number>) => Object.entries(away).filter(([, ms]) => ms > longestMs)
const proxyRules = () =>
  Promise.all(lab.nodes.map((node) => onNode(lab, node.name, 'iptables-save | grep -c "^:KUBE-SVC-"; true')))

test('kube-proxy-replacement is killed and resumed, and Services answer all the while', async () => {
  const run = ['run', '--yes', '--runbook', 'kube-proxy-replacement']
  const away = await awayWhile(async () => {
    await migrateUntil(lab, 'task.afterApply:services-agents-1', ...run)
    await mustMigrate(lab, 'resume', '--yes')
  })
  expect(tooLong(away)).toEqual([])
  expect((await proxyRules()).map(Number)).toEqual(lab.nodes.map(() => 0))
  // Through a NodePort, Cilium then sees the pod behind it, and policies may allow more.
  const { reach } = await settledState(lab)
  expect(origin.reach?.filter((line) => line.endsWith(': yes') && !reach?.includes(line))).toEqual([])
  expect(await mustMigrate(lab, 'plan', '--runbook', 'kube-proxy-replacement')).toMatch(/Nothing to do/)
})

test('a rollback brings kube-proxy back, and Services answer all the while', async () => {
  expect(tooLong(await awayWhile(() => mustMigrate(lab, 'rollback', '--yes')))).toEqual([])
  // After a restart, agents give their maps new names. Helm keeps a record of each change.
  const isCiliums = (line: string) =>
    / (Secret kube-system\/sh\.helm\.release\.v1\.cilium\.v\d+$|Job kube-system\/helm-install-cilium | ?\/sys\/fs\/bpf\/)/.test(
      line,
    )
  expect(differences(origin, await settledState(lab)).filter((line) => !isCiliums(line))).toEqual([])
})

test('routing-mode-change is killed and resumed, and cilium-revert-to-vxlan takes it back', async () => {
  const native = ['--runbook', 'routing-mode-change', '--to', 'native']
  await migrateUntil(lab, 'task.afterApply:routing-agents-1', 'run', '--yes', ...native)
  await mustMigrate(lab, 'resume', '--yes')
  expect(await reach()).toEqual(onCilium)
  expect(await mustMigrate(lab, 'plan', ...native)).toMatch(/Nothing to do/)
  accept(lab, 'outside -> open:nodes:8473/udp')
  await mustMigrate(lab, 'run', '--yes', '--runbook', 'cilium-revert-to-vxlan')
  expect(await reach()).toEqual(onCilium)
})

test('cilium-to-flannel is killed and resumed, and everyone reaches whom they reached on flannel', async () => {
  await migrateUntil(lab, 'task.afterApply:pods', 'run', '--yes', '--runbook', 'cilium-to-flannel')
  await mustMigrate(lab, 'resume', '--yes')
  expect(await reach()).toEqual(onFlannel)
  expect(await mustMigrate(lab, 'plan')).not.toMatch(/Nothing to do/)
})
