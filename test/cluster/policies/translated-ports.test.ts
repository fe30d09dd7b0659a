import { describe, expect, test } from 'vitest'
import { nodePortsSame } from '../../../src/cluster/policies/node-ports.ts'
import { translatedPortsSame } from '../../../src/cluster/policies/translated-ports.ts'
import { evaluatorOf } from '../../../src/cluster/policies/verdict.ts'
import { lossFinder } from '../../../src/traffic/flows/by-policies.ts'
import { nodesOnly as cilium, inPlaceWith } from '../../support/ciliums.ts'
import { cluster, recorded } from '../../traffic/flows/shop.ts'

const block = (cidr: string, ...except: string[]) => ({ ipBlock: { cidr, except } })
const lan = block('192.168.77.0/24')
const tcp = (port: number) => [{ protocol: 'TCP', port }]
const app = (name: string) => ({ podSelector: { matchLabels: { app: name } } })
const egress = (...rules: object[]) => ({ ...app('web'), policyTypes: ['Egress'], egress: rules })
const ingress = (...from: object[]) => ({ ingress: [{ from }] })

/** shop/db has the NodePort 30432. */
function shop(policy: object, { isAlone = false, localOnly = false } = {}) {
  const facts = cluster([policy])
  const ports = [{ protocol: 'TCP', port: 443, targetPort: 8443, nodePort: 30_432 }]
  Object.assign(facts.kube.services[0], { selector: { app: 'db' }, localOnly, ports })
  if (isAlone) {
    facts.kube.nodes = facts.kube.nodes.slice(0, 1)
    for (const pod of facts.kube.pods) pod.node = 's1'
  }
  return facts
}

function withHostPort(facts, nodes: string[], more = {}) {
  const containerPorts = [{ name: null, protocol: 'TCP', port: 8443, hostPort: 443 }]
  const pod = { ...facts.kube.pods[0], labels: { app: 'proxy' }, owner: 'DaemonSet/proxy', containerPorts, ...more }
  facts.kube.pods.push(...nodes.map((node, at) => ({ ...pod, name: `proxy-k7m2${'pq'[at] ?? 'z'}`, node })))
  return facts
}

function withServiceLb(facts) {
  const { nodes, services } = facts.kube
  services[0].addresses = nodes.map(({ internalIp }) => internalIp)
  const labels = { 'svccontroller.k3s.cattle.io/svcname': 'db' }
  const names = nodes.map(({ name }) => name)
  return withHostPort(facts, names, { namespace: 'kube-system', owner: 'DaemonSet/svclb-db-1', labels })
}

const names = (facts, version = '1.19.7', modes = ['nodes']) =>
  [...translatedPortsSame(facts, inPlaceWith(version, modes)), ...nodePortsSame(facts)].flatMap(
    ({ accept = [] }) => accept,
  )

describe("an egress rule for the nodes, at other nodes' NodePorts and host ports", () => {
  test.each([
    ['all nodes', lan],
    ['some nodes', block('192.168.77.12/32')],
  ])('blocks only where Cilium matches no node: %s', (_, range) => {
    const facts = shop(egress({ to: [range], ports: tcp(30_432) }))
    expect([names(facts), names(facts, '1.19.7', [])]).toEqual([[], ['policy-closes:shop/policy-0']])
  })

  test('recorded calls stay, of another node and of the own, unless Cilium matches no node', () => {
    const facts = shop(egress({ to: [lan, app('db')] }))
    const pods = Map.groupBy(facts.kube.pods, ({ labels }) => `shop/${labels.app}`)
    const [call] = recorded(['pod:shop/web at:192.168.77.12 6 30432 - 1 0'], facts).flows
    const own = { ...call, server: { kind: 'workload', name: 'shop/db' }, port: 8443, via: 'node', service: 'shop/db' }
    const [matching, plain] = [cilium, inPlaceWith(cilium.version, [])].map(
      (one) => lossFinder(facts, one, { ...one, isTrial: false }, pods).ofRecorded,
    )
    expect([matching(call), matching(own)]).toEqual([null, null])
    expect(plain(own)?.why).toContain('calls a port of a node')
  })
})

describe('an egress rule for a port, at the own node', () => {
  const opens = ['policy-opens:shop/policy-0']

  test.each([[[]], [[block('0.0.0.0/0'), lan]]])('opens the pod behind a host port: %j', (to) => {
    const policy = egress({ to, ports: tcp(443) })
    expect(names(withHostPort(shop(policy), ['s1']), '1.19.4')).toEqual(opens)
    expect(names(withHostPort(shop(policy), ['s1', 's2']))).toEqual([])
    expect(names(withHostPort(shop(egress({ to, ports: [...tcp(443), ...tcp(8443)] })), ['s1']))).toEqual([])
  })

  test('opens the pod behind a NodePort that no other node serves', () => {
    const policy = egress({ ports: tcp(30_432) })
    expect(names(shop(policy, { isAlone: true }))).toEqual(opens)
    expect(names(shop(policy, { localOnly: true }))).toEqual(opens)
    expect(names(shop(policy))).toEqual([])
  })
})

