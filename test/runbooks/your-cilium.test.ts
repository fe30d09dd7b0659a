import { expect, test } from 'vitest'
import { stringify } from 'yaml'
import { keysIn, keysOnTheWay } from '../../src/cluster/chart/chart-keys.ts'
import { testedBuilds } from '../../src/cluster/cilium/tested.ts'
import { virtualAddressKept } from '../../src/cluster/k3s/virtual-address.ts'
import { k3sValues } from '../../src/cluster/values/ends.ts'
import { isBlocking } from '../../src/engine/model.ts'
import { plan } from '../../src/engine/planner.ts'
import { Marks } from '../../src/inventory/marks.ts'
import { withPodCidr } from '../../src/inventory/move.ts'
import { parseValuesFile } from '../../src/inventory/values-file/parse.ts'
import type { Facts } from '../../src/model/facts/facts.ts'
import { atStart } from '../../src/model/rules/judge.ts'
import { valuesReachable } from '../../src/moves/stages/checks.ts'
import { formsOf } from '../../src/moves/stages/forms.ts'
import { type Stage, withOwnRestart } from '../../src/moves/stages/stage.ts'
import { stagesOf } from '../../src/moves/stages/stages.ts'
import { decisionsOf } from '../../src/report/decisions.ts'
import { runbookOf } from '../../src/run/chosen-runbook.ts'
import { defaultRunbookOf } from '../../src/run/moves.ts'
import { exposedPortsOf } from '../../src/traffic/probes/exposed-ports.ts'
import { routedFacts } from '../support/routed-facts.ts'
import { someFacts, someInventory } from '../support/some-facts.ts'
import { found } from '../support/stage-rules.ts'

const reachable = (context) => found([valuesReachable], context.facts, atStart(context, ['prepares-stages']))

const usual = {
  kubeProxyReplacement: true,
  bpf: { masquerade: true },
  routingMode: 'native',
  autoDirectNodeRoutes: true,
  ipv4NativeRoutingCIDR: '10.42.0.0/16',
  hubble: { relay: { enabled: true } },
  envoy: { enabled: false },
}

const plain = { envoy: { enabled: false }, hubble: { enabled: false } }
const atSockets = { socketLB: { hostNamespaceOnly: false } }

function wanting(values: object, facts = someFacts(), cilium = {}) {
  const wanted = parseValuesFile(Buffer.from(stringify(values)), 'values.yaml')
  const settings = { ...someInventory.cilium, version: '1.19.6', ...withPodCidr('keep'), wanted, ...cilium }
  return { facts, inventory: { ...someInventory, cilium: settings } }
}

/** A cluster on Cilium with these values. */
function having(values: { kubeProxyReplacement?: unknown }): Facts {
  const facts = routedFacts('tunnel')
  facts.kube.cilium.chart = { by: 'helm-chart-object', version: '1.19.6', values: stringify(values) }
  for (const { k3s } of Object.values(facts.nodes)) {
    const set = (flag: string, value: string) => Object.assign(k3s.flags, { [flag]: { value, from: '/config.yaml' } })
    set('flannel-backend', 'none')
    set('disable-network-policy', 'true')
    if (values.kubeProxyReplacement) set('disable-kube-proxy', 'true')
  }
  return facts
}

const idsOf = (context: ReturnType<typeof wanting>) =>
  stagesOf(context).map(({ id, isAtOnce, sharesWith }) => `${sharesWith ? '+' : ''}${id}${isAtOnce ? ' at once' : ''}`)
const meta = { id: 'p', createdAt: '2026-12-22T10:00:00Z', toolVersion: '0', cluster: 'lab', inventoryDigest: 'd' }
const planned = ({ inventory, facts }: ReturnType<typeof wanting>) =>
  plan(runbookOf(defaultRunbookOf(inventory), inventory), {}, facts, meta)

