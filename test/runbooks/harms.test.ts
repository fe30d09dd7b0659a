/** With default settings, a known harm does not happen, or the run is refused before its first change. */

import { describe, expect, test } from 'vitest'
import { parse } from 'yaml'
import { usualValues } from '../../bench/gate/destinations.ts'
import { ciliumPolicy, ciliumRulesOf } from '../../src/access/kube/cilium-policy.ts'
import { bandwidthLimit } from '../../src/access/kube/facts.ts'
import { askPool } from '../../src/changes/load-balancer/pool-answers.ts'
import { minorOf } from '../../src/cluster/cilium/release-table.ts'
import { bestRelease } from '../../src/cluster/cilium/releases.ts'
import proofs from '../../src/cluster/cilium/tested.json' with { type: 'json' }
import { withoutFlannel } from '../../src/cluster/flannel/flags.ts'
import { k3sFlags } from '../../src/cluster/k3s/flags.ts'
import { withoutServiceLb as serviceLbOff } from '../../src/cluster/k3s/service-flags.ts'
import { importsAtStart } from '../../src/cluster/k3s/start-effects.ts'
import { nodePortsSame } from '../../src/cluster/policies/node-ports.ts'
import { devicesFit } from '../../src/cluster/values/device-checks.ts'
import { valuesAtEnd } from '../../src/cluster/values/ends.ts'
import { trafficNotCut } from '../../src/cluster/values/traffic-cut.ts'
import type { Finding } from '../../src/engine/model.ts'
import { isBlocking } from '../../src/engine/model.ts'
import { parseValuesFile } from '../../src/inventory/values-file/parse.ts'
import type { Facts } from '../../src/model/facts/facts.ts'
import { alike, warningsOf } from '../../src/report/findings-text.ts'
import { admit } from '../../src/run/jobs.ts'
import { cluster } from '../cluster/firewall/cluster.ts'
import { homePlan } from '../support/home-plan.ts'
import { onCilium } from '../support/hosts.ts'
import { keepInventory, keptFacts } from '../support/kept-facts.ts'
import { onNetwork } from '../support/on-network.ts'
import { inRollback, judged } from '../support/rules.ts'
import { someFacts, someInventory } from '../support/some-facts.ts'
import { presetFits } from '../support/stage-rules.ts'
import { policy } from './spoiled.ts'

type More = Parameters<typeof homePlan>[2]

/** `run --yes` refuses the plan, and prints just these names. With them in the inventory, nothing blocks. */
async function blocksUntilAccepted(names: string[], values?: object, more: More = {}) {
  const plan = await homePlan(values, [], more)
  expect(plan.findings.filter(isBlocking).flatMap(({ accept, detail }) => accept ?? detail)).toEqual(names)
  await expect(admit(someInventory, {}, { plan }, undefined, undefined)).rejects.toThrow(JSON.stringify(names[0]))
  const inventory = `${more.inventory ?? ''}accept: ${JSON.stringify(names)}\n`
  const accepted = await homePlan(values, [], { ...more, inventory })
  expect(accepted.findings.filter(isBlocking)).toEqual([])
  // So a run that has stopped can be resumed.
  expect(accepted.inventoryDigest).toBe(plan.inventoryDigest)
  return plan
}

describe('values that turn the policies off', () => {
  test.each([
    { policyAuditMode: true },
    { policyEnforcementMode: 'never' },
    { k8sNetworkPolicy: { enabled: false } },
    { extraConfig: { 'policy-audit-mode': 'true' } },
    { extraArgs: ['--enable-policy=never'] },
  ])('%j', async (values) => {
    await blocksUntilAccepted(['policies-off'], values)
  })

  test('in the inventory', async () => {
    await blocksUntilAccepted(['policies-off'], undefined, { inventory: '  values: { policyAuditMode: true }\n' })
  })

  test('harm no cluster without policies', async () => {
    const plan = await homePlan({ policyAuditMode: true }, [], {
      spoil: ({ kube }) => void kube.policies.splice(0),
    })
    expect(plan.findings.filter(isBlocking)).toEqual([])
  })
})

describe.each([
  ['default-deny', { policyEnforcementMode: 'always' }],
  ['default-deny', { extraArgs: ['--enable-policy=always'] }],
  ['host-firewall', { hostFirewall: { enabled: true } }],
  ['host-firewall', { extraConfig: { 'enable-host-firewall': 'true' } }],
])('%s by %j', (name, values) => {
  test('blocks a stage until it is accepted', async () => {
    await blocksUntilAccepted([name], values)
  })

  test('blocks the move, whatever is accepted', async () => {
    const inventory = `  values: ${JSON.stringify(values)}\naccept: [${name}]\n`
    const { findings } = await homePlan(undefined, [], { inventory })
    expect(findings.filter(isBlocking).map(({ id }) => id)).toEqual(['values-cut-nothing'])
  })

  test('is no harm if Cilium has it already, or loses it', () => {
    for (const end of [values, {}]) expect(trafficNotCut(someFacts(), values, end, String)).toEqual([])
  })
})

