import { expect, test } from 'vitest'
import type { Rendering } from '../../../src/cluster/values/chart-facts.ts'
import { isBlocking } from '../../../src/engine/model.ts'
import type { PlanningContext } from '../../../src/model/steps/declare.ts'
import { checkOf } from '../../../src/model/steps/finding.ts'
import { brokenIn } from '../../../src/moves/stages/chart-checks.ts'
import { valueSets } from '../../../src/moves/stages/value-sets.ts'
import { planAgain } from '../../../src/run/plan-check.ts'
import { choose, planFrom } from '../../../src/run/planning.ts'
import { contextWith } from '../../cluster/chart/context.ts'
import { someFacts } from '../../support/some-facts.ts'
import { valuesFit } from '../../support/stage-rules.ts'

/** As if helm had said this to every set of values. */
function answered(context: PlanningContext, said: Partial<Rendering> = {}, apiVersions: string[] = []) {
  const rendering = { refusal: null, images: [], customKinds: [], references: [], ports: [], unread: [], ...said }
  const renderings = Object.fromEntries(valueSets(context).map(({ digest }) => [digest, rendering]))
  return { ...context, facts: { ...context.facts, chart: { renderings, problems: [], apiVersions } } }
}

const problems = (context: PlanningContext) =>
  valuesFit(context)
    .filter(({ level }) => level !== 'fine')
    .map(({ level, id, detail, fix }) => `${level} ${id} ${detail} => ${fix}`)
const judged = (text: string, version = '1.19.6', facts = someFacts()) =>
  problems(answered(contextWith(text, { version }, facts)))

const replaced = 'kubeProxyReplacement: true\n'
const native = 'routingMode: native\nautoDirectNodeRoutes: true\n'
const fast = `${replaced}${native}bpf: {masquerade: true}\n`

test.each([
  ['autoDirectNodeRoutes: true', native, /^blocks values-agents v.yaml:1: autoDirectNodeRoutes needs native routing/],
  [
    `${replaced}loadBalancer: {mode: dsr}`,
    `${fast}loadBalancer: {mode: dsr}`,
    /^blocks .* v.yaml:2: loadBalancer.mode/,
  ],
  [
    `${fast}loadBalancer: {mode: hybrid, dsrDispatch: geneve}`,
    `${fast}loadBalancer: {mode: hybrid}`,
    /^blocks .*dsrDispatch needs tunnelProtocol.* => write tunnelProtocol: geneve/,
  ],
  [
    `${replaced}${native}installNoConntrackIptablesRules: true`,
    `${fast}installNoConntrackIptablesRules: true`,
    /^blocks .* v.yaml:4: .* => write bpf.masquerade: true/,
  ],
  [
    `${replaced}bandwidthManager: {enabled: true, bbr: true}`,
    `${fast}bandwidthManager: {enabled: true, bbr: true}`,
    /^warns .*bbr has no effect on pods without eBPF host routing/,
  ],
  [
    `${replaced}bpf: {hostLegacyRouting: true}\nbandwidthManager: {enabled: true, bbr: true}`,
    `${fast}bandwidthManager: {enabled: true, bbr: true}`,
    /^blocks .*bbr needs eBPF host routing/,
  ],
  ['maglev: {tableSize: 1000}', 'maglev: {tableSize: 1021}', /^blocks .*must be one of 251/],
  ['l2announcements: {enabled: true}', `${replaced}l2announcements: {enabled: true}`, /^warns .*does nothing without/],
  [
    'tunnel: disabled\nautoDirectNodeRoutes: true',
    native,
    /^blocks .* => remove tunnel, and write routingMode: native$/,
  ],
  ['kubeProxyReplacement: strict', replaced, /^blocks .* => write kubeProxyReplacement: true$/],
  ['containerRuntime: {integration: containerd}', '{}', /^blocks .* => remove containerRuntime:/],
  ['devices: wlan+', 'devices: [wlan0, e+]', /^blocks values-nodes v.yaml:1: devices leaves out .*s1 \(eth0\)/],
  ['MTU: 9000', 'MTU: 1400', /^blocks .*MTU is larger than that of the network on s1 \(1500\)/],
  ['routingMode: native', native, /^blocks .* => write autoDirectNodeRoutes: true/],
  [
    `${native}ipv4NativeRoutingCIDR: 10.244.0.0/16`,
    `${native}ipv4NativeRoutingCIDR: 10.0.0.0/8`,
    /^blocks .*10.52.0.0/,
  ],
  ['cni: {binPath: /var/lib/rancher/k3s/data/cni}', 'cni: {binPath: /opt/cni/bin}', /^blocks .* => remove cni.binPath/],
])('%j gets one finding, and none when it is repaired', (wrong, repaired, finding) => {
  expect(judged(wrong)).toEqual([expect.stringMatching(finding)])
  expect(judged(repaired)).toEqual([])
})

