/**
 * Advice that needs both values and a certain cluster, in the whole pre-flight. Whoever makes the edit is rid of the finding, and gets
 * no other in its place, unless the advice says so.
 */
import { expect, test } from 'vitest'
import { bandwidthLimit } from '../../src/access/kube/facts.ts'
import { type Values, withValue } from '../../src/cluster/values/paths.ts'
import type { Finding } from '../../src/engine/model.ts'
import { withPodCidr } from '../../src/inventory/move.ts'
import type { Facts } from '../../src/model/facts/facts.ts'
import { runbookOf } from '../../src/run/chosen-runbook.ts'
import { factsWith, lan, programs, usual } from '../changes/load-balancer/cluster.ts'
import { type Change, link, noKubeProxy, onCilium, onFlannel, only, vlan, wanting } from '../support/hosts.ts'
import { addressPool, advertisement, balanced, metalLbProgram } from '../support/metallb-objects.ts'
import { obstacles, pod, policy } from './spoiled.ts'

interface Scene {
  facts: Facts
  values: Values
  /** Keys of the inventory's `cilium`. */
  cilium: object
}
type Edit = (scene: Scene) => unknown

const write =
  (path: string, value: unknown): Edit =>
  (scene) =>
    Object.assign(scene, { values: withValue(scene.values, path, value) })
const remove = (path: string) => write(path, undefined)
const set =
  (settings: object): Edit =>
  ({ cilium }) =>
    Object.assign(cilium, settings)
const has =
  (spoil: (facts: Facts) => unknown): Edit =>
  ({ facts }) =>
    spoil(facts)
const hosts = (change: Change) => has(({ nodes }) => Object.values(nodes).map(change))
const moved =
  (installed: object): Edit =>
  (scene) =>
    Object.assign(scene, { facts: onCilium(installed) })

const replacing: Edit = (scene) => Object.assign(scene, { values: { ...scene.values, ...noKubeProxy } })
const ours = { namespace: 'shop', name: 'it' }
const service = (port: object, over: object = {}) =>
  has(({ kube }) => {
    const ports = [{ protocol: 'TCP', port: 80, targetPort: 80, nodePort: 30_080, ...port }]
    kube.services.push({ ...ours, type: 'NodePort', clusterIp: null, selector: {}, localOnly: false, ports, ...over })
  })
const itsService = (over: object) => has(({ kube }) => Object.assign(kube.services.at(-1), over))
const itsPod = (over: object) => has(({ kube }) => Object.assign(kube.pods.at(-1), over))
const kernel = (release: string) => hosts(({ host }) => Object.assign(host, { kernel: release }))

const balancers =
  (...objects): Edit =>
  async ({ facts }) =>
    Object.assign(facts, { balancers: (await factsWith(...objects)).balancers })
const announcing = [replacing, write('l2announcements.enabled', true)]
const pool = (range: string) => set({ loadBalancerPool: range })
const atNodes = (...names: string[]) => balancers(...names.map((name) => balanced(`shop/${name}`, '192.168.77.11')))
const asking = (name: string, last: number) =>
  balanced(`shop/${name}`, null, { spec: { loadBalancerIP: `192.168.77.${last}` } })
/** Only a Service with an address has a lease. */
const many = [
  addressPool('many', '192.168.77.128/28'),
  ...Array.from({ length: 16 }, (_, at) => balanced(`shop/s${at}`, `192.168.77.${128 + at}`)),
]

const dsr = [
  replacing,
  write('routingMode', 'native'),
  write('autoDirectNodeRoutes', true),
  write('loadBalancer.mode', 'dsr'),
]
const onLoopback = { containerPorts: [{ name: null, port: 80, protocol: 'TCP', hostPort: 80, hostIp: '127.0.0.1' }] }
const limited = has(pod({ name: 'limited', ownNetwork: bandwidthLimit }))
const everything = { matchLabels: {}, matchExpressions: [] }
const notSystem = { key: 'kubernetes.io/metadata.name', operator: 'NotIn', values: ['kube-system'] }
const webhook = (namespaces: object) =>
  has((facts) => {
    const system = { name: 'kube-system', labels: { [notSystem.key]: 'kube-system' } }
    facts.kube.namespaces = [...facts.kube.namespaces.filter(({ name }) => name !== system.name), system]
    const newPods = { namespaces, pods: everything, hasConditions: false }
    const one = { kind: 'V', configuration: 'w', name: 'w.io', service: ours, resources: ['pods'], newPods }
    obstacles({ webhooks: [one] })(facts)
  })