const blockers = async (values?: object, more: More = {}) =>
  (await homePlan(values, [], more)).findings.filter(isBlocking).map(({ detail, fix }) => `${detail} => ${fix}`)
const both =
  (...spoilers) =>
  (facts) => {
    for (const spoil of spoilers) spoil(facts)
  }
const traefik = ({ kube }) => kube.services.find(({ name }) => name === 'traefik')

/** The saved facts lack what only a plan with a pool reads. */
function withBalancers(facts): void {
  const { namespace, name, addresses } = traefik(facts)
  const service = { namespace, name, addresses, labels: {}, class: null, specAddress: null, marks: {}, sharedAs: null }
  facts.balancers = { error: null, services: [service], metalLb: null, pools: [], policies: [], isOperatorOff: false }
}

describe('a hole in the policies of a release', () => {
  test('what init chooses for the newest K3s needs no accepted name, also with an ipBlock', async () => {
    const kubernetes = 'v1.37.4+k3s1'
    const spoil = both(
      ({ kube }) => Object.assign(kube, { version: kubernetes }),
      policy({ podSelector: {}, ingress: [{ from: [{ ipBlock: { cidr: '203.0.113.0/24' } }] }] }),
    )
    const version = bestRelease({ kubernetes, kernels: ['6.8.0'] })
    expect(await blockers(undefined, { cilium: { version }, spoil })).toEqual([])
  })
})

test('a move that restarts pods pauses the policies, if there are any', async () => {
  const cilium = { version: '1.19.6', podCidr: '10.52.0.0/16' }
  await blocksUntilAccepted(['policies-paused'], undefined, { cilium })
  expect(await blockers(undefined, { cilium, spoil: ({ kube }) => void kube.policies.splice(0) })).toEqual([])
})

describe('a restart of K3s', () => {
  const listed = (facts) => {
    facts.nodes.s1.manifests = []
    facts.obstacles.editedObjects = { found: [], incomplete: [] }
  }
  const held = ({ steps }) =>
    steps
      .filter(({ stepId }) => /^(start-|commit-servers$)/.test(stepId))
      .map(({ stepId, tasks }) => [stepId, ...tasks.map(({ target }) => target)].join(' '))
  const airGapped = (facts) => {
    facts.nodes.a1.archives = { sizeBytes: 200e6, isCached: false, isHeld: false, hasWholeSeconds: true }
  }

  test.each([
    ['v1.36.2+k3s1', {}, false],
    ['v1.36.3+k3s1', {}, true],
    ['v1.36.3+k3s1', { hasWholeSeconds: true }, false],
    ['v1.36.7+k3s1', {}, false],
  ])('with %s and %j imports the archives although they are in the cache: %s', (version, times, imports) => {
    const node = structuredClone(someFacts().nodes.a1)
    node.k3s.version = version
    node.archives = { sizeBytes: 200e6, isCached: true, isHeld: false, ...times }
    expect(importsAtStart(node)).toBe(imports)
  })

  test('blocks where the cache would not keep K3s from importing the archives', async () => {
    const archives = { sizeBytes: 200e6, isCached: false, isHeld: false }
    const spoil = ({ nodes }) => void Object.assign(nodes.a1, { archives })
    await blocksUntilAccepted(['image-import:a1'], undefined, { spoil })
  })

  test('leaves an edited Corefile alone', async () => {
    const corefile = { what: 'ConfigMap kube-system/coredns', addon: 'coredns', fields: ['data.Corefile'] }
    const plan = await homePlan(undefined, [], {
      spoil: both(listed, (facts) => facts.obstacles.editedObjects.found.push(corefile)),
    })
    expect(plan.findings.filter(isBlocking)).toEqual([])
    expect(held(plan)).toEqual(['start-held s1', 'commit-servers s1', 'start-released s1'])
    expect(held(await homePlan(undefined, [], { spoil: listed }))).toEqual(['commit-servers s1'])
  })

  test('in a rollback undoes no edit that was made since the run', () => {
    const edited = () => {
      const facts = someFacts()
      for (const node of Object.values(facts.nodes)) node.manifests = []
      const found = [{ what: 'ConfigMap kube-system/coredns', addon: 'coredns', fields: ['data.Corefile'] }]
      facts.obstacles.editedObjects = { found, incomplete: [] }
      return facts
    }
    const undone = [
      { operation: k3sFlags.name, target: 's1', change: k3sFlags.diff(someFacts(), 's1', { flags: withoutFlannel }) },
    ]
    const names = (facts: Facts) =>
      judged(['restores-flags'], edited(), inRollback(facts, undone)).flatMap(({ accept = [] }) => accept)
    expect([names(someFacts()), names(edited())]).toEqual([['manifest-applied:coredns.yaml'], []])
  })

  test('imports no archives', async () => {
    const plan = await homePlan(undefined, [], { spoil: airGapped })
    expect(plan.findings.filter(isBlocking)).toEqual([])
    expect(held(plan)).toEqual(['start-held a1', 'commit-servers s1', 'start-released a1'])
  })

  test('blocks where K3s is too old to remember them', async () => {
    const old = ({ nodes, kube }) => {
      nodes.a1.k3s.version = 'v1.33.0+k3s1'
      kube.nodes.find(({ name }) => name === 'a1').kubeletVersion = nodes.a1.k3s.version
    }
    await blocksUntilAccepted(['image-import:a1'], undefined, { spoil: both(airGapped, old) })
  })
})

