/** The move that stops all servers together, on three servers and an agent. kubectl and the pods judge it. */
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { applyAndWait, web } from '../../bench/in-place/workload.ts'
import { duration } from '../../src/base/duration.ts'
import type { Lab } from '../../src/lab/lab.ts'
import { app, deployment, namespace, policy, service } from '../../src/lab/scenarios/manifests.ts'
import { attemptsFromPod } from './support/attempts-from-pod.ts'
import type { Operator } from './support/default-k3s/operator.ts'
import { accept, editInventory } from './support/edit-inventory.ts'
import { onNode } from './support/lab-access.ts'
import { everyNodeReady } from './support/nodes-ready.ts'
import { leaveThreeServers, threeServers } from './support/three-servers.ts'
import { traces } from './support/traces.ts'

const space = 'all-at-once'
const named = (name: string) => ({ namespace: space, name })
const clients = ['s2', 's3', 'a1']
const polling = { interval: 2_000, timeout: 120_000 }
let lab: Lab
let operator: Operator

const kubectl = (words: string) => onNode(lab, 's1', `k3s kubectl -n ${space} ${words}`)
function usePodRange(range: string): void {
  editInventory(operator, (inventory) => inventory.setIn(['cilium', 'podCidr'], range))
  accept(operator, 'policies-paused')
}
const onEach = (script: string) => Promise.all(lab.nodes.map(({ name }) => onNode(lab, name, script)))
const settingsOfK3s = () =>
  onEach('find /etc/rancher/k3s /etc/systemd/system/k3s* -type f ! -name k3s.yaml | sort | xargs sha256sum')

beforeAll(async () => {
  ;({ lab, operator } = await threeServers())
  usePodRange('10.52.0.0/16')
  const ingress = [{ from: [{ podSelector: { matchLabels: { role: 'client' } } }] }]
  await applyAndWait(lab, [
    namespace(space),
    deployment(named('web'), web(), { nodes: ['s1'] }),
    service(named('web'), [{ port: 80, targetPort: 8080 }]),
    policy(space, 'web', { podSelector: app('web'), policyTypes: ['Ingress'], ingress }),
    deployment(named('stranger'), web(), { nodes: ['a1'] }),
    ...clients.map((node) =>
      deployment({ ...named(`client-${node}`), labels: { role: 'client' } }, web(), { nodes: [node] }),
    ),
  ])
})
afterAll(async () => {
  usePodRange('keep')
  await leaveThreeServers()
})

/** Each pod has an address of that range, clients on all other nodes reach the Service by its name, and the policy holds. */
async function expectPodsIn(range: string): Promise<void> {
  await everyNodeReady(lab, 's1')
  const addresses = (await kubectl("get pods -o 'jsonpath={.items[*].status.podIP}'")).split(' ')
  expect(addresses.map((address) => address.slice(0, range.length))).toEqual(Array(5).fill(range))
  for (const node of clients)
    await expect
      .poll(() => kubectl(`exec deploy/client-${node} -- sh -c 'nc -w 2 web 80 -e true && echo connected'`), polling)
      .toBe('connected\n')
  const address = await kubectl("get service web -o 'jsonpath={.spec.clusterIP}'")
  expect(await attemptsFromPod(lab, { node: 'a1', pod: 'stranger', address, port: 80, count: 3 })).not.toContain('ok')
}

async function timed(what: string, work: Promise<string>): Promise<void> {
  const beganMs = Date.now()
  const said = await work
  console.log(`${what} took ${duration(Date.now() - beganMs)}\n${said.slice(-1_500)}`)
}

describe.each([
  ['staged', 'stop-servers'],
  ['flannel-first', 'flannel-rules'],
])('--order %s', (order, step) => {
  test(`killed in ${step} while K3s is stopped, the run is resumed, finishes, and is rolled back`, async () => {
    await expectPodsIn('10.42.')
    const before = await settingsOfK3s()
    await timed('The run', operator.killedAt(`task.afterApply:${step}`, 'run', '--yes', '--order', order))
    expect(await onEach('systemctl is-active k3s k3s-agent | grep -cx active || :')).toContain('0\n')

    await timed('The resumed run', operator.must('resume', '--yes'))
    await expectPodsIn('10.52.')
    const ofFlannel = '{ ip -o link; iptables-save; } | grep -E "flannel|cni0|FLANNEL|KUBE-ROUTER" || :'
    expect((await onEach(ofFlannel)).join('')).toBe('')

    await timed('The rollback', operator.must('rollback', '--yes'))
    await expectPodsIn('10.42.')
    expect(await settingsOfK3s()).toEqual(before)
    for (const { name } of lab.nodes) expect(await traces(lab, name), name).toBe('')
  })
})