const manifests = (name: string, ...files: [path: string, sha256?: string][]) =>
  hosts(
    only(name, (node) =>
      Object.assign(node, { manifests: files.map(([path, sha256 = 'same']) => ({ path, sha256, modifiedMs: 1_000 })) }),
    ),
  )
const servers = ['s1', 's2', 's3']
const corefile = { what: 'ConfigMap kube-system/coredns', addon: 'coredns', fields: ['data.Corefile'] }
const archives = (sizeBytes: number) =>
  hosts(only('a1', (node) => Object.assign(node, { archives: { sizeBytes, isCached: false, isHeld: false } })))
const oldK3s = has(({ nodes, kube }) => {
  for (const { k3s } of Object.values(nodes)) k3s.version = 'v1.32.0+k3s1'
  for (const node of kube.nodes) node.kubeletVersion = 'v1.32.0+k3s1'
})
const restarting = set(withPodCidr('10.52.0.0/16'))

/** The last column: the findings that the advice announces. */
type Case = [id: string, advice: string, cluster: Edit[], edits: Edit[], announced?: string[]]

const withoutKubeProxy = 'limits-without-kube-proxy'
const ofServices: Case[] = [
  [
    'policies-sctp',
    'set sctp.enabled: true',
    [service({ protocol: 'SCTP', nodePort: null })],
    [set({ values: { sctp: { enabled: true } } }), write('sctp.enabled', true)],
  ],
  [
    withoutKubeProxy,
    'write socketLB.hostNamespaceOnly: true',
    [replacing, has(pod({ managesNetwork: 'may-route' })), write('socketLB.hostNamespaceOnly', false)],
    [write('socketLB.hostNamespaceOnly', true)],
  ],
  [
    withoutKubeProxy,
    'write sctp.enabled: true, and give these Services no NodePort',
    [replacing, service({ protocol: 'SCTP' })],
    [
      write('sctp.enabled', true),
      itsService({ ports: [{ protocol: 'SCTP', port: 80, targetPort: 80, nodePort: null }] }),
    ],
  ],
  [withoutKubeProxy, 'update the kernel', [replacing, kernel('5.10.0'), has(pod(onLoopback))], [kernel('5.15.0')]],
  [
    withoutKubeProxy,
    'Or keep kube-proxy',
    [replacing, kernel('5.10.0'), has(pod(onLoopback))],
    [remove('kubeProxyReplacement')],
  ],
  [
    withoutKubeProxy,
    'bpf.disableExternalIPMitigation: true',
    [replacing, service({}, { externalIps: ['198.51.100.1'] })],
    [write('bpf.disableExternalIPMitigation', true)],
  ],
  [
    withoutKubeProxy,
    'write loadBalancer.mode: hybrid',
    [...dsr, service({ protocol: 'UDP' })],
    [write('loadBalancer.mode', 'hybrid')],
  ],
  [
    withoutKubeProxy,
    'Or leave bpf.masquerade off',
    [
      replacing,
      write('bpf.masquerade', true),
      has(policy({ ingress: [{ from: [{ ipBlock: { cidr: '203.0.113.0/24' } }] }] })),
    ],
    [remove('bpf.masquerade')],
  ],
  [
    'node-port-range',
    'write nodePort.range: "30000,32767"',
    [replacing, write('nodePort.range', '32767')],
    [write('nodePort.range', '30000,32767')],
  ],
  [
    'node-port-range',
    'give both the same range',
    [replacing, write('nodePort.range', '31000,32767')],
    [write('nodePort.range', '30000,32767')],
  ],
  [
    'external-addresses',
    'set cilium.version in the inventory to 1.19.12',
    [set({ version: '1.19.6' }), service({}, { type: 'LoadBalancer', localOnly: true })],
    [set({ version: '1.19.12' })],
  ],
  [
    'chart-balancers',
    'remove ingressController.enabled',
    [replacing, write('ingressController.enabled', true), service({}, { type: 'LoadBalancer' })],
    [remove('ingressController.enabled')],
  ],
  [
    'values-ports',
    'write another port',
    [write('prometheus.enabled', true), has(pod({ hostPorts: [9962] }))],
    [write('prometheus.port', 9990)],
  ],
]