test('a bandwidth limit ends, or with the bandwidth manager gets weaker', async () => {
  const spoil = ({ kube }) =>
    void Object.assign(
      kube.pods.find(({ name }) => name.startsWith('traefik-')),
      { ownNetwork: bandwidthLimit },
    )
  await blocksUntilAccepted(['bandwidth-limit:kube-system/traefik'], undefined, { spoil })
  const managed = { bandwidthManager: { enabled: true } }
  await blocksUntilAccepted(['bandwidth-limit-weaker:kube-system/traefik'], managed, { spoil })
  const inContainers = ({ nodes }) => {
    for (const { kernel } of Object.values(nodes)) {
      kernel.config.options.NET_SCHED = 'y'
      delete kernel.sysctls['net.core.default_qdisc']
    }
  }
  await blocksUntilAccepted(['bandwidth-limit:kube-system/traefik'], managed, { spoil: both(spoil, inContainers) })
})

test("the move overwrites a pod's own lower MTU", async () => {
  const spoil = ({ kube, nodes }) => {
    const { node, uid } = kube.pods.find(({ name }) => name.startsWith('traefik-'))
    nodes[node].interfaces = { changed: [], lowerMtu: [uid, 'of-a-pod-that-has-ended'] }
  }
  await blocksUntilAccepted(['mtu-overwritten:kube-system/traefik'], undefined, { spoil })
})

describe("a rule of a host's firewall that stops working", () => {
  const withRule = (table: string, chain: string, rule: string) => (facts) => {
    const { rulesets } = facts.nodes.a1.netfilter
    const name = Object.keys(rulesets).find((one) => one.startsWith('ip-') && rulesets[one]?.includes('KUBE-'))
    const start = new RegExp(`^\\*${table}\\n(:.*\\n)+`, 'm')
    expect(rulesets[name]).toMatch(start)
    rulesets[name] = rulesets[name].replace(start, `$&-A ${chain} ${rule}\n`)
  }
  const logs = withRule('filter', 'FORWARD', '-s 10.42.0.0/16 -j LOG')

  test('in FORWARD, unless the table mangle has it too', async () => {
    const name = 'firewall-rule:iptables-nft_-t_filter_-A_FORWARD_-s_10.42.0.0/16_-j_LOG'
    await blocksUntilAccepted([name], undefined, { spoil: logs })
    const spoil = both(logs, withRule('mangle', 'FORWARD', '-s 10.42.0.0/16 -j LOG'))
    expect(await blockers(undefined, { spoil })).toEqual([])
  })

  test('against forged addresses of pods', async () => {
    const rule = '-s 10.42.0.0/16 -i eth0 -j DROP'
    const drops = withRule('filter', 'FORWARD', rule)
    const name = 'firewall-rule:iptables-nft_-t_filter_-A_FORWARD_-s_10.42.0.0/16_-i_eth0_-j_DROP'
    await blocksUntilAccepted([name], undefined, { spoil: drops })
    expect(await blockers(undefined, { spoil: both(drops, withRule('mangle', 'FORWARD', rule)) })).toEqual([])
  })

  test('in the middle of a block list', async () => {
    const rules = Array.from({ length: 20 }, (_, at) => `-s 198.18.0.${at + 1}/32 -j DROP`)
    const copying = (copied) => (facts) => {
      for (const rule of rules) withRule('filter', 'FORWARD', rule)(facts)
      for (const rule of copied) withRule('mangle', 'FORWARD', rule)(facts)
    }
    expect(await blockers(undefined, { spoil: copying(rules.toSpliced(5, 1)) })).not.toEqual([])
    expect(await blockers(undefined, { spoil: copying(rules) })).toEqual([])
  })

  test("for flannel's bridge, unless it only accepts", async () => {
    await blocksUntilAccepted(['firewall-rule:iptables-nft_-t_nat_-A_PREROUTING_-i_cni0_-j_REDIRECT'], undefined, {
      spoil: withRule('nat', 'PREROUTING', '-i cni0 -j REDIRECT'),
    })
    expect(await blockers(undefined, { spoil: withRule('filter', 'INPUT', '-i cni0 -j ACCEPT') })).toEqual([])
  })

  test('in nftables', async () => {
    const listing =
      'table inet mine {\n\tchain out {\n\t\ttype filter hook forward priority 0; policy accept;\n\t\tiifname "cni0" log\n\t}\n}\n'
    const spoil = ({ nodes }) =>
      void Object.assign(nodes.a1.netfilter, { nftTables: ['inet mine'], nftListings: { 'inet mine': listing } })
    const { findings } = await homePlan(undefined, [], { spoil })
    const names = findings.flatMap(({ accept = [] }) => accept)
    expect(names).toEqual([expect.stringMatching(/^firewall-rule:\S+cni0_log$/)])
    await blocksUntilAccepted(names, undefined, { spoil })
  })
})

