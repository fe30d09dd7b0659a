import { describe, expect, test } from 'vitest'
import { flowNameOf } from '../../../src/cluster/pods/workload.ts'
import { withAccepted } from '../../../src/model/steps/finding.ts'
import { flowsKept } from '../../../src/moves/flows/checks.ts'
import { flowsSchema } from '../../../src/traffic/flows/facts.ts'
import { continued, flowsOf } from '../../../src/traffic/flows/flows.ts'
import { flowName } from '../../../src/traffic/flows/names.ts'
import { readWorkloads } from '../../../src/traffic/flows/recorder.ts'
import { parseTable } from '../../../src/traffic/flows/table.ts'
import { rangesOf } from '../../../src/traffic/flows/watch-list.ts'
import { noKubeProxy, onCilium, told as toldInPreflight, wanting } from '../../support/hosts.ts'
import { preflightOf } from '../../support/rules.ts'
import { someInventory } from '../../support/some-facts.ts'
import { cluster, nowMs, recorded, table } from './shop.ts'

test.each([
  ['web-5d4f8b9c7-x2x4z', 'web'],
  ['my-httpd-5d4f8b9c7d-x2x4z', 'my-httpd'],
  ['node-exporter-k7m2p', 'node-exporter'],
  ['db-12', 'db'],
  ['report-29971230-b8zzq', 'report'],
  [`${'a'.repeat(52)}-29971b8zzq`, 'a'.repeat(52)],
  ['redis', 'redis'],
])('the pod %s is of %s', (name, workload) => {
  expect(flowNameOf({ namespace: 'shop', name })).toBe(`shop/${workload}`)
})

describe("a node's table", () => {
  test("gets the operator's clock, names of other nodes' pods, and Services", () => {
    expect(recorded(['pod:shop/web at:10.42.1.5 6 5432 10.43.0.9:5432 1 0']).flows).toEqual([
      {
        client: { kind: 'workload', name: 'shop/web' },
        server: { kind: 'workload', name: 'shop/db' },
        protocol: 'tcp',
        port: 5432,
        via: 'cluster-ip',
        service: 'shop/db',
        masqueraded: false,
        answered: true,
        firstMs: nowMs - 500_000,
        lastMs: nowMs - 100_000,
      },
    ])
  })

  test('does not blame a pod for what an earlier one with its address did', () => {
    const { flows, leftOut } = recorded(
      ['pod:shop/web at:10.42.2.7 6 80 - 1 0'],
      cluster(),
      'pod 10.42.2.7 a/b 950 id ns\n',
    )
    expect(flows).toEqual([])
    expect(leftOut).toEqual([expect.stringMatching(/^1 flow belongs to a pod that ended/)])
  })

  test.each([
    'pod:shop/web;reboot at:10.42.1.5 6 80 - 1 0',
    'pod:shop/web\u001b[2J at:10.42.1.5 6 80 - 1 0',
    'net:10.1.2.3/32 at:10.42.1.5 6 80 - 1 0',
  ])('is refused with %j', (row) => expect(() => table('s1', [row])).toThrow('s1: its table of flows is damaged'))

  test.each(['10.1.2.3/8', '::/0', '1:2:3:4:5:6:7::/128', '::FFFF:1.2.3.4/128', 'FD00::/8'])(
    "takes a policy's range %s as the node was told it",
    (cidr) => {
      const [range] = rangesOf(cluster([{ ingress: [{ from: [{ ipBlock: { cidr } }] }] }]).kube)
      expect(table('s1', [`net:10.1.2.0/24 pod:shop/web 6 80 !Policy_denied@${range} 0 0`]).rows).toMatchObject([
        { range },
      ])
    },
  )

  test('says when it was not read, and when it was full', () => {
    const full = parseTable('s1', 'clock 1000 2000 0\nrecord 400 1000 60 9\n', nowMs)
    expect(flowsOf([full], { kube: cluster().kube, cronJobs: {} }, [], nowMs).leftOut).toEqual([
      's1 was off or too busy to be read for 1 min of 10 min: short flows may be missing',
      's1 had more flows or ports than its table holds, as after a port scan',
    ])
  })

  test('adds to the baseline, which keeps what the node has lost', () => {
    const [ping, api] = ['at:10.42.0.1 pod:shop/web 1 0 - 1 0', 'pod:shop/web at:192.168.77.11 6 6443 - 1 0']
    expect(continued(recorded([ping, api]), recorded([api])).flows.map(flowName)).toEqual([
      'own-node -> shop/web/icmp',
      'shop/web -> nodes:6443/tcp',
    ])
  })
})