test.each([
  [{ MTU: '1500' }, { MTU: 1500 }],
  [{ MTU: '1400' }, { MTU: 1400 }],
  [{ tunnelPort: '8473' }, { tunnelPort: 8473 }],
  [{ cluster: { name: 'home', id: '1' } }, { cluster: { name: 'home', id: 1 } }],
  [{ operator: { replicas: '1' } }, { operator: { replicas: 1 } }],
])('quotes in %j change no stage, and the chart gets the number that its schema demands', (quoted, bare) => {
  expect(stagesOf(wanting({ ...plain, ...quoted }))).toEqual(stagesOf(wanting({ ...plain, ...bare })))
  const inInventory = (values: object) => stagesOf(wanting(plain, someFacts(), { values }))
  expect(inInventory(quoted)).toEqual(inInventory(bare))
})

test('quotes where the chart takes both forms restart no agent', () => {
  const bare = { ...plain, kubeProxyReplacement: true, k8sServiceHost: '127.0.0.1', k8sServicePort: 6444 }
  const installed = () => having(stagesOf(wanting(bare)).at(-1)?.values ?? {})
  expect(idsOf(wanting({ ...bare, kubeProxyReplacement: 'true', k8sServicePort: '6444' }, installed()))).toEqual([])
  const off = { ...plain, kubeProxyReplacement: 'false', autoDirectNodeRoutes: 'false' }
  expect(idsOf(wanting(off))).toEqual(['move', 'settings'])
})

// A stage with + shares the restart of the one before.
test.each([
  [usual, 'services settings +masquerading host-routing native-routing tunnel-off +hubble'],
  [{ ...usual, ...atSockets }, 'services settings masquerading host-routing native-routing tunnel-off +hubble'],
  [
    { ...usual, l7Proxy: false },
    'services settings +masquerading host-routing native-routing tunnel-off +hubble +envoy',
  ],
  [plain, ''],
  [{ ...plain, operator: { replicas: 1 } }, 'settings'],
  [{ ...plain, externalIPs: { enabled: true }, nodePort: { enabled: true } }, 'settings'],
  [{ ...plain, loadBalancer: { algorithm: 'random' } }, 'settings'],
  [
    { ...usual, loadBalancer: { mode: 'dsr', algorithm: 'maglev' } },
    'services settings +maglev +masquerading host-routing native-routing tunnel-off +dsr-ready dsr +hubble',
  ],
  [{ ...usual, bpf: {} }, 'services settings native-routing at once +hubble'],
  [{ bandwidthManager: { enabled: true } }, 'settings +hubble bandwidth envoy'],
  [{ ...plain, localRedirectPolicy: true, gatewayAPI: { enabled: true } }, 'settings envoy +extras'],
  [{ ...plain, ingressController: { enabled: true } }, 'settings unproved'],
  [{ bgpControlPlane: { enabled: true } }, 'settings +hubble envoy unproved'],
  [{ ...plain, encryption: { enabled: true, type: 'wireguard' } }, 'settings unproved at once'],
])('only the stages that %j needs', (values, ids) => {
  expect(idsOf(wanting(values)).join(' ')).toBe(`move ${ids}`.trim())
})

test('a restart names the open connections that end with each stage that shares it', () => {
  const { steps } = planned(wanting({ ...usual, l7Proxy: false }))
  const ending = (id: string) => steps.find(({ stepId }) => stepId === `${id}-agents-1`)?.outage?.what
  for (const id of ['settings', 'host-routing', 'native-routing', 'tunnel-off'])
    expect(ending(id)).toContain("host ports and ServiceLB's addresses")
  expect(ending('tunnel-off')).toContain('open connections between pods of different nodes')
  const debugging = wanting({ ...plain, debug: { enabled: true } })
  expect(planned(debugging).steps.filter(({ phaseId, outage }) => phaseId === 'settings' && outage)).toEqual([])
})

