import { describe, expect, test } from 'vitest'
import { policiesSame } from '../../../src/cluster/policies/checks.ts'
import { callersStayAdmitted, routedCallersAdmitted } from '../../../src/cluster/policies/node-port-calls.ts'
import { nodePortsSame } from '../../../src/cluster/policies/node-ports.ts'
import { formerFlowsKept } from '../../../src/moves/flows/checks.ts'
import { limitsWithoutKubeProxy } from '../../../src/moves/preflight/kube-proxy-limits.ts'
import { localNodePortsLost } from '../../../src/moves/preflight/local-addresses.ts'
import { checkedValues } from '../../../src/moves/stages/as-run.ts'
import { withPresentWorkloads } from '../../../src/traffic/flows/recorder.ts'
import { flag } from '../../runbooks/spoiled.ts'
import { allModes, noMode } from '../../support/ciliums.ts'
import { noKubeProxy, onCilium, wanting } from '../../support/hosts.ts'
import { someInventory } from '../../support/some-facts.ts'
import { stagesFit } from '../../support/stage-rules.ts'
import { cluster, recorded } from '../../traffic/flows/shop.ts'

const call = 'pod:shop/web at:192.168.77.12 6 30432 - 1 0'
const lan = { ipBlock: { cidr: '192.168.77.0/24' } }
const web = { podSelector: { matchLabels: { app: 'web' } } }
const admitting = (...from: object[]) => [{ ingress: [{ from }] }]

/** A whole day in which s1 has recorded this row. */
function afterDay(row: string, policies: object[] = [], localOnly = true) {
  const facts = cluster(policies)
  const ports = [{ protocol: 'TCP', port: 5432, targetPort: 5432, nodePort: 30_432 }]
  Object.assign(facts.kube.services[0], { selector: { app: 'db' }, localOnly, ports })
  const flows = recorded([row], facts)
  expect(flows.flows).toHaveLength(1)
  return { ...facts, flows: { ...flows, fromMs: flows.untilMs - 86_400_000 } }
}

const others = [
  ['another port', 'pod:shop/web at:192.168.77.12 6 10250 - 1 0'],
  ['another protocol', 'pod:shop/web at:192.168.77.12 17 30432 - 1 0'],
  ['a machine outside', 'pod:shop/web net:192.168.9.0/24 6 30432 - 1 0'],
]
const unanswered = 'pod:shop/web at:192.168.77.12 6 30432 - 0 0'

describe("a pod's call of another node's NodePort, with native routing", () => {
  const found = (...given: Parameters<typeof afterDay>) => {
    const facts = afterDay(...given)
    return localNodePortsLost(facts, facts.flows)
  }

  test('blocks for a Service with Local', () => {
    expect(found(call)).toMatchObject([{ level: 'blocks', accept: ['local-address:shop/db'] }])
    expect(found(call, [], false)).toEqual([])
  })

  test('names the policy that admits only the node', () => {
    expect(found(call, admitting(lan))[0].detail).toContain('shop/policy-0 will see the calling pod')
    expect(found(call, admitting(lan, web))[0].detail).not.toContain('shop/policy-0')
  })

  test('only warns if it got no answer', () => {
    expect(found(unanswered).map(({ level, kind }) => [level, kind])).toEqual([['warns', undefined]])
  })

  test.each(others)('is not a call of %s', (_, row) => expect(found(row)).toMatchObject([{ kind: 'note' }]))
})

test.each([
  ['ingress', admitting(web)],
  [
    'egress',
    [{ ...web, policyTypes: ['Egress'], egress: [{ to: [{ podSelector: { matchLabels: { app: 'db' } } }] }] }],
  ],
])('such a call keeps the warning about %s policies', (_, policies) => {
  const kinds = (row: string) => nodePortsSame(afterDay(row, policies)).map(({ level, kind }) => kind ?? level)
  expect(kinds(call)).toEqual(['warns'])
  for (const [, row] of others) expect(kinds(row)).toEqual(['note'])
})

