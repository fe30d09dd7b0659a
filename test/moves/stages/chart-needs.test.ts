/** What the values need of the cluster: objects, ports, the Gateway API, and masquerading. */

import { describe, expect, test } from 'vitest'
import { KubeError } from '../../../src/access/kube/errors.ts'
import type { Rendering } from '../../../src/cluster/values/chart-facts.ts'
import type { Reference } from '../../../src/cluster/values/chart-objects.ts'
import { parseFacts } from '../../../src/collect/schema.ts'
import { isBlocking } from '../../../src/engine/model.ts'
import { withPodCidr } from '../../../src/inventory/move.ts'
import type { Facts } from '../../../src/model/facts/facts.ts'
import type { PlanningContext } from '../../../src/model/steps/declare.ts'
import { chartFindsObjects } from '../../../src/moves/stages/chart-needs.ts'
import { withNeeded } from '../../../src/moves/stages/render.ts'
import { valueSets } from '../../../src/moves/stages/value-sets.ts'
import { contextWith } from '../../cluster/chart/context.ts'
import { onCilium } from '../../support/hosts.ts'
import { someFacts } from '../../support/some-facts.ts'
import { begun, found, situationIn, valuesFit } from '../../support/stage-rules.ts'

/** As if helm had said this to every set of values. */
function rendered(context: PlanningContext, said: Partial<Rendering>): PlanningContext {
  const rendering = { refusal: null, images: [], customKinds: [], unread: [], ...said }
  const renderings = Object.fromEntries(valueSets(context).map(({ digest }) => [digest, rendering]))
  return { ...context, facts: { ...context.facts, chart: { renderings, problems: [], apiVersions: [] } } }
}

/** @param objects the cluster's, by name. An error is thrown. */
async function lookedUp(context: PlanningContext, objects: Record<string, object>): Promise<PlanningContext> {
  const get = async (_kind: unknown, name: string) => {
    if (objects[name] instanceof Error) throw objects[name]
    return objects[name] ? { metadata: {}, ...objects[name] } : null
  }
  const facts = await withNeeded(context.facts, context.inventory, { get } as never)
  return { ...context, facts: parseFacts(JSON.parse(JSON.stringify(facts)), 'facts', '') }
}

const said = (id: string, context: PlanningContext): string[] =>
  valuesFit(context)
    .filter((one) => one.id === id && one.level !== 'fine')
    .map((one) => `${isBlocking(one) ? 'blocks' : 'warns'} ${one.detail} => ${one.fix}`)
const one = (pattern: RegExp) => [expect.stringMatching(pattern)]