test('the rule that masquerades meanwhile stands around the restart that brings masquerading, and no other', () => {
  const around = (values: object) =>
    planned(wanting(values)).steps.flatMap(({ stepId }) => (/-rule-|^settings-agents-1$/.test(stepId) ? stepId : []))
  expect(around(usual)).toEqual(['settings-rule-added', 'settings-agents-1', 'settings-rule-gone'])
  expect(around({ ...usual, ...atSockets })).toEqual([
    'settings-agents-1',
    'masquerading-rule-added',
    'masquerading-rule-gone',
  ])
})

test("the last stage has the person's values and those for K3s, and nothing of the move", () => {
  const context = wanting(usual)
  const added = { k8sServiceHost: '127.0.0.1', k8sServicePort: 6444, ipam: { mode: 'kubernetes' } }
  expect(stagesOf(context).at(-1)?.values).toEqual({
    ...usual,
    ...added,
    socketLB: { hostNamespaceOnly: true },
    defaultLBServiceIPAM: 'none',
    policyCIDRMatchMode: ['nodes'],
    hubble: { ...usual.hubble, tls: { auto: { method: 'cronJob' } } },
  })
  expect(k3sValues(context).map(({ path }) => path)).toEqual([
    'k8sServiceHost',
    'k8sServicePort',
    'ipam.mode',
    'socketLB.hostNamespaceOnly',
    'defaultLBServiceIPAM',
    'policyCIDRMatchMode',
    'hubble.tls.auto.method',
  ])
})

test("no stage lets the pods' open connections to Services hang, unless the values ask for that", () => {
  const hanging = (values: object, facts = someFacts()) =>
    planned(wanting(values, facts)).steps.flatMap(({ stepId, outage }) =>
      outage?.what.includes('of pods to Services. These connections hang') ? stepId : [],
    )
  expect(hanging(usual)).toEqual([])
  expect(hanging({ ...usual, ...atSockets })).toContain('settings-agents-1')
  const toAccept = (values: object) => planned(wanting(values)).findings.flatMap(({ accept = [] }) => accept)
  expect(toAccept({ ...usual, ...atSockets })).toContain('connections-hang')
  for (const socketLB of [{}, { hostNamespaceOnly: true }])
    expect(toAccept({ ...usual, socketLB })).not.toContain('connections-hang')
  // An earlier release has removed the value.
  const { socketLB: _, ...installed } = stagesOf(wanting(usual)).at(-1)?.values ?? {}
  expect(planned(wanting(usual, having(installed))).steps).toEqual([])
})

test('beside kube-proxy, portmap stays under the name that running pods have', () => {
  expect(k3sValues(wanting({ hubble: { enabled: false } })).map(({ path }) => path)).toEqual([
    'k8sServiceHost',
    'k8sServicePort',
    'ipam.mode',
    'tunnelPort',
    'defaultLBServiceIPAM',
    'policyCIDRMatchMode',
    'bpf.masquerade',
    'cni.chainingMode',
    'cni.configMap',
    'extraConfig.cni-config',
    'extraInitContainers',
  ])
})

test('what is not tested is in no stage before the last; images and the name of the cluster are in all', () => {
  const early = { cluster: { name: 'home' }, image: { repository: 'mirror.example.org/cilium' } }
  const stages = stagesOf(wanting({ ...usual, ...early, bgpControlPlane: { enabled: true }, noSuchKey: 1 }))
  expect(stages.filter(({ values }) => 'bgpControlPlane' in values || 'noSuchKey' in values)).toEqual([stages.at(-1)])
  for (const { values } of stages) expect(values).toMatchObject(early)
})

test('from the end of each stage, a new plan has the stages that are left', () => {
  const wanted = { ...usual, loadBalancer: { mode: 'dsr' } }
  const stages = withOwnRestart(stagesOf(wanting(wanted)))
  for (const [at, { values }] of stages.entries()) {
    const left = stagesOf(wanting(wanted, having(values)))
    expect(withOwnRestart(left)).toEqual(stages.slice(at + 1))
  }
  expect(planned(wanting(wanted, having(stages.at(-1)?.values ?? {}))).steps).toEqual([])
})