test('with DSR, a Service loses large datagrams', async () => {
  // As a LoadBalancer, it would also lose them in ServiceLB's pod.
  const spoil = (facts) => {
    Object.assign(traefik(facts), { type: 'NodePort', addresses: [] })
    traefik(facts).ports[0].protocol = 'UDP'
  }
  const direct = { kubeProxyReplacement: true, routingMode: 'native', autoDirectNodeRoutes: true }
  await blocksUntilAccepted(
    ['large-datagrams:kube-system/traefik'],
    { ...direct, loadBalancer: { mode: 'dsr' } },
    { spoil },
  )
  expect(await blockers({ ...direct, loadBalancer: { mode: 'hybrid' } }, { spoil })).toEqual([])
})

test('pods lose the address of a Service with Local, unless the release leaves it to kube-proxy', async () => {
  const spoil = (facts) => void Object.assign(traefik(facts), { localOnly: true })
  await blocksUntilAccepted(['local-address:kube-system/traefik'], undefined, { spoil, cilium: { version: '1.19.6' } })
  expect(await blockers(undefined, { spoil, cilium: { version: '1.18.18' } })).toEqual([])
})

test("with host-gw, a pod's recorded call to a NodePort with Local may get no answer", async () => {
  const calling = ({ backend = 'host-gw', localOnly = true, ...flow } = {}) => ({
    // Earlier releases lose the Service's own address too, under the same name.
    cilium: { version: '1.19.7' },
    spoil(facts) {
      facts.kube.policies = []
      onNetwork(backend, {}, facts)
      const server = facts.kube.nodes.find(({ name }) => name === 's1')
      server.annotations['k3s.io/node-args'] = JSON.stringify(['server', '--flannel-backend', backend])
      const [{ nodePort }] = Object.assign(traefik(facts), { localOnly }).ports
      const call = {
        client: { kind: 'workload', name: 'kube-system/coredns' },
        server: { kind: 'workload', name: 'kube-system/traefik' },
        ...{ protocol: 'tcp', port: nodePort, via: 'node', service: 'kube-system/traefik', answered: true, ...flow },
      }
      facts.flows = { fromMs: 0, untilMs: 1, goesOnUntilMs: null, flows: [call], cronJobs: {}, leftOut: [] }
    },
  })
  await blocksUntilAccepted(['local-address:kube-system/traefik'], undefined, calling())
  for (const harmless of [
    { backend: 'vxlan' },
    { localOnly: false },
    { via: 'cluster-ip' },
    { service: 'kube-system/kube-dns' },
    { client: { kind: 'network', name: '10.77.0.0/24' } },
  ])
    expect(await blockers(undefined, calling(harmless)), JSON.stringify(harmless)).toEqual([])
})