describe('without kube-proxy', () => {
  const names = (row: string, policies: object[], version = '1.20.0') =>
    limitsWithoutKubeProxy(afterDay(row, policies, false), { socketLB: { hostNamespaceOnly: true } }, version).flatMap(
      ({ accept = [] }) => accept,
    )

  test('such a call blocks until the policy admits the pod', () => {
    expect(names(call, admitting(lan))).toEqual(['node-port-callers:shop/db'])
    expect(names(call, admitting(lan, web))).toEqual([])
  })

  const mayCall = (...egress: object[]) => [{ ...web, policyTypes: ['Egress'], egress }]
  const toNodePort = { to: [lan], ports: [{ port: 30_432 }] }
  const toDb = (port: number) => ({ to: [{ podSelector: { matchLabels: { app: 'db' } } }], ports: [{ port }] })

  test("it blocks until the caller's policy allows the pod behind the NodePort", () => {
    expect(names(call, mayCall(toNodePort))).toEqual(['node-port-callers:shop/db'])
    expect(names(call, mayCall(toNodePort, toDb(30_432)))).toEqual(['node-port-callers:shop/db'])
    expect(names(call, mayCall(toNodePort, toDb(5432)))).toEqual([])
    expect(names(call, mayCall(toNodePort), '1.19.7')).toEqual([])
    expect(names(unanswered, mayCall(toNodePort))).toEqual([])
  })

  test('so it does for a CronJob between two runs', () => {
    const policies = [{ ...mayCall(toNodePort)[0], podSelector: { matchLabels: { app: 'report' } } }]
    expect(names(call.replace('web', 'report'), policies)).toEqual(['node-port-callers:shop/db'])
  })

  test('it does not without a policy, without an answer, or where the other node still translates it', () => {
    expect(names(call, [])).toEqual([])
    expect(names(unanswered, admitting(lan))).toEqual([])
    expect(names(call, admitting(lan), '1.19.7')).toEqual([])
  })
})

describe('in a move with a tunnel', () => {
  const withoutMode = { ...someInventory, cilium: noMode }
  const names = (facts, inventory = withoutMode) =>
    callersStayAdmitted(facts, inventory).flatMap(({ accept }) => accept)

  test('with the mode of a move, a range of the LAN loses only the calls that the other node masquerades', () => {
    expect(names(afterDay(call, admitting(lan)), someInventory)).toEqual([])
    expect(names(afterDay(call, admitting(lan), false), someInventory)).toEqual(['node-port-callers:shop/db'])
  })

  test('such a call blocks if only a range of the LAN admits it', () => {
    expect(names(afterDay(call, admitting(lan)))).toEqual(['node-port-callers:shop/db'])
    expect(names(afterDay(call, admitting(lan, { ipBlock: { cidr: '10.42.0.0/16' } })))).toEqual([])
    expect(names(afterDay(call))).toEqual([])
  })

  test("so does a call of a Service with Cluster, if the policy admits the caller's node today", () => {
    const node = { ipBlock: { cidr: '192.168.77.11/32' } }
    expect(names(afterDay(call, admitting(node), false))).toEqual(['node-port-callers:shop/db'])
    expect(names(afterDay(call, admitting(web), false))).toEqual([])
  })

  describe('programs on other nodes, whose calls are never recorded,', () => {
    const quiet = (...from: object[]) => afterDay(others[0][1], admitting(...from))
    const ranges = (...cidrs: string[]) => cidrs.map((cidr) => ({ ipBlock: { cidr } }))

    test('block at a NodePort until the advice is followed', () => {
      const [found] = callersStayAdmitted(quiet(lan), withoutMode)
      expect(found).toMatchObject({ level: 'blocks', accept: ['node-port-callers:shop/db'] })
      expect(found.detail).toMatch(/^programs on other nodes.* shop\/policy-0 admits/)
      expect(found.fix).toContain('needs policyCIDRMatchMode: nodes')
      expect(names(quiet(lan), { ...someInventory, cilium: allModes })).toEqual([])
      expect(policiesSame(quiet(lan), allModes)).toMatchObject([{ level: 'fine' }])
    })

    test('block at a host port', () => {
      const facts = quiet(lan)
      facts.kube.services = []
      expect(names(facts)).toEqual([])
      facts.kube.pods[1].containerPorts = [{ name: null, protocol: 'TCP', port: 5432, hostPort: 15_432 }]
      expect(names(facts)).toEqual(['node-port-callers:shop/db'])
    })

    test('never reach a host port on loopback', () => {
      const facts = quiet(lan)
      facts.kube.services = []
      facts.kube.pods[1].containerPorts = [
        { name: null, protocol: 'TCP', port: 5432, hostPort: 15_432, hostIp: '127.0.0.1' },
      ]
      expect(names(facts)).toEqual([])
    })

    test('are admitted to a Service with Cluster only after it is Local', () => {
      const fix = (localOnly: boolean) =>
        callersStayAdmitted(afterDay(others[0][1], admitting(lan), localOnly), withoutMode)[0].fix
      expect(fix(false)).toBe('set externalTrafficPolicy: Local on shop/db')
      expect(fix(true)).toMatch(/needs policyCIDRMatchMode: nodes/)
    })

    test('lose nothing if the policy admits no other node, or everybody', () => {
      for (const from of [[web], [], ...['192.168.77.1/32', '192.168.77.12/32', '0.0.0.0/0'].map((one) => ranges(one))])
        expect(names(quiet(...from))).toEqual([])
    })
  })

  test('so does a call of a host port', () => {
    const facts = afterDay('pod:shop/web at:192.168.77.12 6 15432 - 1 0', admitting(lan))
    const db = facts.kube.pods.find(({ labels }) => labels.app === 'db')
    db.containerPorts = [{ name: null, protocol: 'TCP', port: 5432, hostPort: 15_432 }]
    expect(names(facts)).toEqual(['node-port-callers:shop/db'])
  })
})