describe('objects', () => {
  const secret: Reference = {
    object: { kind: 'Secret', namespace: 'kube-system', name: 'cilium-ipsec-keys' },
    entries: ['keys'],
    by: 'DaemonSet cilium',
    path: 'encryption.ipsec.secretName',
  }
  const ipsec = contextWith('debug: {enabled: true}\nencryption: {enabled: true}')
  const withSecret = (found?: object, reference = secret) =>
    lookedUp(rendered(ipsec, { references: [reference] }), found ? { 'cilium-ipsec-keys': found } : {})
  const data = { keys: 'c2VjcmV0LWtleQ==', other: 'b3RoZXI=' }
  const ofRelease = { 'meta.helm.sh/release-name': 'cilium' }

  test.each([
    [
      undefined,
      /^blocks v.yaml:2: DaemonSet cilium needs the Secret kube-system\/cilium-ipsec-keys, which does not exist => create that Secret with the key keys/,
    ],
    [{ data: { other: '' } }, /^blocks .* lacks the key keys => add/],
    [{ data, metadata: { annotations: ofRelease } }, /^blocks .*helm would delete it.* => .*resource-policy: keep/],
    [{ data: 'text' }, /^blocks .*was not read/],
    [new KubeError(500, 'no leader'), /^blocks .*was not read/],
  ])('a Secret that is %j blocks', async (found, finding) => {
    expect(said('values-objects', await withSecret(found))).toEqual(one(finding))
  })

  test('a Secret that is there passes, and nothing of its contents is kept', async () => {
    const annotations = { ...ofRelease, 'helm.sh/resource-policy': 'keep', 'last-applied': data.keys }
    const context = await withSecret({ data, metadata: { annotations } })
    expect(said('values-objects', context)).toEqual([])
    expect(context.facts.needed).toEqual([{ object: secret.object, entries: ['keys'], found: { lacks: [] } }])
  })

  test('what no pod depends on only warns', async () => {
    expect(said('values-objects', await withSecret(undefined, { ...secret, isDispensable: true }))).toEqual(
      one(/^warns/),
    )
  })

  test('the latest facts count, and not those of the plan', async () => {
    const [planned, now] = [await withSecret({ data }), await withSecret()]
    for (const run of [situationIn(planned), begun(situationIn(planned))])
      expect(
        [planned, now].map(({ facts }) => found([chartFindsObjects], facts, run).filter(isBlocking).length),
      ).toEqual([0, 1])
  })

  test('an answer for other keys is none', async () => {
    const { needed } = (await withSecret({ data }, { ...secret, entries: [] })).facts
    const context = rendered({ ...ipsec, facts: { ...ipsec.facts, needed } }, { references: [secret] })
    expect(said('values-objects', context)).toEqual(one(/was not read => plan again without --facts/))
  })

  test('saved facts without the answer are not called fine, and those of an earlier release do not block', () => {
    expect(said('values-objects', rendered(ipsec, { references: [secret] }))).toEqual(
      one(/^blocks .* => plan again without --facts/),
    )
    expect(said('values-objects', rendered(ipsec, {}))).toEqual(one(/^warns the saved facts do not say/))
  })
})

describe('ports', () => {
  const withPod = (more: object = {}, facts = someFacts()) => {
    const pod = { ...facts.kube.pods[0], namespace: 'ops', name: 'exporter', node: 's1', hostPorts: [9964], ...more }
    facts.kube.pods.push(pod as never)
    return facts
  }
  const withListener = (port: number, facts = someFacts()) => {
    Object.assign(facts.nodes.s1?.network ?? {}, { tcpListeners: [{ address: '*', port }] })
    return facts
  }
  const withService = (namespace: string, name: string) => {
    const facts = someFacts()
    const ports = [{ protocol: 'TCP', port: 1, nodePort: 32_379 }]
    facts.kube.services.push({ namespace, name, type: 'NodePort', clusterIp: null, selector: {}, ports })
    return facts
  }
  const taking = (kind: 'host port' | 'NodePort', port: number, facts: Facts) =>
    said(
      'values-ports',
      rendered(contextWith('{}', {}, facts), { ports: [{ kind, port, by: 'Service mesh', path: 'a.port' }] }),
    )

  test('a host port is taken by a pod or by a program', () => {
    expect(taking('host port', 9964, withPod())).toEqual(
      one(/^blocks .* 9964, but it is taken by ops\/exporter on s1 => write another a.port/),
    )
    expect(taking('host port', 9964, withListener(9964))).toEqual(one(/taken by a program on s1 =>/))
    expect(taking('host port', 9970, withListener(9964, withPod()))).toEqual([])
    expect(taking('host port', 9964, withPod({ phase: 'Succeeded' }))).toEqual([])
  })

  test("Cilium's own pods and listeners take nothing from it", () => {
    const own = { namespace: 'kube-system', labels: { 'app.kubernetes.io/part-of': 'cilium' } }
    expect(taking('host port', 9964, withListener(9964, withPod(own)))).toEqual([])
    expect(taking('host port', 4240, withListener(4240, onCilium({})))).toEqual([])
  })

  test("a NodePort must be free, or the Service's own, and in K3s' range", () => {
    expect(taking('NodePort', 32_379, withService('shop', 'mesh'))).toEqual(one(/taken by the Service shop\/mesh/))
    expect(taking('NodePort', 32_379, withService('kube-system', 'mesh'))).toEqual([])
    expect(taking('NodePort', 443, someFacts())).toEqual(one(/^blocks .*only 30000 to 32767/))
  })

  test('without helm, the usual ports are judged', () => {
    const judged = (text: string) => said('values-ports', contextWith(text, {}, withPod()))
    expect(judged('debug: {enabled: true}')).toEqual(one(/^blocks .*Envoy.* 9964/))
    expect(judged('envoy: {prometheus: {port: "9970"}}')).toEqual([])
  })
})