test("a pod's recorded call to a load balancer's address is cut if its policy allows only the pods behind it", async () => {
  const calling = ({ version = '1.19.7', to = [], ...service } = {}) => ({
    cilium: { version },
    spoil(facts) {
      Object.assign(traefik(facts), { addresses: ['192.168.77.240'], ...service })
      facts.kube.policies = []
      policy({ podSelector: {}, policyTypes: ['Egress'], egress: [{ to: [{ namespaceSelector: {} }, ...to] }] })(facts)
      facts.kube.policies[0].namespace = 'kube-system'
      const call = {
        client: { kind: 'workload', name: 'kube-system/coredns' },
        server: { kind: 'workload', name: 'kube-system/traefik' },
        ...{ protocol: 'tcp', port: 8000, via: 'external-address', service: 'kube-system/traefik', answered: true },
      }
      facts.flows = { fromMs: 0, untilMs: 1, goesOnUntilMs: null, flows: [call], cronJobs: {}, leftOut: [] }
    },
  })
  const cut = /calls a load balancer's address.*"kube-system\/coredns -> kube-system\/traefik:8000\/tcp"/
  expect((await blockers(undefined, calling())).join()).toMatch(cut)
  for (const harmless of [
    { version: '1.19.4' },
    { to: [{ ipBlock: { cidr: '192.168.77.240/32' } }] },
    { externalIps: ['192.168.77.240'] },
  ])
    expect((await blockers(undefined, calling(harmless))).join(), JSON.stringify(harmless)).not.toMatch(cut)
})

test("an ipBlock for the internet opens the pods behind a load balancer's address", async () => {
  const caged = ({ version = '1.19.7', except = [], to = [] } = {}) => ({
    cilium: { version },
    spoil(facts) {
      Object.assign(traefik(facts), { addresses: ['192.168.77.240'] })
      facts.kube.policies = []
      const ipBlock = { cidr: '0.0.0.0/0', except: ['10.0.0.0/8', ...except] }
      policy({ podSelector: {}, policyTypes: ['Egress'], egress: [{ to: [{ ipBlock }, ...to] }] })(facts)
      facts.kube.policies[0].namespace = 'kube-system'
    },
  })
  const opens =
    /judges a call of a load balancer.* by its address.*kube-system\/traefik:80.*"policy-opens:kube-system\//
  expect((await blockers(undefined, caged())).join()).toMatch(opens)
  for (const harmless of [
    { version: '1.19.4' },
    { except: ['192.168.77.240/32'] },
    { to: [{ namespaceSelector: {} }] },
  ])
    expect((await blockers(undefined, caged(harmless))).join(), JSON.stringify(harmless)).not.toMatch(opens)
})

test.each([
  ['a rule for a port alone', '192.168.77.11', { ports: [{ protocol: 'TCP', port: 80, endPort: null }] }, true],
  [
    'the nodes, of which one holds the address',
    '192.168.77.240',
    { to: [{ ipBlock: { cidr: '192.168.77.0/25', except: [] } }] },
    true,
  ],
  ['other machines', '192.168.77.240', { to: [{ ipBlock: { cidr: '192.168.78.0/24', except: [] } }] }, false],
])('the pods behind a load balancer at a node, with %s', async (_what, address, rule, opens) => {
  const spoil = (facts) => {
    Object.assign(traefik(facts), {
      addresses: [address],
      ports: [
        { protocol: 'TCP', port: 8880, targetPort: 8000, nodePort: null },
        { protocol: 'TCP', port: 80, targetPort: 8000, nodePort: null },
      ],
    })
    facts.nodes.a1.network.links.find(({ name }) => name === 'eth0').addresses.push('192.168.77.240/32')
    facts.kube.policies = []
    policy({ podSelector: {}, policyTypes: ['Egress'], egress: [rule] })(facts)
    facts.kube.policies[0].namespace = 'kube-system'
  }
  expect(
    /judges a call of a load balancer/.test(
      (await blockers(undefined, { cilium: { version: '1.19.7' }, spoil })).join(),
    ),
  ).toBe(opens)
})

describe('native routing beside kube-proxy', () => {
  const flow = {
    client: { kind: 'workload', name: 'kube-system/coredns' },
    server: { kind: 'workload', name: 'kube-system/traefik' },
    ...{ protocol: 'tcp', port: 8000, via: 'node', service: 'kube-system/traefik', masqueraded: false, answered: true },
  }
  const flows = { fromMs: 0, untilMs: 1, goesOnUntilMs: null, flows: [flow], cronJobs: {}, leftOut: [] }
  const name = 'local-address:kube-system/traefik'

  test('cuts a recorded call to the NodePort of a Service with Local', async () => {
    const native = { routingMode: 'native', autoDirectNodeRoutes: true }
    const calling = (localOnly: boolean) => ({
      cilium: { version: '1.19.7' },
      spoil(facts) {
        Object.assign(traefik(facts), { localOnly })
        facts.kube.policies = []
        facts.flows = flows
      },
    })
    await blocksUntilAccepted([name], native, calling(true))
    expect(await blockers(native, calling(false))).toEqual([])
    expect((await blockers({ ...native, kubeProxyReplacement: true }, calling(true))).join()).not.toContain(name)
  })

  test.each([
    ['native', 'false', [name]],
    ['native', 'true', []],
    ['tunnel', 'false', []],
  ])('routing-mode-change to %s, with kube-proxy-replacement %s', (to, replacement, names) => {
    const facts = Object.assign(onCilium({ kubeProxyReplacement: replacement === 'true' }), { formerFlows: flows })
    const ports = [{ protocol: 'TCP', port: 80, nodePort: 30_080 }]
    facts.kube.services.push({ namespace: 'kube-system', name: 'traefik', selector: {}, localOnly: true, ports })
    const found = presetFits({ inventory: someInventory, facts }, 'routing-mode-change', { to })
    expect(found.flatMap(({ accept = [] }) => accept)).toEqual(names)
  })
})