test('no gate tests the stage that lets Cilium translate Services at the sockets of pods', () => {
  const settings = (values: object) =>
    stagesOf(wanting(values, someFacts(), { version: '1.19.4' })).find(({ id }) => id === 'settings')
  const forms = [usual, { ...usual, ...atSockets }].map(settings).map((one) => formsOf(one.before, one, someFacts()))
  expect(forms).toEqual([[], ['balances-in-pods']])
  expect(settings({ ...usual, ...atSockets })).toMatchObject({ isTested: false, lacksReleaseTest: true })
})

test('a stage is tested only by the gate. One warning names all usual stages that it has not passed with', () => {
  const values = { ...usual, loadBalancer: { mode: 'dsr', algorithm: 'maglev' } }
  const later = (version: string) => stagesOf(wanting(values, someFacts(), { version })).slice(1)
  for (const { id, isTested } of later('1.19.4'))
    expect(isTested, id).toBe(testedBuilds(id, '1.19.4', someFacts()) !== undefined)
  expect(later('1.18.14').filter(({ isTested }) => isTested)).toEqual([])
  const { findings } = planned(wanting(values, someFacts(), { version: '1.18.14' }))
  expect(findings.flatMap(({ id, detail }) => (id === 'stages-proved' ? detail : []))).toEqual([
    'services, settings, maglev, masquerading, host-routing, native-routing, tunnel-off, dsr-ready, dsr, hubble: not tested with Cilium 1.18.14',
  ])
})

test.each([
  ['as it was made', (step) => step],
  ['with every title reworded', (step) => ({ ...step, phaseTitle: 'Later', title: 'Do it' })],
  [
    'of a release that had only titles',
    ({ stage: _, ...step }) => ({
      ...step,
      phaseTitle: step.phaseTitle.replace('(not tested)', '(not proved)'),
      title: step.title.replace(/.*all other agents at once/, 'Restart all agents at once'),
    }),
  ],
])('a run has the stages of its plan, %s', (_how, stored) => {
  const context = wanting({ ...usual, bpf: {}, loadBalancer: { algorithm: 'maglev' }, envoy: {} })
  const shown = (stages: Stage[]) =>
    stages.map(({ lacksReleaseTest: _, ...one }) => (one.sharesWith ? [one.id, one.sharesWith] : one))
  const made = planned(context)
  const begun = { ...made, steps: made.steps.map(stored) }
  expect(decisionsOf(begun).map(({ stepId }) => stepId)).toEqual(decisionsOf(made).map(({ stepId }) => stepId))
  expect(shown(stagesOf({ ...wanting({}), begun }))).toEqual(shown(stagesOf(context)))
})

test('what the chart ignores or has by default is no change, if the chart was asked about these values', () => {
  const context = wanting({ ...plain, mtu: 1400, bpf: { tproxy: false } })
  const keys = keysIn({ bpf: { tproxy: false } }, '{{ .Values.bpf }} {{ .Values.envoy }} {{ .Values.hubble }}')
  const { unread, ...rest } = keysOnTheWay(context, keys, new Marks([]))
  expect(idsOf(context)).toEqual(['move', 'settings', 'unproved'])
  expect(unread).toContain('mtu')
  context.facts = { ...context.facts, chart: { renderings: {}, problems: [], keys: { ...rest, unread: ['mtu'] } } }
  expect(idsOf(context)).toEqual(['move', 'settings'])
  expect(stagesOf(context).at(-1)?.values).toEqual(stagesOf(wanting({ ...plain, mtu: 1400 })).at(-1)?.values)
  expect(idsOf(wanting({ ...plain, mtu: 1400, bpf: { tproxy: true } }, context.facts))).toContain('unproved')
})

test('an installed Cilium that lacks only an ignored key needs no run', () => {
  const installed = stagesOf(wanting(usual)).at(-1)?.values ?? {}
  expect(stagesOf(wanting({ ...usual, externalIPs: { enabled: true } }, having(installed)))).toEqual([])
})