test('the end of the tunnel blocks for such a call, until a policy that admits the nodes admits the pod too', () => {
  const nodes = cluster().kube.nodes.map(({ podCidr }) => ({ ipBlock: { cidr: podCidr.replace('/24', '/31') } }))
  const names = (row: string, ...from: object[]) => {
    const facts = afterDay(row, admitting(...from), false)
    return stagesFit(wanting({ routingMode: 'native' }, facts), facts)
      .flatMap(({ accept = [] }) => accept)
      .filter((name) => name.startsWith('node-port-callers'))
  }
  expect(names(call, lan, ...nodes)).toEqual(['node-port-callers:shop/db'])
  expect(names(call, lan, ...nodes, web)).toEqual([])
  expect(names(unanswered, lan, ...nodes)).toEqual([])
})

test('externalIPs of a Service without a pod block only if they were called', () => {
  const levels = (app: string, flows: object[] = []) => {
    const facts = { ...cluster(), formerFlows: { flows } }
    Object.assign(facts.kube.services[0], { selector: { app }, externalIps: ['192.0.2.10'] })
    const found = limitsWithoutKubeProxy(facts, {}, '1.19.7')
    return found.filter(({ detail }) => detail.includes('these externalIPs')).map(({ level }) => level)
  }
  const called = {
    client: { kind: 'workload' },
    server: { kind: 'workload' },
    via: 'external-address',
    service: 'shop/db',
  }
  expect([levels('db'), levels('gone'), levels('gone', [called])]).toEqual([['blocks'], ['warns'], ['blocks']])
})