test("a webhook must admit Cilium's pods", async () => {
  const every = { matchLabels: {}, matchExpressions: [] }
  const newPods = { namespaces: every, pods: every, hasConditions: false }
  const service = { namespace: 'kube-system', name: 'traefik' }
  const webhook = {
    kind: 'ValidatingWebhookConfiguration',
    configuration: 'guard',
    name: 'pods',
    service,
    resources: ['pods'],
    newPods,
  }
  await blocksUntilAccepted(['webhook-needs-cilium:guard/pods'], undefined, {
    spoil: ({ obstacles }) => void obstacles.webhooks.push(webhook),
  })
})

test("Flux's HelmRelease of Cilium must be suspended, and the run does not resume it", async () => {
  const release = {
    kind: 'HelmRelease',
    apiVersion: 'helm.toolkit.fluxcd.io/v2',
    namespace: 'flux-system',
    name: 'cilium',
    ours: false,
  }
  const flux = (suspended: boolean) => ({ spoil: ({ kube }) => void kube.flux.push({ ...release, suspended }) })
  const values = { hubble: { enabled: true } }
  expect(await blockers(values, flux(false))).toEqual([
    expect.stringContaining('flux suspend helmrelease cilium -n flux-system'),
  ])
  const plan = await homePlan(values, [], flux(true))
  expect(plan.findings.filter(isBlocking)).toEqual([])
  expect(JSON.stringify(plan.steps.find(({ stepId }) => stepId === 'unquiet').tasks)).not.toContain('HelmRelease')
})

test("values end masquerading for the nodes' network", async () => {
  await blocksUntilAccepted(['unmasqueraded:192.168.77.0/24'], { enableIPv4Masquerade: false })
})

test('values end masquerading for a recorded flow', async () => {
  const flow = {
    client: { kind: 'workload', name: 'kube-system/traefik' },
    server: { kind: 'network', name: '10.77.0.0/24' },
    ...{ protocol: 'tcp', port: 8080, via: 'direct', service: null, masqueraded: true, answered: true },
  }
  const flows = { fromMs: 0, untilMs: 1, goesOnUntilMs: null, flows: [flow], cronJobs: {}, leftOut: [] }
  const spoil = (facts) => void Object.assign(facts, { flows })
  await blocksUntilAccepted(['unmasqueraded:10.77.0.0/24'], { ipv4NativeRoutingCIDR: '10.0.0.0/8' }, { spoil })
})

test("after flannel's WireGuard, Cilium's tunnel would take anybody's packets, and the move is not tested", async () => {
  const spoil = (facts) => {
    onNetwork('wireguard-native', {}, facts)
    const server = facts.kube.nodes.find(({ name }) => name === 's1')
    server.annotations['k3s.io/node-args'] = '["server","--flannel-backend","wireguard-native"]'
    facts.paths.push(...facts.paths.filter(({ port }) => port === 8473).map((path) => ({ ...path, port: 51_871 })))
  }
  await blocksUntilAccepted(['outside -> open:nodes:8473/udp', 'wireguard-untested'], undefined, { spoil })
})

test("the server can't reach the chart's repository", async () => {
  const repository = { url: 'https://helm.cilium.io', servers: [{ name: 's1', curlExitCode: 6 }] }
  await blocksUntilAccepted(['chart-unreachable'], undefined, {
    spoil: (facts) => void Object.assign(facts, { repository }),
  })
})

test('NodePorts leave a global IPv6 address, and the advice keeps both families', () => {
  const facts = cluster()
  facts.nodes.s1.network.links[0].addresses.push('2001:db8::11/64')
  const lost = (addresses?: string[]) =>
    devicesFit(facts, { kubeProxyReplacement: true, ipv6: { enabled: true }, nodePort: { addresses } }).filter(
      isBlocking,
    )
  expect(lost()).toMatchObject([{ accept: ['node-ports:s1/eth0'] }])
  expect(lost(['0.0.0.0/0'])).toHaveLength(1)
  expect(lost(parse(/\[.*\]/.exec(lost()[0].fix)[0]))).toEqual([])
})