const office = { podSelector: {}, ingress: [{ from: [{ ipBlock: { cidr: '203.0.113.0/24' } }] }] }
const admitsOffice = [has(pod({ name: 'it', labels: { app: 'it' } })), has(policy(office))]

test.each([
  [
    'outside-clients:shop/it',
    [...admitsOffice, service({}, { selector: { app: 'it' } })],
    itsService({ localOnly: true }),
  ],
  [
    'outside-clients:shop/it',
    [
      has(pod({ name: 'it', labels: { app: 'it' } })),
      has(
        policy({
          podSelector: {},
          ingress: [{ from: [{ ipBlock: { cidr: '10.0.0.0/8' } }, { namespaceSelector: {} }] }],
        }),
      ),
      has(({ kube }) => kube.nodes.map((node, at) => Object.assign(node, { internalIp: `10.0.0.${at + 1}` }))),
      service({}, { selector: { app: 'it' } }),
    ],
    itsService({ localOnly: true }),
  ],
  ['loopback-port:shop/it', [replacing, service({}), write('nodePort.range', '31000,32767')], remove('nodePort')],
])('a NodePort is the harm %s, until the advice is followed', (name, cluster, edit) => {
  const scene = { facts: onFlannel(), values: {}, cilium: {} }
  const names = () => found(scene).flatMap(({ accept = [] }) => accept)
  for (const one of cluster) one(scene)
  expect(names()).toContain(name)
  edit(scene)
  expect(names()).toEqual([])
})

const ofInterfaces: Case[] = [
  [
    'vlans-reachable',
    'write bpf.vlanBypass: [0]',
    [replacing, hosts(vlan(7, {})), write('bpf.vlanBypass', [9])],
    [write('bpf.vlanBypass', [0])],
  ],
  [
    'cilium-mtu',
    'write MTU: 1500',
    [moved({ MTU: 0 }), hosts(link('wg0', { mtu: 1420, addresses: ['10.9.0.N/24'] })), write('MTU', 0)],
    [write('MTU', 1500)],
  ],
  [
    'services-on-all-addresses',
    'add these interfaces to devices',
    [replacing, service({}), hosts(link('eth1', { addresses: ['10.9.0.N/24'] })), write('devices', ['eth0'])],
    [write('devices', ['eth0', 'eth1'])],
  ],
]

const ofAddresses: Case[] = [
  [
    'addresses-movable',
    'write l2announcements.enabled: true',
    [replacing, atNodes(), pool('192.168.77.240/29')],
    announcing,
  ],
  ['addresses-movable', 'set cilium.loadBalancerPool', [...announcing, atNodes()], [pool('192.168.77.240/29')]],
  [
    'addresses-movable',
    'change cilium.loadBalancerPool',
    [...announcing, atNodes(), pool('192.168.77.0/24')],
    [pool('192.168.77.240/29')],
  ],
  [
    'addresses-kept',
    'change cilium.loadBalancerPool',
    [...announcing, atNodes('a', 'b', 'c'), pool('192.168.77.240/31')],
    [pool('192.168.77.240/29')],
  ],
  [
    'addresses-kept',
    'give each Service its own spec.loadBalancerIP',
    [...announcing, pool('192.168.77.240/29'), balancers(asking('a', 241), asking('b', 241))],
    [balancers(asking('a', 241), asking('b', 242))],
  ],
  [
    'addresses-kept',
    'remove cilium.loadBalancerPool from the inventory, and l2announcements from your values',
    [...announcing, atNodes('a'), pool('192.168.77.240/29')],
    [set({ loadBalancerPool: undefined }), remove('l2announcements')],
  ],
  [
    'addresses-movable',
    'remove enableLBIPAM and defaultLBServiceIPAM',
    [...announcing, balancers(...usual), write('enableLBIPAM', false)],
    [remove('enableLBIPAM')],
  ],
  [
    'addresses-movable',
    'write k8sClientRateLimit: {qps: 16, burst: 32}',
    [...announcing, balancers(...usual, ...many)],
    [write('k8sClientRateLimit', { qps: 16, burst: 32 })],
  ],
]