describe('the plan', () => {
  const byAddress = { ingress: [{ from: [{ ipBlock: { cidr: '10.42.0.0/16' } }] }] }
  const toDb = 'pod:shop/web at:10.42.1.5 6 5432 - 1 0'

  function told(rows: string[], { facts = cluster(), values = null, cilium = {}, accept = [] } = {}) {
    const context = wanting(values, facts, cilium)
    const inventory = { ...context.inventory, accept }
    return flowsKept({ facts, inventory }, recorded(rows, facts))
      .map((one) => withAccepted(one, []))
      .map(({ level, detail, fix }) => `${level}: ${detail}${fix ? ` FIX ${fix}` : ''}`)
  }
  const isFine = [expect.stringMatching(/^fine/)]

  test.each([
    [
      'pod:shop/web group:224.0.0.251 17 5353 - 1 0',
      /^blocks: shop\/web -> 224.0.0.251:5353\/udp .*no multicast.*hostNetwork/,
    ],
    ['pod:shop/web at:10.42.1.5 50 0 - 1 0', /^blocks: shop\/web -> shop\/db\/esp .*enable-extended-ip-protocols/],
    ['pod:shop/web at:10.42.1.5 132 38412 - 1 0', /^blocks: .*sctp.enabled: true under cilium.values/],
    [
      'net:10.8.0.0/24:shop/vpn pod:shop/web 6 80 - 1 0',
      /^blocks: 10.8.0.0\/24 -> .*shop\/vpn routes the flow without NAT/,
    ],
    ['pod:shop/web net:10.8.0.0/24:shop/vpn 6 80 - 1 0', /^blocks: .*shop\/vpn routes the flow without NAT/],
    ['pod:shop/web group:224.0.0.18 112 0 - 0 0', /^blocks: .*vrrp/],
    ['pod:shop/web at:10.42.1.5 50 0 - 0 0', /^blocks: .*esp/],
    ['net:10.8.0.0/24:shop/vpn pod:shop/web 17 514 - 0 0', /^blocks: .*514\/udp/],
    ['net:10.8.0.0/24:shop/vpn at:10.42.1.5 17 5432 10.43.0.9:5432 0 0', /^blocks: .*shop\/db:5432\/udp/],
    ['pod:shop/gone at:10.42.1.5 47 0 - 1 0', /^warns: .*This may not matter, because shop\/gone has no pod/],
  ])('names %s', (row, finding) => expect(told([row])).toEqual([expect.stringMatching(finding)]))

  test.each([
    toDb,
    'pod:shop/web group:239.255.255.250 17 1900 - 0 0',
    'net:10.8.0.0/24:shop/vpn pod:shop/web 6 80 - 0 0',
    'net:192.168.1.0/24 at:10.42.1.5 6 5432 10.43.0.9:5432 1 1',
    'net:192.168.1.0/24 pod:shop/web 6 80 - 1 0',
  ])('has nothing against %s', (row) => expect(told([row])).toEqual(isFine))

  test('suspects a pod that may route, where a network reaches its neighbour untranslated', () => {
    const facts = cluster()
    facts.kube.pods[2].managesNetwork = 'may-route'
    expect(told(['net:10.8.0.0/24 pod:shop/web 6 80 - 1 0'], { facts })[0]).toMatch(
      /^warns: .*perhaps shop\/vpn routes/,
    )
  })

  test('names the stage in which a ClusterIP closes to the outside, unless the values keep it open', () => {
    const rows = ['net:192.168.1.0/24 at:10.42.1.5 6 5432 10.43.0.9:5432 1 1']
    expect(told(rows, { values: noKubeProxy })[0]).toMatch(
      /\(Service shop\/db\) would stop in the stage services: .*lbExternalClusterIP: true in your values file/,
    )
    expect(told(rows, { values: { ...noKubeProxy, bpf: { lbExternalClusterIP: true } } })).toEqual(isFine)
  })

  test("names a pod's call of its own node's NodePort, which the trial drops behind a policy", () => {
    const [own, other] = [11, 12].map((last) => `pod:shop/web at:10.42.1.5 6 5432 192.168.77.${last}:30432 1 0`)
    const facts = cluster([{ ingress: [{ from: [{ podSelector: { matchLabels: { app: 'web' } } }] }] }])
    expect(told([other], { facts })).toEqual(isFine)
    expect(told([own])).toEqual(isFine)
    expect(told([own, other], { facts })).toEqual([expect.stringMatching(/^blocks: .*until the commit/)])
  })

  test('names a pod that a policy admits only as the node that masquerades it', () => {
    const from = ['10.42.0.0/32', '10.42.1.0/32'].map((cidr) => ({ ipBlock: { cidr } }))
    const facts = cluster([{ ingress: [{ from }] }])
    const call = (masqueraded: number) => [`pod:shop/web at:10.42.1.5 6 5432 192.168.77.11:30432 1 ${masqueraded}`]
    expect(told(call(1), { facts })).toEqual([expect.stringMatching(/^blocks: .*Cilium will see the pod/)])
    expect(told(call(0), { facts })).toEqual(isFine)
  })

  test('takes the remedy for other protocols', () => {
    const values = { extraConfig: { 'enable-extended-ip-protocols': 'true' } }
    expect(told(['pod:shop/web at:10.42.1.5 50 0 - 1 0'], { cilium: { values } })).toEqual(isFine)
  })

  test.each(['web', 'report'])('names the policy that allows %s only by its address', (client) => {
    expect(told([toDb.replace('web', client)], { facts: cluster([byAddress]) })).toEqual([
      expect.stringMatching(
        `^blocks: shop/${client} -> shop/db:5432/tcp would stop: shop/policy-0 allows the flow today, but.* FIX add a podSelector`,
      ),
    ])
  })

  test('judges by the mode that the move sets', () => {
    const toApi = {
      podSelector: {},
      policyTypes: ['Egress'],
      egress: [{ to: [{ ipBlock: { cidr: '192.168.77.11/32' } }] }],
    }
    expect(
      told([toDb, 'at:10.42.2.0 at:10.42.1.5 6 5432 - 1 0'], {
        facts: cluster([byAddress]),
        cilium: { version: '1.20.6' },
      }),
    ).toEqual(isFine)
    const call = (values: object) =>
      told(['pod:shop/web at:192.168.77.11 6 6443 - 1 0'], { facts: cluster([toApi]), cilium: { values } })
    expect(call({})).toEqual(isFine)
    expect(call({ policyCIDRMatchMode: [] })).toEqual([
      expect.stringMatching(/^blocks: .* needs policyCIDRMatchMode: nodes/),
    ])
  })

  test('leaves out what a policy has forbidden since, unless nothing enforces it', () => {
    const facts = cluster([{ policyTypes: ['Ingress'] }])
    expect(told([toDb], { facts })).toEqual(isFine)
    for (const node of Object.values(facts.nodes)) node.netfilter.rulesets = {}
    expect(told([toDb], { facts })[0]).toMatch(/^blocks: .*no policy is enforced today/)
  })

  describe('an open connection that a newer policy forbids', () => {
    function whileOpen(facts, row: string) {
      const text = `clock 1000 2000 0\nrecord 400 1000 0 0\npod 10.42.1.5 shop/db-0 400 id ns\nflow ${row} 500 900\nopen\n`
      const flows = flowsOf([parseTable('s1', text, nowMs)], { kube: facts.kube, cronJobs: {} }, [], nowMs)
      return flowsKept(wanting(null, facts), flowsSchema.parse(flows))
        .map((one) => withAccepted(one, []))
        .map(({ level, fix }) => `${level}: ${fix}`)
    }
    const admitting = (...from: object[]) => cluster([{ ingress: [{ from }] }])
    const app = (name: string) => ({ podSelector: { matchLabels: { app: name } } })

    test('blocks by its name, until a policy allows it', () => {
      expect(whileOpen(admitting(app('vpn')), toDb)).toEqual([
        expect.stringMatching(/^blocks: .*recreate the client's pods.*"shop\/web -> shop\/db:5432\/tcp"/),
      ])
      expect(whileOpen(admitting(app('web')), toDb)).toEqual(isFine)
    })

    test('may be that of any pod of the workload', () => {
      const facts = admitting(app('leader'))
      const [web] = facts.kube.pods
      facts.kube.pods.push(web, { ...web, labels: { app: 'leader' } })
      expect(whileOpen(facts, toDb)).toEqual(isFine)
    })

    test('blocks for a client outside only if its whole network is forbidden', () => {
      const row = 'net:192.168.1.0/24 at:10.42.1.5 6 5432 - 1 0'
      expect(whileOpen(admitting(app('vpn')), row)).toEqual([expect.stringMatching(/^blocks: .*the server's pods/)])
      const most = { ipBlock: { cidr: '192.168.0.0/16', except: ['192.168.1.0/28'] } }
      expect(whileOpen(admitting(most), row)).toEqual(isFine)
    })
  })

  test('names a routed client that an ipBlock covers, if it enters at another node and eBPF will masquerade', () => {
    const facts = cluster([
      { ingress: [{ from: [{ ipBlock: { cidr: '192.168.1.0/24' } }] }, { ports: [{ port: 80 }] }] },
    ])
    const routed = (masqueraded: number) => [`net:192.168.1.0/24 at:10.42.1.5 6 80 - 1 ${masqueraded}`]
    const values = { ...noKubeProxy, bpf: { masquerade: true } }
    expect(told(routed(1), { facts, values })).toEqual([expect.stringMatching(/^blocks: .*routed through another/)])
    expect(told(routed(0), { facts, values })).toEqual(isFine)
    expect(told(routed(1), { facts, values: noKubeProxy })).toEqual(isFine)
    facts.kube.nodes = facts.kube.nodes.slice(0, 1)
    expect(told(routed(1), { facts, values })).toEqual(isFine)
  })

  test("names a pod's call of kube-proxy's health port, unless Cilium will serve that", () => {
    const rows = ['pod:shop/web at:192.168.77.12 6 10256 - 1 0']
    expect(told(rows)).toEqual(isFine)
    expect(told(rows, { values: noKubeProxy })).toEqual([expect.stringMatching(/^blocks: .*health port/)])
    const values = { ...noKubeProxy, kubeProxyReplacementHealthzBindAddr: '0.0.0.0:10256' }
    expect(told(rows, { values })).toEqual(isFine)
  })

  describe.each(['Deployment', 'StatefulSet', 'DaemonSet'])('a %s without pods', (own) => {
    async function levels(row: string, facts = cluster(), hostNetwork = false) {
      const containers = [{ ports: [{ name: 'http', containerPort: 80 }] }]
      const spec = { template: { metadata: { labels: { app: 'idle' } }, spec: { hostNetwork, containers } } }
      const list = async ({ kind }) => (kind === own ? [{ metadata: { namespace: 'shop', name: 'idle' }, spec }] : [])
      const cluster = { kube: facts.kube, ...(await readWorkloads({ list })) }
      const flows = flowsSchema.parse(flowsOf([table('s1', [row])], cluster, [], nowMs))
      return flowsKept(wanting(null, facts), flows).map(({ level }) => level)
    }
    const multicast = 'pod:shop/idle group:224.0.0.251 17 5353 - 1 0'

    test('blocks as if they ran', async () => expect(await levels(multicast)).toEqual(['blocks']))

    test('no longer blocks once it has hostNetwork', async () => {
      expect(await levels(multicast, cluster(), true)).toEqual(['warns'])
      const facts = cluster()
      facts.kube.pods.push({ ...facts.kube.pods[0], name: 'idle-0', hostNetwork: true })
      expect(await levels(multicast, facts)).toEqual(['fine'])
    })

    test('keeps the names of its ports', async () => {
      const ingress = [{ from: [{ podSelector: {} }], ports: [{ port: 'http' }] }]
      const facts = cluster([{ podSelector: { matchLabels: { app: 'idle' } }, ingress }])
      expect(await levels('pod:shop/web pod:shop/idle 6 80 - 1 0', facts)).toEqual(['fine'])
    })
  })

  test.each([
    { podSelector: {}, policyTypes: ['Egress'], egress: [{ to: [{ podSelector: { matchLabels: { app: 'db' } } }] }] },
    { ingress: [{ from: [{ podSelector: { matchLabels: { app: 'web' } } }] }] },
  ])("names a call that ServiceLB's pod may take without kube-proxy, where a policy refuses that pod: %#", (spec) => {
    const facts = cluster([spec])
    const labels = { 'svccontroller.k3s.cattle.io/svcnamespace': 'shop', 'svccontroller.k3s.cattle.io/svcname': 'db' }
    facts.kube.pods.push({ ...facts.kube.pods[0], namespace: 'kube-system', name: 'svclb-db', ip: '10.42.0.9', labels })
    Object.assign(facts.kube.services[0], { type: 'LoadBalancer', addresses: ['192.168.77.11'] })
    const rows = ['pod:shop/web at:10.42.1.5 6 5432 192.168.77.11:5432 1 0']
    const cilium = { version: '1.19.4' }
    expect(told(rows, { facts, cilium })).toEqual(isFine)
    expect(told(rows, { facts, cilium, values: noKubeProxy })).toEqual([
      expect.stringMatching(/^blocks: .* in the stage services: .*cilium#44730/),
    ])
    expect(told(rows, { facts, cilium: { version: '1.20.0' }, values: noKubeProxy }).join()).not.toContain('44730')
  })

  test('knows that a masqueraded client is a stranger, and that a ping has no port', () => {
    const facts = cluster([
      { ingress: [{ from: [{ ipBlock: { cidr: '192.168.1.7/32' } }] }, { ports: [{ port: 80 }] }] },
    ])
    const through = (masqueraded: number) =>
      `net:192.168.1.0/24 at:10.42.1.5 6 5432 192.168.77.11:30432 1 ${masqueraded}`
    expect(told([through(1)], { facts })[0]).toMatch(/^blocks: .*externalTrafficPolicy: Local/)
    expect(told([through(0)], { facts })).toEqual(isFine)
    expect(told(['pod:shop/web at:10.42.1.5 1 0 - 1 0'], { facts })[0]).toMatch(/^blocks: .*no ping/)
  })

  test('blocks until each flow is accepted by the name that it gives', () => {
    const rows = ['web', 'vpn'].map((client) => `pod:shop/${client} group:broadcast 17 9 - 1 0`)
    const accept = JSON.parse(`[${told(rows)[0].split('in the inventory: ')[1]}]`)
    const note = expect.stringMatching(/^warns: these recorded flows would stop: /)
    expect(told(rows, { accept: accept.slice(1) })).toEqual([expect.stringMatching(/^blocks: shop\/vpn -> /), note])
    expect(told(rows, { accept })).toEqual([
      note,
      'fine: 2 recorded flows got an answer in 10 min; flows whose loss you accepted: 2',
    ])
    expect(told(rows, { accept: ['* -> broadcast:9/udp'] })).toEqual([note, ...isFine])
  })
})

test.each(['your-cilium', 'kube-proxy-replacement'])('%s on Cilium names only what its own values stop', (runbook) => {
  const rows = ['net:192.168.1.0/24 at:10.42.1.5 6 5432 10.43.0.9:5432 1 1', 'pod:shop/web at:10.42.1.5 50 0 - 1 0']
  const facts = { ...onCilium({}), formerFlows: recorded(rows) }
  facts.kube.pods = cluster().kube.pods
  expect(toldInPreflight(/^recorded flows/, wanting(noKubeProxy, facts), runbook)).toEqual([
    expect.stringMatching(/^blocks: 192.168.1.0\/24 -> .* would stop in the stage services/),
  ])
})

test('routing-mode-change names the recorded flows that a tunnel would lose', () => {
  const { kube } = cluster([
    { ingress: [{ from: [{ ipBlock: { cidr: '192.168.1.0/24' } }] }, { ports: [{ port: 80 }] }] },
  ])
  const values = { ...noKubeProxy, bpf: { masquerade: true }, routingMode: 'native', autoDirectNodeRoutes: true }
  const facts = {
    ...structuredClone(onCilium(values)),
    formerFlows: recorded(['net:192.168.1.0/24 at:10.42.1.5 6 80 - 1 1']),
  }
  Object.assign(facts.kube, { pods: kube.pods, policies: kube.policies })
  const found = preflightOf('routing-mode-change', { inventory: someInventory, facts }, { to: 'tunnel' })
  expect(found.filter(({ id }) => id === 'flows-kept')).toMatchObject([
    { level: 'blocks', detail: expect.stringContaining('routed through another') },
  ])
})

test('a new pod range must not take a network that pods have called', () => {
  const levels = (move: object, network: string) => {
    const facts = cluster()
    const inventory = { ...someInventory, cilium: { ...someInventory.cilium, move } }
    const flows = recorded([`pod:shop/web net:${network} 6 5432 - 1 0`], facts)
    return flowsKept({ facts, inventory }, flows).map(({ level }) => level)
  }
  const restart = { kind: 'restart', podCidr: '10.52.0.0/16' }
  expect(levels(restart, '10.52.3.0/24')).toEqual(['blocks'])
  expect(levels(restart, '10.53.3.0/24')).toEqual(['fine'])
  expect(levels({ kind: 'in-place' }, '10.52.3.0/24')).toEqual(['fine'])
})