test("Envoy's stage says that it never ran, and the rollback that the plan names takes back a shared restart", () => {
  const { findings } = planned(wanting({ hubble: { ui: { enabled: true } } }))
  expect(findings.filter(({ id }) => id === 'stages-proved').map(({ detail, fix }) => `${detail} ${fix}`)).toEqual(
    expect.arrayContaining([
      expect.stringMatching(/^the stage hubble, .* is not tested.*--to move$/),
      expect.stringMatching(/^the stage envoy, .* is not tested: migrate was never tested.*--to hubble$/),
    ]),
  )
})

test.each([
  [{ ipam: { mode: 'multi-pool' } }, 'values.yaml:2: ipam.mode is "multi-pool"'],
  [{ ipam: { operator: { clusterPoolIPv4PodCIDRList: ['10.69.0.0/16'] } } }, 'values.yaml:3: ipam.operator.cluster'],
  [{ bpf: { datapathMode: 'netkit' } }, 'values.yaml:2: bpf.datapathMode is "netkit"'],
  [{ tunnelPort: 8472 }, 'values.yaml:1: tunnelPort is 8472'],
  [{ cleanState: true }, 'cleanState is true'],
])('%j is refused with its line', (values, begins) => {
  const blockers = reachable(wanting(values)).filter(isBlocking)
  expect(blockers.map(({ detail }) => detail.slice(0, begins.length))).toEqual([begins])
})

test("no advice leads to a range that the file's own pool is against", () => {
  const advice = (range: string) =>
    reachable(wanting({ ipam: { mode: 'cluster-pool', operator: { clusterPoolIPv4PodCIDRList: [range] } } }))[0]?.fix
  expect(advice('10.42.0.0/16')).toBeUndefined()
  expect(advice('10.69.0.0/16')).toContain('cilium.podCidr in the inventory to 10.69.0.0/16')
})

test('every stage ends with a verify of its name, and the plan lists the values for K3s', () => {
  const { steps } = planned(wanting(usual))
  const ends = [...Map.groupBy(steps, ({ phaseId }) => phaseId)].filter(([id, own]) => own.at(-1)?.stepId === id)
  expect(ends.map(([id]) => id).join(' ')).toContain(
    'move quiet services settings masquerading host-routing native-routing tunnel-off hubble',
  )
  expect(steps.filter(({ undo }) => undo && 'impossible' in undo)).toEqual([])
  expect(steps.findLast(({ afterwards }) => afterwards)?.afterwards).toMatch(
    /k8sServicePort: 6444 .*ipam.mode: kubernetes/,
  )
})

test('the plan announces dropped packets of new pods where K3s restarts and no keeper holds them back', () => {
  // The gate looks for these words.
  const words = 'For a minute after each restart of K3s'
  const announcing = planned(wanting(usual)).steps.filter(({ outage }) => outage?.what.includes(words))
  expect(announcing.map(({ stepId }) => stepId)).toEqual(['kube-proxy-off-servers'])
})

test("the API's virtual address is tried, and its loss blocks", () => {
  const facts = someFacts()
  facts.nodes.s2?.network.links.find(({ name }) => name === 'eth0')?.addresses.push('192.168.77.5/32')
  expect(exposedPortsOf(facts)).toContainEqual(expect.objectContaining({ address: '192.168.77.5', port: 6443 }))
  expect([facts, someFacts()].flatMap((now) => virtualAddressKept(facts, now)).map(({ level }) => level)).toEqual([
    'fine',
    'blocks',
  ])
})