const ofMetalLb = (kind: string) => ({ ...addressPool('it', ''), kind, spec: {} })
const web = (address: string, more = {}) => balanced('shop/web', address, more)
const inPool = web('192.168.77.241')
const withClass = (['speaker', 'controller'] as const).map((one) => metalLbProgram(one, {}, ['--lb-class=metal']))
const longPool = (name: string) => [
  ...usual,
  addressPool(name, '192.168.77.200/30', { autoAssign: false }),
  web('192.168.77.201', { annotations: { 'metallb.io/address-pool': name } }),
]
/** The objects that the finding names, and those after the edit. */
const metalLbEdits: [id: string, advice: string, before: object[], after: object[]][] = [
  ['addresses-movable', 'delete its BGPPeers', [...usual, ofMetalLb('BGPPeer')], usual],
  ['addresses-movable', 'create them', [...programs, lan], usual],
  ['addresses-movable', 'install the controller there', [programs[0], lan, advertisement('all')], usual],
  [
    'addresses-movable',
    'create them again without a class',
    [...withClass, lan, advertisement('all'), web('192.168.77.241', { spec: { loadBalancerClass: 'metal' } })],
    [...usual, inPool],
  ],
  ['addresses-movable', 'give it a name of at most 63', longPool('p'.repeat(64)), longPool('p')],
  ['addresses-kept', 'give them an address of a pool', [...usual, web('192.168.77.100')], [...usual, inPool]],
  [
    'addresses-kept',
    'correct or remove their spec.loadBalancerIP',
    [...usual, web('192.168.77.241', { spec: { loadBalancerIP: '192.168.77.242' } })],
    [...usual, inPool],
  ],
  [
    'addresses-reached',
    'correct the nodeSelectors',
    [...programs, lan, advertisement('all', { nodeSelectors: [{ matchLabels: { no: 'node' } }] }), inPool],
    [...usual, inPool],
  ],
]
const besideMetalLb: Case[] = [
  ...metalLbEdits.map(
    ([id, advice, before, after]): Case => [id, advice, [...announcing, balancers(...before)], [balancers(...after)]],
  ),
  [
    'addresses-movable',
    'remove l2announcements from your values, and MetalLB stays',
    [...announcing, balancers(...usual, ofMetalLb('BGPPeer'))],
    [remove('l2announcements')],
  ],
  [
    'addresses-movable',
    'remove cilium.loadBalancerPool from the inventory',
    [...announcing, balancers(...usual), pool('192.168.77.240/29')],
    [set({ loadBalancerPool: undefined })],
  ],
]

const proxied = (exempt: string) =>
  hosts(({ k3s }) => {
    const text = `HTTPS_PROXY=http://proxy:3128\nNO_PROXY=${exempt}\n`
    k3s.files['/etc/systemd/system/k3s.service.env'] = { sha256: 'a'.repeat(64), mode: 0o600, uid: 0, gid: 0, text }
  })

const ofInstalled: Case[] = [
  [
    'values-dropped',
    'copy the values that you need',
    [moved({ pprof: { enabled: true } })],
    [write('pprof.enabled', true)],
  ],
  [
    'values-dropped',
    'copy bgpControlPlane into that file',
    [moved({ bgpControlPlane: { enabled: true } })],
    [write('bgpControlPlane.enabled', true)],
  ],
  [
    'values-dropped',
    'write bgpControlPlane.enabled: false',
    [moved({ bgpControlPlane: { enabled: true } })],
    [write('bgpControlPlane.enabled', false)],
  ],
  [
    'cilium-version-kept',
    'give image.tag its installed value',
    [moved({}), write('image.tag', 'v1.20.0')],
    [remove('image')],
  ],
  ['values-images', 'remove the tags and digests', [write('image.tag', 'v1.19.2')], [remove('image')]],
  [
    'handover-settings',
    'remove that setting from the inventory. Write it into the file',
    [set({ values: { endpointRoutes: { enabled: true }, bpf: { enableTCX: true } } })],
    [set({ values: {} }), write('bpf.enableTCX', true)],
  ],
]