describe('the Gateway API', () => {
  /** A version with a minus is listed, and not served. */
  const bundle = (more: Record<string, string>, metadata = {}) =>
    Object.fromEntries(
      Object.entries({ gatewayclasses: 'v1', gateways: 'v1', httproutes: 'v1', grpcroutes: 'v1', ...more }).map(
        ([plural, list]) => {
          const versions = list
            .split(' ')
            .map((word) => ({ name: word.replace('-', ''), served: word[0] !== '-', schema: {} }))
          return [`${plural}.gateway.networking.k8s.io`, { metadata, spec: { versions } }]
        },
      ),
    )
  const standard14 = { referencegrants: 'v1beta1', backendtlspolicies: 'v1' }
  const standard15 = { referencegrants: 'v1 v1beta1', backendtlspolicies: 'v1', tlsroutes: 'v1 -v1alpha2 -v1alpha3' }
  const wanting = (version: string) =>
    contextWith('kubeProxyReplacement: true\ngatewayAPI: {enabled: true}', { version })
  const judged = async (version: string, crds: Record<string, object>) =>
    said('gateway-crds', await lookedUp(wanting(version), crds))

  test.each([
    ['1.19.6', standard14],
    ['1.19.6', { ...standard15, tlsroutes: 'v1 v1alpha2' }],
    ['1.20.5', standard15],
  ])('Cilium %s works with %j', async (version, crds) => {
    expect(await judged(version, bundle(crds))).toEqual([])
  })

  test('newer CRDs crash the operator, and their owner is named', async () => {
    const ofTraefik = { annotations: { 'meta.helm.sh/release-name': 'traefik-crd' } }
    expect(await judged('1.19.6', bundle(standard15, ofTraefik))).toEqual(
      one(
        /^blocks v.yaml:2: the operator of Cilium 1.19 would crash.* v1alpha2 of tlsroutes.gateway.* => .*v1.4.1.*traefik-crd/,
      ),
    )
  })

  test('with older CRDs no gateway starts', async () => {
    expect(await judged('1.20.5', bundle(standard14))).toEqual(
      one(/^blocks .* no gateway.* v1 of referencegrants.*, v1 of tlsroutes.gateway.networking.k8s.io => .*v1.6.1/),
    )
  })

  test('no CRDs, an unknown release and saved facts only warn, and a silent API blocks', async () => {
    expect(await judged('1.19.6', {})).toEqual(one(/^warns .*does nothing without .* => .*v1.4.1/))
    expect(await judged('1.99.0', bundle(standard15))).toEqual(one(/^warns migrate does not know/))
    expect(said('gateway-crds', wanting('1.19.6'))).toEqual(one(/^warns .*were not read/))
    const silent = { ...bundle(standard14), 'tlsroutes.gateway.networking.k8s.io': new KubeError(500, 'no leader') }
    expect(await judged('1.19.6', silent)).toEqual(one(/^blocks .*were not read/))
  })
})