test('a rule holds only for its releases', () => {
  expect(judged('bpf: {masquerade: true}', '1.18.6')).toEqual([expect.stringContaining('needs kubeProxyReplacement')])
  expect(judged('bpf: {masquerade: true}')).toEqual([])
  expect(judged('nodePort: {enabled: true}', '1.18.6')).toEqual([])
  expect(judged('nodePort: {enabled: true}')).toEqual([expect.stringMatching(/^warns .*ignores since 1.19/)])
})

test('Envoy blocks on a kernel with 39 address bits, also where only the chart asks for it', () => {
  const facts = someFacts()
  facts.nodes.a1.kernel.config.options.ARM64_VA_BITS_39 = 'y'
  const onPi = (text: string) => judged(text, '1.19.6', facts).filter((line) => line.includes('Envoy, which'))
  expect(onPi('debug: {enabled: true}')).toEqual([
    expect.stringMatching(/^blocks values-nodes .*envoy.enabled .*on a1 \(39 bits\).* => write envoy.enabled: false/),
  ])
  expect(onPi('envoy: {enabled: false}\nenvoyConfig: {enabled: true}')).toEqual([
    expect.stringMatching(/^blocks .*envoyConfig.enabled starts/),
  ])
  expect(onPi('envoy: {nodeSelector: {kubernetes.io/arch: amd64}}')).toEqual([expect.stringMatching(/^warns/)])
  for (const text of ['envoy: {enabled: false}', 'l7Proxy: false', 'upgradeCompatibility: "1.15"'])
    expect(onPi(text), text).toEqual([])
})

test('a feature is compared with the kernel of each node', () => {
  const facts = someFacts()
  for (const node of Object.values(facts.nodes)) node.host.kernel = node.name === 's2' ? '5.15.0-1-raspi' : '6.8.0'
  expect(judged(`${fast}bandwidthManager: {enabled: true, bbr: true}`, '1.19.6', facts)).toEqual([
    expect.stringContaining('needs Linux 5.18, which is newer than on s2 (5.15.0-1-raspi) =>'),
  ])
})

test('cilium.values are judged without a values file, and without helm', () => {
  const values = { bpf: { masquerade: true } }
  expect(problems(contextWith(null, { version: '1.18.6', values })).toSorted()).toEqual([
    expect.stringMatching(/^blocks values-agents cilium.values in the inventory: bpf.masquerade needs/),
    expect.stringMatching(/^unknown values-chart not checked/),
  ])
  expect(valuesFit(contextWith(null, { values })).filter(isBlocking)).toEqual([])
})

test.each([
  ["values don't meet the schema:\ncilium:\n- at '/bpf/root': got number\n- at '/debug': got string", [2, 3]],
  ["values don't meet the schema:\ncilium:\n- bpf.root: Invalid type", [2]],
  ['The cluster name is invalid: see https://example.org/debug', [5]],
  ['Relay requires .Values.hubble.relay.enabled=true', [6]],
])('the refusal %j has the line of its key', (refusal, lines) => {
  const text = 'bpf:\n  root: 1\ndebug: a\ncluster:\n  name: A\nhubble: {ui: {enabled: true}}'
  const found = problems(answered(contextWith(text), { refusal }))
  expect(found.map((one) => Number(/^blocks values-chart v.yaml:(\d+): the chart says: /.exec(one)?.[1]))).toEqual(
    lines,
  )
})

