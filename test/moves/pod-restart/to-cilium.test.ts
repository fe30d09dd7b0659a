import { expect, it } from 'vitest'
import { podsOnCilium, podsProblem } from '../../../src/cluster/cilium/carried-pods.ts'
import { parseMove } from '../../../src/inventory/move.ts'
import { failingPods, podsRecreated, sandboxesToMove } from '../../../src/moves/pod-restart/to-cilium.ts'
import { policy } from '../../runbooks/spoiled.ts'
import { podCidr, someFacts } from '../../support/some-facts.ts'

/** The same facts with the pod of a node on Cilium's network. */
function moved(node: string) {
  const facts = someFacts()
  const index = Object.keys(facts.nodes).indexOf(node)
  const ip = `10.52.${index}.9`
  for (const sandbox of facts.nodes[node]?.sandboxes ?? []) if (sandbox.netns) sandbox.ip = ip
  for (const pod of facts.kube.pods) if (pod.node === node) pod.ip = ip
  return { facts, ip }
}

it('moves only pods on the pod network, and only once', () => {
  const change = podsRecreated.diff(someFacts(), 's2', { move: parseMove(podCidr) })
  expect(change?.sandboxes).toEqual([{ id: '1a', pod: 'shop/web-1' }])
  expect(change?.ready).toEqual(['shop/web-1'])
  expect(podsRecreated.diff(moved('s2').facts, 's2', { move: parseMove(podCidr) })).toBeNull()
})

it('puts DNS first', () => {
  const facts = someFacts()
  facts.nodes.s1?.sandboxes?.push({
    id: 'dns',
    namespace: 'kube-system',
    name: 'coredns-1',
    uid: 'u',
    ready: true,
    createdMs: 1,
    netns: '/n',
    ip: '10.42.0.9',
  })
  facts.kube.pods.push({
    ...facts.kube.pods[0],
    namespace: 'kube-system',
    name: 'coredns-1',
    node: 's1',
    labels: { 'k8s-app': 'kube-dns' },
  } as (typeof facts.kube.pods)[0])
  // Anyone can set this label.
  for (const pod of facts.kube.pods) pod.labels = { 'k8s-app': 'kube-dns' }
  expect(podsRecreated.diff(facts, 's1', { move: parseMove(podCidr) })?.sandboxes.map((one) => one.id)).toEqual([
    'dns',
    '0a',
  ])
})

it('a pod of the system on Cilium needs an endpoint with the same address', () => {
  const { facts, ip } = moved('s1')
  const [pod] = facts.kube.pods
  if (pod) pod.namespace = 'kube-system'
  const endpoint = { namespace: 'kube-system', name: 'web-0', state: 'ready' }
  expect(podsProblem(facts, 's1', 'cilium', parseMove(podCidr), [])).toContain('no CiliumEndpoint')
  facts.kube.cilium.endpoints.push({ ...endpoint, ip: '10.52.0.77' })
  expect(podsProblem(facts, 's1', 'cilium', parseMove(podCidr), [])).toContain('no CiliumEndpoint')
  facts.kube.cilium.endpoints.push({ ...endpoint, ip })
  expect(podsProblem(facts, 's1', 'cilium', parseMove(podCidr), [])).toBeNull()
})

it('an endpoint that the owner of a namespace keeps out is a warning', () => {
  const { facts } = moved('s1')
  expect(podsProblem(facts, 's1', 'cilium', parseMove(podCidr), [])).toBeNull()
  expect(podsOnCilium(facts, parseMove(podCidr), 8473, ['s1'])[0]).toMatchObject({
    level: 'warns',
    detail: expect.stringContaining('no CiliumEndpoint for shop/web-0'),
  })
})