test("beside ServiceLB no agent takes the nodes' addresses for its own, in any stage, until a pool has replaced them", () => {
  const sparing = (values: object, facts: Facts, cilium = {}) => {
    const service = { namespace: 'kube-system', name: 'traefik', type: 'LoadBalancer', clusterIp: '10.43.0.9' }
    facts.kube.services.push({ ...service, ports: [], selector: {}, addresses: ['192.168.77.11'] })
    return stagesOf(wanting(values, facts, cilium)).map(({ id, values: { defaultLBServiceIPAM, extraArgs } }) =>
      [id, defaultLBServiceIPAM ?? extraArgs ?? 'open'].join(' '),
    )
  }
  expect(sparing(usual, someFacts()).filter((stage) => !stage.endsWith(' none'))).toEqual([])
  expect(sparing(usual, having({})).slice(0, 2)).toEqual(['node-addresses none', 'services none'])
  const pool = { loadBalancerPool: '192.168.77.240/29' }
  const withPool = sparing({ ...usual, l2announcements: { enabled: true } }, someFacts(), pool)
  const moved = withPool.indexOf('addresses --default-lb-service-ipam=none')
  expect(withPool.slice(0, moved).filter((stage) => !stage.endsWith('none'))).toEqual([])
  expect([withPool[moved + 1], withPool.at(-1)]).toEqual(['tunnel-off open', 'addresses-alone open'])
})

test.each([
  ['native routing', {}, 'services settings host-routing native-routing (addresses) tunnel-off'],
  [
    'a tunnel',
    { routingMode: 'tunnel', autoDirectNodeRoutes: false, ipv4NativeRoutingCIDR: '' },
    'services settings (addresses) host-routing',
  ],
])('a pool that replaces ServiceLB adds no restart to those for %s, and one follows it', (_name, more, expected) => {
  const facts = someFacts()
  const service = { namespace: 'kube-system', name: 'traefik', type: 'LoadBalancer', clusterIp: '10.43.0.9' }
  facts.kube.services.push({ ...service, ports: [], selector: {}, addresses: ['192.168.77.11'] })
  const values = { ...usual, l2announcements: { enabled: true }, ...more }
  const context = wanting(values, facts, { loadBalancerPool: '192.168.77.240/29' })
  const stages = stagesOf(context).slice(1)
  const shown = stages.flatMap(({ id, sharesWith, takesOver }) => (takesOver ? `(${id})` : sharesWith ? [] : id))
  expect(shown.join(' ')).toBe(expected)
  const before = stages.find(({ takesOver }) => takesOver).sharesWith
  expect(planned(context).steps.map(({ stepId }) => stepId)).toContain(`${before}-strategy`)
})

test.each([
  ['of pods to Services. These connections break', plain, { ...plain, socketLB: { enabled: true } }],
  [
    'of pods to Services. These connections break',
    { ...plain, socketLB: { enabled: true, hostNamespaceOnly: true } },
    { ...plain, socketLB: { enabled: true } },
  ],
  ['of pods to nodes and to the outside', usual, { ...usual, bpf: { masquerade: true, hostLegacyRouting: true } }],
  ['from a node to a pod on another node', usual, { ...usual, routingMode: 'tunnel', autoDirectNodeRoutes: false }],
  ['outside the cluster to a pod on another node', { ...usual, loadBalancer: { mode: 'dsr' } }, usual],
])('values without a stage of their own announce the end of open connections %s (%#)', (words, from, to) => {
  const facts = having(stagesOf(wanting(from)).at(-1).values)
  const announcing = (values: object) =>
    stagesOf(wanting(values, facts)).flatMap(({ id, outage }) => (outage?.what.includes(words) ? id : []))
  expect(announcing(to)).toEqual(['unproved'])
  expect(announcing({ ...from, bpf: { ...from.bpf, lbMapMax: 9000 } })).toEqual([])
})

test('socketLB.enabled beside kube-proxy is announced in the plan of a move, and adds no blocker', () => {
  const planWith = (socketLB: object) => planned(wanting({ ...plain, socketLB }))
  const cutting = (socketLB: object) =>
    planWith(socketLB).steps.flatMap(({ stepId, outage }) =>
      outage?.what.includes('of pods to Services') ? stepId : [],
    )
  expect(cutting({ enabled: true })).toEqual(['unproved-agents-1'])
  expect(cutting({ enabled: true, hostNamespaceOnly: true })).toEqual([])
  const blockers = (socketLB: object) => planWith(socketLB).findings.filter(({ level }) => level === 'blocks')
  expect(blockers({ enabled: true })).toEqual(blockers({}))
})