test('NodePorts that leave another address of the same interface are a new harm', () => {
  const facts = cluster()
  facts.nodes.s1.network.links[0].addresses.push('10.1.0.1/24', '10.2.0.1/24')
  const on = (range) => ({ kubeProxyReplacement: true, nodePort: { addresses: ['192.168.0.0/16', range] } })
  const names = (range) => devicesFit(facts, on(range), on('10.1.0.0/24')).flatMap(({ accept = [] }) => accept)
  expect([names('10.1.0.0/16'), names('10.2.0.0/24')]).toEqual([[], ['node-ports:s1/eth0']])
})

test("NodePorts stay on kube-vip's address, also once it has moved away", () => {
  const wanted = parseValuesFile(Buffer.from('kubeProxyReplacement: true'), 'v.yaml')
  const inventory = { ...keepInventory, cilium: { ...keepInventory.cilium, wanted } }
  const facts = structuredClone(someFacts())
  expect(valuesAtEnd({ inventory, facts })).not.toHaveProperty('nodePort.addresses')
  facts.nodes.s1.network.links.find(({ name }) => name === 'eth0').addresses.push('192.168.77.10/32')
  const values = valuesAtEnd({ inventory, facts })
  expect(values).toHaveProperty('nodePort.addresses', ['0.0.0.0/0'])
  expect(devicesFit(facts, values).filter(isBlocking)).toEqual([])

  const later = keptFacts()
  later.kube.cilium.chart.values = JSON.stringify(values)
  for (const { k3s } of Object.values(later.nodes)) k3s.flags['disable-kube-proxy'] = { value: 'true', from: '/c' }
  expect(valuesAtEnd({ inventory, facts: later })).toHaveProperty('nodePort.addresses', ['0.0.0.0/0'])
})

test.each([
  [53, false],
  [8000, true],
])("an egress rule for kube-system's port %i allows Traefik's NodePort: %s", async (port, isWarned) => {
  const egress = [{ to: [{ namespaceSelector: {} }], ports: [{ port, protocol: 'TCP' }] }]
  let found: Finding[] = []
  await homePlan(undefined, [], {
    spoil(facts) {
      facts.kube.policies = []
      policy({ podSelector: {}, policyTypes: ['Egress'], egress })(facts)
      for (const one of traefik(facts).ports) one.targetPort = 8000
      found = nodePortsSame(facts)
    },
  })
  expect(found.some(({ detail }) => detail.includes('an egress policy'))).toBe(isWarned)
})

describe('a pool', () => {
  const values = { kubeProxyReplacement: true, l2announcements: { enabled: true } }
  const cilium = { loadBalancerPool: '192.168.77.240-192.168.77.243' }
  /** The plan's facts, after a node has said this. */
  async function answered(stdout: string) {
    let facts: Facts | undefined
    await homePlan(values, [], {
      cilium,
      spoil: (read) => {
        facts = read
      },
    })
    const run = async ({ argv }) => {
      expect(argv.slice(3)).toEqual([240, 241, 242, 243].map((last) => `192.168.77.${last}`))
      return { kind: 'exited', stdout }
    }
    const poolAnswers = await askPool({ get: () => ({ run }) }, facts, cilium)
    return { cilium, spoil: both(withBalancers, (read) => Object.assign(read, { poolAnswers })) }
  }
  const moves = 'address-moves:kube-system/traefik'
  const agreed = async () => ({
    ...(await answered('done\n')),
    inventory: `accept: ["${moves}", addresses-need-api]\n`,
  })

  test('takes its present addresses from a Service, and needs the API of the only server', async () => {
    await blocksUntilAccepted([moves, 'addresses-need-api'], values, await answered('done\n'))
  })

  test('with an address that a machine has', async () => {
    await blocksUntilAccepted(
      [moves, 'address-taken:192.168.77.241', 'addresses-need-api'],
      values,
      await answered('192.168.77.241\n10.0.0.1\ndone\n'),
    )
  })

  test('is not called free if the node could not ask', async () => {
    const { findings } = await homePlan(values, [], await answered(''))
    expect(findings).toContainEqual(expect.objectContaining({ id: 'pool-free', level: 'unknown' }))
  })

  test("gives Cilium's ingress the ports that ServiceLB has given to Traefik", async () => {
    const withIngress = { ...values, ingressController: { enabled: true } }
    expect(await blockers({ ...withIngress, l2announcements: undefined })).toEqual([
      expect.stringMatching(/cilium-ingress needs the ports 80 and 443 .* kube-system\/traefik/),
    ])
    expect(await blockers(withIngress, await agreed())).toEqual([])
  })
})