const ofPods: Case[] = [
  [
    'bandwidth-limits',
    'write bandwidthManager.enabled: true in a values file',
    [limited],
    [write('bandwidthManager.enabled', true)],
    ['bandwidth-limits'],
  ],
  [
    'bandwidth-limits',
    'remove their bandwidth annotations',
    [limited, write('bandwidthManager.enabled', true)],
    [itsPod({ ownNetwork: undefined })],
  ],
  [
    'webhooks-spare-cilium',
    'add {key: kubernetes.io/metadata.name, operator: NotIn, values: [kube-system]}',
    [webhook(everything)],
    [webhook({ ...everything, matchExpressions: [notSystem] })],
  ],
  [
    'grace-periods',
    'set a shorter terminationGracePeriodSeconds',
    [restarting, has(pod({ graceSeconds: 300 }))],
    [itsPod({ graceSeconds: 30 })],
  ],
  [
    'policies-throughout',
    'set cilium.podCidr in the inventory to keep',
    [restarting, has(policy({}))],
    [set(withPodCidr('keep'))],
  ],
]

const ofRestarts: Case[] = [
  [
    'k3s-manifests',
    'on every server, run: touch /var/lib/rancher/k3s/server/manifests/coredns.yaml.skip',
    [
      ...servers.map((name) => manifests(name, ['coredns.yaml'])),
      has(({ obstacles }) => obstacles.editedObjects.found.push(corefile)),
    ],
    servers.map((name) => manifests(name, ['coredns.yaml.skip', name])),
  ],
  [
    'k3s-manifests',
    'copy the right file to the other servers',
    [manifests('s1', ['apps.yaml']), manifests('s2', ['apps.yaml', 'other'])],
    [manifests('s2', ['apps.yaml'])],
  ],
  [
    'old-pod-range',
    'add 10.52.0.0/16 to NO_PROXY',
    [restarting, proxied('10.42.0.0/16')],
    [proxied('10.42.0.0/16,10.52.0.0/16')],
  ],
  ['k3s-image-imports', 'move the archives out', [archives(200e6), oldK3s], [archives(0)]],
]

/** The blockers and warnings. */
function found({ facts, values, cilium }: Scene): Finding[] {
  const { inventory } = wanting(values, facts, cilium)
  const runbook = runbookOf('your-cilium', inventory)
  return runbook
    .phases(runbook.parseParams({}), facts)
    .flatMap(({ steps }) => steps)
    .flatMap((step) =>
      step.kind === 'gate' && step.preflight && step.when?.(facts) !== false ? step.check(facts, {}, {}) : [],
    )
    .filter(({ level, kind }) => (level === 'blocks' || level === 'warns') && kind === undefined)
}

const cases = [
  ...ofServices,
  ...ofInterfaces,
  ...ofAddresses,
  ...besideMetalLb,
  ...ofInstalled,
  ...ofPods,
  ...ofRestarts,
]

test.each(cases)('%s: %s', async (...[id, advice, cluster, edits, announced = []]) => {
  const scene = { facts: onFlannel(), values: {}, cilium: {} }
  const said = (findings: readonly Finding[]) => findings.map((one) => `${one.id}: ${one.detail} => ${one.fix}`)
  const isIt = (one: Finding) => one.id === id && (one.fix ?? '').includes(advice)
  for (const edit of cluster) await edit(scene)
  const before = found(scene)
  expect(before.some(isIt), said(before).join('\n')).toBe(true)
  for (const edit of edits) await edit(scene)
  const known = [...before.filter((one) => !isIt(one)).map((one) => one.id), ...announced]
  expect(said(found(scene).filter((one) => isIt(one) || !known.includes(one.id)))).toEqual([])
})