it('with policies, such a pod blocks once it is no longer new', () => {
  const toAccept = (ageMs: number) => {
    const { facts } = moved('s1')
    policy({ podSelector: {} })(facts)
    for (const pod of facts.kube.pods) pod.startedMs = Date.parse(facts.readAt) - ageMs
    return podsOnCilium(facts, parseMove(podCidr), 8473, ['s1'])[0].accept
  }
  expect([toAccept(5_000), toAccept(300_000)]).toEqual([undefined, ['pods-unknown:shop']])
})

it("such a pod also blocks if all policies are of Cilium's own kinds", () => {
  const { facts } = moved('s1')
  facts.kube.cilium.policies = ['shop']
  for (const pod of facts.kube.pods) pod.startedMs = Date.parse(facts.readAt) - 300_000
  expect(podsOnCilium(facts, parseMove(podCidr), 8473, ['s1'])[0].accept).toEqual(['pods-unknown:shop'])
})

it('nobody waits for a pod that never starts', () => {
  const { facts } = moved('s1')
  const [pod] = facts.kube.pods
  if (!pod) throw new Error('no pod')
  facts.kube.pods.push({ ...pod, name: 'never', phase: 'Pending', ip: null, ready: false })
  facts.kube.pods.push({ ...pod, name: 'forged', phase: 'Pending', ip: '10.42.0.99', ready: false })
  expect(podsProblem(facts, 's1', 'cilium', parseMove(podCidr), ['shop/web-0'])).toBeNull()
})

it('waits only for pods that were ready before', () => {
  const { facts, ip } = moved('s1')
  facts.kube.cilium.endpoints.push({ namespace: 'shop', name: 'web-0', ip, state: 'ready' })
  for (const pod of facts.kube.pods) pod.ready = false
  expect(podsProblem(facts, 's1', 'cilium', parseMove(podCidr), [])).toBeNull()
  expect(podsProblem(facts, 's1', 'cilium', parseMove(podCidr), ['shop/web-0'])).toContain('0 of 1 pods are ready')
})

it('a node whose containerd does not answer still needs the change', () => {
  const facts = someFacts()
  if (facts.nodes.s1) facts.nodes.s1.sandboxes = null
  expect(podsRecreated.diff(facts, 's1', { move: parseMove(podCidr) })).toMatchObject({ sandboxes: [] })
})

it('a rollback recreates pods on Cilium, and pods on flannel without a lease', () => {
  const ids = (facts: ReturnType<typeof someFacts>, node: string) =>
    sandboxesToMove(facts, node, 'flannel', parseMove(podCidr)).map(({ id }) => id)
  expect(ids(moved('s2').facts, 's2')).toEqual(['1a'])
  const facts = someFacts()
  expect(ids(facts, 's1')).toEqual(['0a'])
  const path = '/var/lib/cni/networks/cbr0/10.42.0.5'
  const lease = { path, type: 'file' as const, sizeBytes: 70, mode: 0o644, text: null, sha256: null }
  if (facts.nodes.s1) facts.nodes.s1.cni.files[path] = lease
  expect(ids(facts, 's1')).toEqual([])
})

it('a pod whose sandbox was just stopped is not ready, even if the API says so', () => {
  const facts = someFacts()
  expect(podsProblem(facts, 's1', 'flannel', parseMove(podCidr), ['shop/web-0'])).toBeNull()
  for (const sandbox of facts.nodes.s1?.sandboxes ?? []) sandbox.ready = false
  expect(podsProblem(facts, 's1', 'flannel', parseMove(podCidr), ['shop/web-0'])).toContain('0 of 1 pods are ready')
})

it('does not wait for pods that their owners broke, on the way back', () => {
  const facts = someFacts()
  expect(failingPods(facts, 's2')).toEqual([])
  for (const pod of facts.kube.pods) pod.waiting = 'CrashLoopBackOff: back-off 5m0s'
  expect(failingPods(facts, 's2')).toEqual(['shop/web-1'])
  for (const pod of facts.kube.pods) pod.waiting = 'ContainerCreating'
  expect(failingPods(facts, 's2')).toEqual([])
})