describe("an egress rule for Traefik's port", () => {
  const told = (facts) => translatedPortsSame(facts, inPlaceWith('1.19.7', ['nodes']))
  const beside = (policy: object) => withServiceLb(shop(policy))

  test('blocks for a CronJob between two runs as it does while its pod runs', () => {
    const policy = egress({ to: [lan], ports: tcp(443) })
    expect(told(beside(policy))).toMatchObject([{ accept: ['policy-opens:shop/policy-0'] }])
    expect(told(beside({ ...policy, ...app('nightly') }))).toEqual(told(beside(policy)))
  })

  test('gets a remedy that keeps the API', () => {
    const facts = beside(egress({ ports: [...tcp(443), ...tcp(6443)] }))
    expect(told(facts)[0].fix).toMatch(/move 443\/TCP to a rule of its own.*Leave the other ports as they are/)
    const others = block('0.0.0.0/0', ...facts.kube.nodes.map(({ internalIp }) => `${internalIp}/32`))
    const followed = beside(egress({ ports: tcp(6443) }, { to: [others], ports: tcp(443) }))
    const pod = followed.kube.pods.find(({ labels }) => labels.app === 'web')
    const to = { kind: 'node', name: 's1', addresses: ['192.168.77.11'] }
    const call = { from: { kind: 'pod', pod }, to, port: 6443, protocol: 'TCP' }
    expect(evaluatorOf(followed.kube).verdict(call).allowed).toBe(true)
    expect(told(followed)).toEqual([])
  })

  test.each([
    ['a host port of another node', (facts) => withHostPort(facts, ['s1'])],
    [
      'a program of a node',
      (facts) => {
        facts.nodes.s2.network.tcpListeners = [{ address: '*', port: 443 }]
        return withServiceLb(facts)
      },
    ],
  ])('is not told to except the nodes while it reaches %s at that port', (_, having) => {
    const [{ fix }] = told(having(shop(egress({ ports: tcp(443) }))))
    expect(fix).toContain('Do not take the nodes out')
    expect(fix).not.toContain('ipBlock')
  })
})

describe('clients outside', () => {
  const cut = ['outside-clients:shop/db']

  function dualStack(policy: object, clusterIp6?: string) {
    const facts = shop(policy)
    for (const [at, node] of facts.kube.nodes.entries())
      Object.assign(node, { internalIp6: `fd00:77::1${at}`, podCidr6: `fd00:42:0:${at}::/64` })
    Object.assign(facts.kube.services[0], { clusterIp6 })
    return facts
  }

  test('are judged in each family that the Service has', () => {
    const policy = ingress(block('0.0.0.0/0'), block('fd00:77::/64'))
    expect(names(dualStack(policy, 'fd00:43::9'))).toEqual(cut)
    expect(names(dualStack(policy))).toEqual([])
    expect(names(dualStack(ingress(block('0.0.0.0/0'), block('::/0')), 'fd00:43::9'))).toEqual([])
    expect(names(dualStack(ingress(block('::/0', '2001:db8::/32')), 'fd00:43::9'))).toEqual([
      'policy-opens:shop/policy-0',
    ])
  })

  test('are cut if a policy admits them as the node that masquerades them', () => {
    const policy = ingress(block('10.42.0.0/16'))
    expect(names(shop(policy))).toEqual(cut)
    expect(names(shop(policy, { isAlone: true }))).toEqual([])
    expect(names(shop(policy, { localOnly: true }))).toEqual([])
  })
})

test.each([
  ['all but the private ranges', egress({ to: [block('0.0.0.0/0', '10.0.0.0/8', '192.168.0.0/16')] })],
  ['all but the pods', egress({ to: [block('0.0.0.0/0', '10.42.0.0/16')] })],
  ['HTTPS to all but the pods', egress({ to: [block('0.0.0.0/0', '10.0.0.0/8')], ports: tcp(443) })],
  ['DNS to anywhere', egress({ ports: [{ protocol: 'UDP', port: 53 }, ...tcp(53)] })],
  ['from all', ingress()],
  ['from all addresses', ingress(block('0.0.0.0/0'))],
  ['from a namespace', ingress({ namespaceSelector: { matchLabels: { team: 'shop' } } })],
])('a usual policy blocks nothing beside ServiceLB: %s', (_, policy) => {
  for (const isAlone of [true, false])
    for (const version of ['1.19.4', '1.19.7'])
      expect(names(withServiceLb(shop(policy, { isAlone })), version)).toEqual([])
})