describe('a later run on a Cilium that has replaced kube-proxy', () => {
  const inPackets = { ...noKubeProxy, socketLB: { hostNamespaceOnly: true } }
  const atSockets = { ...noKubeProxy, socketLB: { hostNamespaceOnly: false } }
  const native = {
    ...inPackets,
    routingMode: 'native',
    autoDirectNodeRoutes: true,
    ipv4NativeRoutingCIDR: '10.42.0.0/16',
  }
  const dsr = { ...native, loadBalancer: { mode: 'dsr' } }
  const nodes = cluster().kube.nodes.map(({ podCidr }) => ({ ipBlock: { cidr: podCidr.replace('/24', '/31') } }))
  const namesIn = (found) => found.flatMap(({ accept = [] }) => accept)

  function running(values: object, policies: object[] = [], row = call) {
    const { kube, flows } = afterDay(row, policies, false)
    const facts = { ...onCilium(values, flag('disable-kube-proxy', 'true')), formerFlows: flows }
    Object.assign(facts.kube, { pods: kube.pods, services: kube.services, policies: kube.policies })
    Object.assign(facts.kube.cilium.config, {
      'kube-proxy-replacement': 'true',
      ipam: 'kubernetes',
      'policy-cidr-match-mode': 'nodes',
    })
    return facts
  }
  const names = (start: object, end: object, policies: object[] = [], service = {}) => {
    const facts = running(start, policies)
    Object.assign(facts.kube.services[0], service)
    return namesIn(stagesFit(wanting(end, facts), facts)).filter((name) => name.endsWith(':shop/db'))
  }
  const routed = (facts) => namesIn(routedCallersAdmitted(facts, someInventory, facts.formerFlows))

  test.each([
    ['large-datagrams', native, dsr, [], { ports: [{ protocol: 'UDP', port: 53, nodePort: 30_053 }] }],
    ['node-port-callers', native, dsr, admitting(lan), {}],
    ['node-port-callers', inPackets, atSockets, admitting(lan), {}],
    ['external-ip', inPackets, atSockets, [], { externalIps: ['192.0.2.10'] }],
    ['loopback-port', inPackets, { ...inPackets, nodePort: { range: '31000,32767' } }, [], {}],
    [
      'distribution-ends',
      { ...inPackets, loadBalancer: { serviceTopology: true } },
      { ...inPackets, loadBalancer: { serviceTopology: false } },
      [],
      { distribution: 'PreferClose' },
    ],
  ])('blocks for %s only if its own values begin that: %#', (name, start, end, policies, service) => {
    expect(names(start, end, policies, service)).toEqual([`${name}:shop/db`])
    expect(names(end, { ...end, debug: { enabled: true } }, policies, service)).toEqual([])
  })

  test('blocks direct routes between segments, also where routing is native already', () => {
    const facts = running({ ...native, autoDirectNodeRoutes: false })
    facts.kube.nodes[0].internalIp = '192.168.9.11'
    expect(JSON.stringify(stagesFit(wanting(native, facts), facts))).toContain('only through a gateway')
  })

  test('blocks at the end of the tunnel, unless policies see the caller already', () => {
    expect(routed(running(inPackets, admitting(...nodes)))).toEqual(['node-port-callers:shop/db'])
    expect(routed(running(atSockets, admitting(...nodes)))).toEqual([])
    const facts = running(atSockets, admitting(...nodes), call.replace('30432', '15432'))
    facts.kube.pods[1].containerPorts = [{ name: null, protocol: 'TCP', port: 5432, hostPort: 15_432 }]
    expect(routed(facts)).toEqual(['node-port-callers:shop/db'])
  })

  test("blocks if a policy of Cilium's own kinds decides", () => {
    const pods = { matchLabels: { app: 'db' }, matchExpressions: [] }
    const under = (policies: object[]) => {
      const facts = running(inPackets, policies)
      facts.kube.cilium.rules = [
        { namespace: 'shop', name: 'own', digest: '', pods, directions: ['Ingress'], denies: [] },
      ]
      const atClient = namesIn(stagesFit(wanting(atSockets, facts), facts))
      return [routed(facts), atClient].map((found) => found.includes('node-port-callers:shop/db'))
    }
    expect(under([])).toEqual([true, true])
    expect(under(admitting(web))).toEqual([false, false])
  })

  const sidecar = { restartPolicy: 'Always', ports: [{ name: 'proxy', containerPort: 81 }] }
  const template = { metadata: { labels: { app: 'idle' } }, spec: { containers: [{}], initContainers: [sidecar] } }
  const idle = { metadata: { namespace: 'shop', name: 'idle' }, spec: { template } }
  const present = (facts, ...deployments: object[]) =>
    withPresentWorkloads(
      facts.formerFlows,
      { list: async ({ kind }) => (kind === 'Deployment' ? deployments : []) },
      facts.kube,
    )

  test('counts a workload that is scaled down, until it is deleted', async () => {
    const facts = running(inPackets, admitting(...nodes), call.replace('web', 'idle'))
    facts.formerFlows = await present(facts, idle)
    expect(facts.formerFlows.controllers['shop/idle'].ports).toMatchObject([{ name: 'proxy' }])
    expect(routed(facts)).toEqual(['node-port-callers:shop/db'])
    facts.formerFlows = await present(facts)
    expect(routed(facts)).toEqual([])
  })

  test("blocks for such a workload's flow", async () => {
    const facts = { ...onCilium({}), formerFlows: recorded(['pod:shop/idle at:192.168.77.12 6 10256 - 1 0']) }
    facts.kube.pods = cluster().kube.pods
    facts.formerFlows = await present(facts, idle)
    const context = wanting(noKubeProxy, facts)
    const stages = [{ stage: 'services', ...checkedValues(context, noKubeProxy) }]
    expect(formerFlowsKept(context, stages)).toMatchObject([{ level: 'blocks' }])
  })

  test('blocks for the externalIPs of such a workload, and names a Service without any too', async () => {
    const facts = running(inPackets)
    facts.formerFlows = await present(facts, idle)
    const [like] = facts.kube.services
    facts.kube.services = ['idle', 'gone'].map((app) => ({
      ...like,
      name: app,
      selector: { app },
      externalIps: ['192.0.2.10'],
    }))
    expect(
      limitsWithoutKubeProxy(facts, {}, '1.19.7').filter(({ detail }) => detail.includes('these externalIPs')),
    ).toMatchObject([
      { level: 'blocks', accept: ['external-ip:shop/idle'] },
      { level: 'warns', detail: expect.stringContaining('shop/gone') },
    ])
  })
})