describe('masquerading', () => {
  const judged = (text: string, facts = someFacts()) =>
    said('masquerading-kept', contextWith(text, withPodCidr('keep'), facts))
  const agent = 'kubeProxyReplacement: true\nbpf: {masquerade: true}\nipMasqAgent: {enabled: true'

  test.each([
    [
      'ipv4NativeRoutingCIDR: 192.168.0.0/16',
      'ipv4NativeRoutingCIDR: 10.42.0.0/16',
      /write ipv4NativeRoutingCIDR: 10.42.0.0\/16/,
    ],
    ['ipv4NativeRoutingCIDR: 192.168.77.128/25', 'ipv4NativeRoutingCIDR: 10.0.0.0/8', /write ipv4NativeRoutingCIDR/],
    ['enableIPv4Masquerade: false', '{}', /remove enableIPv4Masquerade/],
    [
      `${agent}}`,
      `${agent}, config: {nonMasqueradeCIDRs: [10.42.0.0/16]}}`,
      /write ipMasqAgent.config.nonMasqueradeCIDRs: \[10.42.0.0\/16\]/,
    ],
  ])("%j exposes pod addresses to the nodes' network", (wrong, repaired, fix) => {
    expect(judged(wrong)).toEqual(
      one(new RegExp(`^blocks v.yaml:\\d: .*the nodes' network 192.168.77.0/24\\. .* => ${fix.source}`)),
    )
    expect(judged(repaired)).toEqual([])
  })

  test('the LAN counts where the nodes reach each other in a VPN, and the bridge of virtual machines does not', () => {
    const facts = someFacts()
    for (const [at, node] of facts.kube.nodes.entries()) {
      const { links } = facts.nodes[node.name].network
      node.internalIp = `100.64.0.${at + 1}`
      links.push(
        { ...links[0], name: 'tailscale0', kind: 'tun', addresses: [`${node.internalIp}/32`] },
        { ...links[0], name: 'virbr0', kind: 'bridge', addresses: ['192.168.122.1/24'] },
      )
    }
    expect(judged(`${agent}}`, facts)).toEqual(one(/^blocks .*the nodes' network 192.168.77.0\/24\. /))
  })

  test('recorded flows into the range are named, and no others', () => {
    const flow = (name: string, server: object) => ({
      client: { kind: 'workload', name },
      server: { kind: 'network', ...server },
    })
    const flows = [
      flow('shop/web', { name: '10.0.77.0/24' }),
      flow('shop/mail', { name: '198.51.100.0/24' }),
      flow('shop/vpn-user', { name: '10.8.0.0/24', behind: 'vpn/gateway' }),
    ]
    expect(judged('ipv4NativeRoutingCIDR: 10.0.0.0/8', { ...someFacts(), flows: { flows } } as never)).toEqual(
      one(/^blocks .* for the recorded flows shop\/web -> 10.0.77.0\/24\. /),
    )
  })

  test.each([
    ['nonMasqueradeCIDRs: [10.42.0.0/16]', []],
    ['{"nonMasqueradeCIDRs": ["192.168.77.0/24"]}', one(/^blocks .*the nodes' network .* => list only 10.42.0.0\/16/)],
    ['nonMasqueradeCIDRs: [', one(/^blocks migrate could not read/)],
  ])("the owner's ConfigMap with %j counts", async (config, expected) => {
    const context = contextWith(`${agent}}`, withPodCidr('keep'))
    const read = await lookedUp(context, { 'ip-masq-agent': { data: { config } } })
    expect(said('masquerading-kept', read)).toEqual(expected)
  })

  test('what the installed Cilium already spares is no change', () => {
    const text = 'ipv4NativeRoutingCIDR: 192.168.0.0/16'
    expect(judged(text, onCilium({}))).toHaveLength(1)
    const facts = onCilium({})
    Object.assign(facts.kube.cilium.chart ?? {}, { values: `${facts.kube.cilium.chart?.values}\n${text}\n` })
    expect(judged(text, facts)).toEqual([])
  })
})

test.each([
  ['kubernetes.default.svc', one(/^blocks .*no Cilium agent would start => remove k8sServiceHostRef/)],
  ['127.0.0.1', []],
])("the API's address %s in a ConfigMap is judged", async (host, expected) => {
  const text = 'kubeProxyReplacement: true\nk8sServiceHostRef: {name: api, key: host}\nk8sServicePort: 443'
  expect(said('cold-start', await lookedUp(contextWith(text), { api: { data: { host } } }))).toEqual(expected)
})