test("a removed key that the chart refuses has one finding: the chart's words, with what to write", () => {
  expect(problems(answered(contextWith('tunnel: geneve'), { refusal: 'tunnel was removed' }))).toEqual([
    'blocks values-chart v.yaml:1: the chart says: tunnel was removed => remove tunnel, and write tunnelProtocol: geneve',
  ])
})

test('of the values that a refusal requires, the advice names those that are missing', () => {
  const refusal = 'SPIRE requires .Values.a.enabled=true and .Values.a.spire=true'
  expect(problems(answered(contextWith('a: {spire: true}'), { refusal }))).toEqual([
    expect.stringMatching(/ => write a.enabled: true$/),
  ])
})

test('a file of which the chart reads nothing blocks', () => {
  const unread = [{ path: 'releases', meant: null }]
  expect(problems(answered(contextWith('releases: []'), { unread }))).toEqual([
    expect.stringMatching(/^blocks .*none of/),
  ])
})

test('a saved plan whose findings name lines that have moved says so', async () => {
  const { inventory, facts } = contextWith('externalIPs: {enabled: true}')
  const plan = planFrom(facts, inventory, await choose(inventory, undefined, {}))
  const moved = contextWith('# a comment\nexternalIPs: {enabled: true}').inventory
  expect(() => planAgain('p.json', { plan, facts }, moved, plan.toolVersion)).toThrow(
    'differ from those that v.yaml gives now',
  )
})

test('a kind needs its CRD', () => {
  const context = contextWith('prometheus:\n  serviceMonitor: {enabled: true}')
  const customKinds = [{ apiVersion: 'monitoring.coreos.com/v1', kind: 'ServiceMonitor' }]
  expect(problems(answered(context, { customKinds }))).toEqual([
    expect.stringMatching(/^blocks values-crds v.yaml:2: .* Or write prometheus.serviceMonitor.enabled: false$/),
  ])
  expect(problems(answered(context, { customKinds }, ['monitoring.coreos.com/v1']))).toEqual([])
})

test('version and namespace of the object are those of the release', () => {
  const chart = (spec: string) => `kind: HelmChart\nmetadata: {name: cilium}\nspec:\n  ${spec}`
  expect(judged(chart('version: 1.19.x'))).toEqual([])
  expect(judged(chart('version: 1.18.2'))).toEqual([expect.stringMatching(/^blocks .*v.yaml:4: .* => write 1.19.6/)])
  expect(judged(chart('targetNamespace: cilium'))).toEqual([expect.stringMatching(/^warns .*a second Cilium/)])
})

test('a warning does not hide a blocker of the same key', () => {
  const [context, path] = [contextWith('{}'), 'devices']
  const judge = () =>
    ['warns', 'blocks', 'warns'].map((level) => ({ level, path, what: 'is bad', instead: 'remove it' }))
  const found = brokenIn(context, [{ stage: 'settings', values: {} }], checkOf('some', 'check'), judge)
  expect(found.map(({ level }) => level)).toEqual(['warns', 'blocks'])
})

test.each([
  ['image: {override: "mirror:5000/cilium:v1.19.2@sha256:ab"}', ['image-release:1.19.2']],
  ['operator: {image: {tag: v1.19.2-own}}', ['image-release:1.19.2']],
  ['image: {tag: v1.19.2, override: "mirror/cilium:v1.19.6"}', []],
])('a move with %s', (text, names) => {
  expect(valuesFit(contextWith(text, { version: '1.19.6' })).flatMap(({ accept }) => accept ?? [])).toEqual(names)
})