test("Hubble's UI needs Traefik's port too", async () => {
  const hubble = { enabled: true, relay: { enabled: true }, ui: { enabled: true, service: { type: 'LoadBalancer' } } }
  expect(await blockers({ hubble })).toEqual([expect.stringMatching(/hubble-ui needs the port 80 .*traefik/)])
})

test('without ServiceLB, the values file is not said to cut pods off from the nodes', async () => {
  const alone = async (spoil) =>
    (
      await homePlan({ kubeProxyReplacement: true }, [], {
        cilium: { version: '1.19.4', values: { clustermesh: { policyDefaultLocalCluster: false } } },
        spoil,
      })
    ).findings.find(({ id }) => id === 'values-alone').detail
  expect(await alone(() => {})).toContain('defaultLBServiceIPAM')
  const withoutServiceLb = (facts) => {
    Object.assign(facts, k3sFlags.predict(facts, 's1', k3sFlags.diff(facts, 's1', { flags: serviceLbOff })))
    const { kube } = facts
    kube.pods = kube.pods.filter(({ name }) => !name.startsWith('svclb-'))
    kube.services = kube.services.filter(({ type }) => type !== 'LoadBalancer')
  }
  expect(await alone(withoutServiceLb)).not.toContain('defaultLBServiceIPAM')
})

describe('an ordinary cluster', () => {
  /** Without what only a plan from saved facts says. */
  const toRead = ({ findings }) =>
    [...warningsOf(findings), ...alike(findings.filter((one) => one.level === 'unknown' || isBlocking(one)))]
      .map(({ finding }) => finding)
      .filter(({ detail }) => !detail.includes('the saved facts'))
      .map(({ level, id }) => `${level} ${id}`)

  test('has only the line about a fault of all current releases, with the one that init chooses', async () => {
    const version = bestRelease({ kubernetes: 'v1.34.1+k3s1', kernels: [] })
    // Every plan warns until this minor release of migrate has passed a move with that series on a real cluster.
    const isProved = proofs.some(
      ({ stages, cilium }) => stages.includes('move') && minorOf(cilium) === minorOf(version),
    )
    const ofEveryPlan = ['warns cilium-known-faults', ...(isProved ? [] : ['warns handover-release'])]
    expect(toRead(await homePlan())).toEqual(ofEveryPlan)
    expect(toRead(await homePlan(undefined, [], { cilium: { version } }))).toEqual(ofEveryPlan)
  })

  test('has at most four things to read with the values that most people want', async () => {
    const cilium = { loadBalancerPool: '192.168.77.240-192.168.77.250' }
    const all = toRead(await homePlan(usualValues, [], { cilium, spoil: withBalancers }))
    const ofCluster = all.filter((one) => one !== 'warns handover-release')
    expect(ofCluster.length, all.join()).toBeLessThanOrEqual(4)
    // Traefik leaves ServiceLB's addresses, for one that needs the only server.
    expect(all.filter((one) => one.startsWith('blocks'))).toEqual([
      'blocks addresses-kept',
      'blocks addresses-need-api',
    ])
  })
})

test('an interface outside devices blocks without any NodePort, if a Service or a recorded server is in its network', () => {
  const names = (addresses: string[], called: string, devices = ['eth0']) => {
    const facts = cluster()
    const { links } = facts.nodes.s1.network
    links.push({ ...links[0], name: 'eth1', addresses: ['10.9.0.11/24'] })
    facts.kube.pods = []
    facts.kube.services = [{ namespace: 'shop', name: 'web', ports: [], addresses }]
    const server = { kind: 'network', name: called }
    facts.flows = { flows: [{ client: { kind: 'workload', name: 'shop/web' }, server, answered: true }] }
    const values = { kubeProxyReplacement: true, bpf: { masquerade: true }, devices }
    return devicesFit(facts, values).flatMap(({ accept = [] }) => accept)
  }
  expect(names(['10.8.0.240'], '10.8.0.0/24')).toEqual([])
  expect(names(['10.9.0.240'], '10.8.0.0/24')).toEqual(['node-ports:s1/eth1'])
  expect(names([], '10.9.0.0/24')).toEqual(['unmasqueraded:10.9.0.0/24'])
  expect(names(['10.9.0.240'], '10.9.0.0/24', ['eth0', 'eth1'])).toEqual([])
})

test('a move would enforce the policies that an earlier Cilium left', async () => {
  const left = { metadata: { namespace: 'shop', name: 'old' }, spec: { endpointSelector: {}, ingress: [{}] } }
  await blocksUntilAccepted(['cilium-policy-begins:shop/old'], undefined, {
    spoil: ({ kube }) => void Object.assign(kube.cilium, { rules: ciliumRulesOf(ciliumPolicy.parse(left)) }),
  })
})
