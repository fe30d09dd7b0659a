import { describe, expect, test } from 'vitest'
import { pod, podFacts } from '../../../src/access/kube/objects.ts'
import { nodesFit, podsAdoptable, releaseProved, settingsFit } from '../../../src/moves/in-place/checks.ts'
import { keepInventory, trialFacts } from '../../support/kept-facts.ts'
import { someFacts } from '../../support/some-facts.ts'

const inventoryWith = (cilium: object) => ({ ...keepInventory, cilium: { ...keepInventory.cilium, ...cilium } })

const known = { proofs: [{ cilium: '1.19.4', builds: 'some builds', network: [], stages: ['move'], forms: [] }] }

test.each([
  ['1.19.4', 'fine'],
  ['1.19.0', 'fine'],
  ['1.19.11', 'fine'],
  ['1.18.6', 'warns'],
  ['1.20.5', 'warns'],
  ['1.23.1', 'warns'],
])('Cilium %s: %s', (version, level) => {
  expect(releaseProved(inventoryWith({ version }), someFacts(), known).level).toBe(level)
})

test("the gate's pass does not count for a move that installs Envoy", () => {
  const inventory = inventoryWith({ version: '1.19.11', values: { envoy: { enabled: true } } })
  expect(releaseProved(inventory, someFacts(), known)).toMatchObject({
    level: 'warns',
    detail: expect.stringContaining('Envoy'),
  })
})

test.each([
  [{ kubeProxyReplacement: true }, 'cilium.kubeProxyReplacement'],
  [{ auditPolicies: true }, 'cilium.auditPolicies'],
  [{ values: { encryption: { enabled: true } } }, 'cilium.values.encryption'],
  [{ values: { bpf: { datapathMode: 'netkit' } } }, 'cilium.values.bpf.datapathMode'],
])('%j blocks, and is named', (cilium, key) => {
  expect(settingsFit(inventoryWith(cilium), someFacts())).toMatchObject({
    level: 'blocks',
    detail: expect.stringContaining(key),
  })
})

test('other values are fine', () => {
  expect(
    settingsFit(inventoryWith({ values: { debug: { enabled: true }, bpf: { lbMapMax: 1 } } }), someFacts()).level,
  ).toBe('fine')
})

describe('nodes', () => {
  const blocked = (facts = someFacts()) =>
    nodesFit(facts, inventoryWith({})).flatMap(({ level, target, detail, fix }) =>
      level === 'fine' ? [] : [`${level} ${target}: ${detail}; ${fix}`],
    )

  test('block without a range', () => {
    const facts = someFacts()
    expect(blocked(facts)).toEqual([])
    facts.kube.nodes[3].podCidr = null
    expect(blocked(facts)).toEqual([expect.stringMatching(/^blocks a1: .*no IPv4 pod range/)])
  })

  test('block with a pod that has an address of their former range', () => {
    const facts = someFacts()
    Object.assign(
      facts.nodes.a1.sandboxes.find(({ ready, netns }) => ready && netns),
      { ip: '10.42.99.2' },
    )
    expect(blocked(facts)).toEqual([expect.stringMatching(/^blocks a1: .*outside their node's range .*\(10.42.99.2\)/)])
  })

  test('block if flannel routes to another node otherwise than a rollback would', () => {
    const facts = someFacts()
    const { podCidr } = facts.kube.nodes[0]
    const withRoute = (hop: string) => {
      facts.nodes.a1.network.routes = [`${podCidr} ${hop}`]
      return blocked(facts)
    }
    expect(withRoute(`via ${podCidr.replace('/24', '')} dev flannel.1 onlink`)).toEqual([])
    for (const hop of ['via 192.0.2.9 dev eth0', `via ${podCidr.replace('/24', '')} dev flannel.7`])
      expect(withRoute(hop)).toEqual([expect.stringContaining(`a rollback would restore: ${podCidr} ${hop}, not via`)])
  })

  test("block in another run's handover", () => {
    expect(blocked(trialFacts())).toEqual(Array(4).fill(expect.stringMatching(/^blocks .*another run/)))
  })
})

describe('pods', () => {
  const judged = (annotations: object, spec = {}, phase = 'Running') => {
    const facts = someFacts()
    const metadata = { namespace: 'shop', name: 'odd', uid: 'u', annotations }
    facts.kube.pods.push(podFacts(pod.parse({ metadata, spec, status: { phase } })))
    return podsAdoptable(facts)
  }
  const limited = { 'kubernetes.io/egress-bandwidth': '1M' }

  test.each([
    ['a second interface', { 'k8s.v1.cni.cncf.io/networks': 'macvlan' }, {}],
    ['the runtime gvisor', limited, { runtimeClassName: 'gvisor' }],
  ])('one with %s blocks, and is named', (what, annotations, spec) => {
    expect(judged(annotations, spec)).toMatchObject({
      level: 'blocks',
      detail: expect.stringContaining(`shop/odd (${what})`),
    })
  })

  test('one with a bandwidth limit moves', () => {
    expect(judged(limited).level).toBe('fine')
  })

  test.each([
    ['a machine with the bridge binding', { 'kubevirt.io': 'virt-launcher' }, ['u'], 'a KubeVirt virtual machine'],
    [
      'a machine that nobody has looked at',
      { 'kubevirt.io': 'virt-launcher' },
      undefined,
      'a KubeVirt virtual machine',
    ],
    ['a machine that has kept its eth0', { 'kubevirt.io': 'virt-launcher' }, [], null],
    ['another pod without its eth0', {}, ['u'], 'the pod has replaced its eth0'],
  ])('%s', (_, labels, changed, what) => {
    const facts = someFacts()
    facts.kube.pods.push({ ...facts.kube.pods[0], namespace: 'vms', name: 'one', uid: 'u', node: 'a1', labels })
    if (changed) facts.nodes.a1.interfaces = { changed }
    expect(podsAdoptable(facts)).toMatchObject(
      what === null ? { level: 'fine' } : { level: 'blocks', detail: expect.stringContaining(`vms/one (${what}`) },
    )
  })

  test("fine: a runtime on the node's kernel, and pods that have no interface", () => {
    const found = [
      ...['crun', 'nvidia-experimental'].map((runtimeClassName) => judged({}, { runtimeClassName })),
      judged(limited, { hostNetwork: true }),
      judged(limited, {}, 'Succeeded'),
    ]
    expect(found.map(({ level, detail }) => `${level} ${detail}`)).toEqual([
      'fine 5 pods',
      'fine 5 pods',
      'fine 4 pods',
      'fine 4 pods',
    ])
  })
})
