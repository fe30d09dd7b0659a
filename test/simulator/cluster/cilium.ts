import { hash } from 'node:crypto'
import { gzipSync } from 'node:zlib'
import type { KubeObject } from '../../../src/access/kube/api.ts'
import { parseYaml } from '../../../src/base/yaml-text.ts'
import { mergeValues } from '../../../src/cluster/values/values.ts'
import { defaultConfDir, putFile, putLink, removeLink } from './k3s.ts'
import { ensureRule, freshChain, tableOf } from './netfilter.ts'
import { replaceEach, replaceRoute, routeTo } from './routes.ts'
import { type AgentSettings, type ClusterState, isHeard, kubeletLives, type NodeState, reachesApi } from './state.ts'

/** What the chart writes into the template of the agents' pods. */
const ofTemplate = ['image', 'resources', 'podLabels', 'extraArgs', 'extraInitContainers', 'k8sServiceHost', 'daemon']
/** What no agent gets. */
const ofOthers = ['annotations', 'updateStrategy', 'operator', 'envoy', 'dashboards', 'secretsNamespaceAnnotations']

function optionsOf(values: string): string {
  const all = parseYaml(values)
  const left = [...ofTemplate, ...ofOthers, 'podAnnotations', 'nodeSelector']
  return digestible({
    ...Object.fromEntries(Object.entries(all).filter(([key]) => !left.includes(key))),
    envoy: all.envoy?.enabled,
  })
}

/** The order of keys means nothing. */
const digestible = (value: unknown): string =>
  JSON.stringify(value, (_key, one) =>
    one?.constructor === Object ? Object.fromEntries(Object.entries(one).sort(([a], [b]) => (a < b ? -1 : 1))) : one,
  )

export const shortDigest = (text: string): string => hash('sha256', text).slice(0, 10)

function envoyOf(values: string): AgentSettings['envoy'] {
  const { l7Proxy = true, envoy: { enabled = true, updateStrategy = {}, ...rest } = {} } = parseYaml(values)
  return enabled && l7Proxy ? { template: digestible(rest), strategy: updateStrategy.type ?? 'RollingUpdate' } : null
}

export function agentSettings(values: string): AgentSettings {
  const read = parseYaml(values) as {
    podAnnotations?: Record<string, string>
    cni?: { customConf?: boolean; exclusive?: boolean; chainingMode?: string; confPath?: string; binPath?: string }
    ipam?: { mode?: string }
    extraConfig?: { 'cni-config'?: string }
    extraInitContainers?: { name: string }[]
    policyEnforcementMode?: string
    policyAuditMode?: boolean
    policyCIDRMatchMode?: string[]
    nodeSelector?: Record<string, string>
    updateStrategy?: { type: string }
  }
  const { podAnnotations = {}, nodeSelector = {}, cni = {}, policyEnforcementMode = 'default' } = read
  const { confPath: confDir = defaultConfDir, binPath: binDir = '/opt/cni/bin' } = cni
  return {
    stage: podAnnotations['cni-migrate.io/stage'] ?? '',
    template: digestible([podAnnotations, nodeSelector, confDir, binDir, ofTemplate.map((key) => read[key])]),
    options: optionsOf(values),
    envoy: envoyOf(values),
    strategy: read.updateStrategy?.type ?? 'RollingUpdate',
    customConf: cni.customConf ?? false,
    exclusive: cni.exclusive ?? true,
    portmap: cni.chainingMode === 'portmap',
    keepsRange: read.ipam?.mode === 'kubernetes',
    conflist: read.extraConfig?.['cni-config'] ?? null,
    linksPortmap: read.extraInitContainers?.some(({ name }) => name === 'link-k3s-portmap') ?? false,
    enforces: policyEnforcementMode === 'default' && read.policyAuditMode !== true,
    nodeSelector,
    confDir,
    binDir,
  }
}

/**
 * The settings of a node's agent: those of CiliumNodeConfigs that select it win, read when its pod is made.
 */
export function settingsOn(state: ClusterState, node: NodeState, settings: AgentSettings): AgentSettings {
  const specs = Object.values(state.objects)
    .filter(({ kind }) => kind === 'CiliumNodeConfig')
    .map(
      ({ spec }) => spec as { nodeSelector: { matchLabels: Record<string, string> }; defaults: Record<string, string> },
    )
    .filter(({ nodeSelector }) =>
      Object.entries(nodeSelector.matchLabels).every(([key, value]) => node.labels[key] === value),
    )
  const of: Record<string, string> = Object.assign({}, ...specs.map(({ defaults }) => defaults))
  const { 'custom-cni-conf': customConf, 'cni-exclusive': exclusive, 'cni-chaining-mode': chaining } = of
  return {
    ...settings,
    ...(customConf !== undefined && { customConf: customConf === 'true' }),
    ...(exclusive !== undefined && { exclusive: exclusive === 'true' }),
    ...(chaining !== undefined && { portmap: chaining === 'portmap' }),
  }
}

/** CNI configurations of others get another name, whenever they appear. */
export function putOthersAside(node: NodeState, confDir: string): void {
  for (const [path, file] of Object.entries(node.files)) {
    if (
      !path.startsWith(`${confDir}/`) ||
      !/\.(conf|conflist|json)$/.test(path) ||
      path.endsWith('/05-cilium.conflist')
    )
      continue
    node.files[`${path}.cilium_bak`] = file
    delete node.files[path]
  }
}

/** Whether the release's DaemonSet puts an agent on the node. */
export const hasAgent = ({ cilium: { release, withoutAgents } }: ClusterState, { labels }: NodeState): boolean =>
  release !== null &&
  !withoutAgents &&
  Object.entries(release.settings.nodeSelector).every(([key, value]) => labels[key] === value)

export const chartConfigKey = 'HelmChartConfig kube-system/cilium'

/** Those of the HelmChart object, and over them those of a HelmChartConfig. */
export function valuesOfJob(objects: ClusterState['objects']): string {
  const [own = '', over] = ['HelmChart kube-system/cilium', chartConfigKey].map(
    (key) => Object(objects[key]?.spec).valuesContent,
  )
  return !over || !parseYaml(over) ? own : JSON.stringify(mergeValues(parseYaml(own), parseYaml(over)))
}

/** What K3s' helm controller has a Job for, until that has succeeded. */
export function helmJob({ objects, cilium: { release } }: ClusterState): 'install' | 'delete' | null {
  const chart = objects['HelmChart kube-system/cilium']
  if (chart === undefined) return null
  if (chart.metadata.deletionTimestamp !== undefined) return 'delete'
  const { version } = chart.spec as { version?: string }
  return release !== null && valuesOfJob(objects) === release.values && version === release.version ? null : 'install'
}

const notReadyTaint = { key: 'node.cilium.io/agent-not-ready', effect: 'NoSchedule' }

/**
 * The operator keeps new pods off a node whose agent is not ready (operator/watchers/node_taint.go). The taint outlasts the
 * operator. An agent that only restarts is too quick for it here.
 */
export function taintUnready(state: ClusterState, node: NodeState): void {
  const { agents, operatorReady, withoutOperator } = state.cilium
  const agent = agents[node.name]
  if (!agent || operatorReady === 0 || withoutOperator) return
  const { taints = [] } = node
  const others = taints.filter(({ key }) => key !== notReadyTaint.key)
  // A kubelet that is back sends its next heartbeat without an event, so nothing would look again.
  const isLost = !isHeard(state, node) && !(kubeletLives(node) && reachesApi(node))
  if (node.agentCrashes || (node.agentHeld && !agent.ready) || isLost) node.taints = [...others, notReadyTaint]
  else if (agent.ready && others.length < taints.length) node.taints = others
}

export const configKey = 'ConfigMap kube-system/cilium-config'

/** cilium-config as the chart makes it, as far as routing and policies go. One key stands for all others. */
export function configOf(values: string): KubeObject {
  const {
    routingMode = 'tunnel',
    tunnelPort = 8472,
    autoDirectNodeRoutes,
    ipv4NativeRoutingCIDR,
    kubeProxyReplacement = false,
    egressGateway,
    l2announcements,
    policyEnforcementMode = 'default',
    policyAuditMode,
    policyCIDRMatchMode,
    ipam,
    ciliumEndpointSlice,
  } = parseYaml(values) as {
    routingMode?: string
    tunnelPort?: number
    egressGateway?: { enabled?: boolean }
    l2announcements?: { enabled?: boolean }
    autoDirectNodeRoutes?: boolean
    ipv4NativeRoutingCIDR?: string
    kubeProxyReplacement?: boolean
    policyEnforcementMode?: string
    policyAuditMode?: boolean
    policyCIDRMatchMode?: string[]
    ciliumEndpointSlice?: { enabled?: boolean }
    ipam?: { mode?: string; operator?: { clusterPoolIPv4PodCIDRList?: string[] } }
  }
  const pool = ipam?.mode !== 'kubernetes' && ipam?.operator?.clusterPoolIPv4PodCIDRList?.join(' ')
  return {
    apiVersion: 'v1',
    kind: 'ConfigMap',
    metadata: { name: 'cilium-config', namespace: 'kube-system' },
    data: {
      'auto-direct-node-routes': `${autoDirectNodeRoutes ?? false}`,
      ...(ipv4NativeRoutingCIDR === undefined ? {} : { 'ipv4-native-routing-cidr': ipv4NativeRoutingCIDR }),
      'kube-proxy-replacement': `${kubeProxyReplacement}`,
      'routing-mode': routingMode,
      'other-options': shortDigest(optionsOf(values)),
      ...(ciliumEndpointSlice?.enabled && { 'enable-cilium-endpoint-slice': 'true' }),
      'enable-policy': policyEnforcementMode,
      ...(policyAuditMode && { 'policy-audit-mode': 'true' }),
      ...(policyCIDRMatchMode?.length && { 'policy-cidr-match-mode': policyCIDRMatchMode.join(' ') }),
      ...(pool && { 'cluster-pool-ipv4-cidr': pool }),
      ...(l2announcements?.enabled && { 'enable-l2-announcements': 'true' }),
      ...(egressGateway?.enabled && { 'enable-egress-gateway': 'true' }),
      ...(routingMode === 'native' && !egressGateway?.enabled ? {} : { 'tunnel-port': `${tunnelPort}` }),
    },
  }
}

/**
 * What an agent that starts now takes from cilium-config; null: it exits over it.
 */
export function routingNow(state: ClusterState): RoutingNow | null {
  const data = state.objects[configKey]?.data as Record<string, string>
  const native = data['routing-mode'] === 'native'
  const tunnelPort = Number(data['tunnel-port'] ?? 8472)
  const serves = data['kube-proxy-replacement'] === 'true'
  const unmasqueraded = data['ipv4-native-routing-cidr']
  const hasTunnel = !native || data['enable-egress-gateway'] === 'true'
  return !native && data['auto-direct-node-routes'] === 'true'
    ? null
    : { native, hasTunnel, tunnelPort, serves, unmasqueraded }
}

interface RoutingNow {
  native: boolean
  hasTunnel: boolean
  tunnelPort: number
  serves: boolean
  unmasqueraded: string | undefined
}

export const recordKey = 'Secret kube-system/sh.helm.release.v1.cilium.v1'

/** What helm keeps of a release that is deployed; only the newest is here, and always the first. */
export function releaseRecord(version: string, values: string): KubeObject {
  const release = gzipSync(JSON.stringify({ chart: { metadata: { version } }, config: parseYaml(values) }))
  const labels = { owner: 'helm', name: 'cilium', status: 'deployed', version: '1' }
  return {
    apiVersion: 'v1',
    kind: 'Secret',
    metadata: { name: 'sh.helm.release.v1.cilium.v1', namespace: 'kube-system', labels },
    data: { release: Buffer.from(release.toString('base64')).toString('base64') },
  }
}

export const ciliumKinds: Readonly<Record<string, string>> = {
  ciliumendpoints: 'CiliumEndpoint',
  ciliumidentities: 'CiliumIdentity',
  ciliumnetworkpolicies: 'CiliumNetworkPolicy',
  ciliumnodeconfigs: 'CiliumNodeConfig',
  ciliumnodes: 'CiliumNode',
}

/** A kind is gone, and with it its objects. */
export function removeKind(state: ClusterState, name: string): void {
  state.cilium.kinds = state.cilium.kinds.filter((one) => `${one}.cilium.io` !== name)
  if (name === 'ciliumendpoints.cilium.io') state.cilium.endpoints = {}
  if (name === 'ciliumnodes.cilium.io') state.cilium.ranges = {}
  const [plural = ''] = name.split('.')
  for (const [at, { kind }] of Object.entries(state.objects)) if (kind === ciliumKinds[plural]) delete state.objects[at]
}

const markedRule = '-m mark --mark 0x200/0xf00 -m comment --comment "cilium: rule" -j ACCEPT'

const feeders = [
  ['filter', 'INPUT', 'CILIUM_INPUT'],
  ['filter', 'FORWARD', 'CILIUM_FORWARD'],
  ['filter', 'OUTPUT', 'CILIUM_OUTPUT'],
  ['nat', 'POSTROUTING', 'CILIUM_POST_nat'],
  ['mangle', 'PREROUTING', 'CILIUM_PRE_mangle'],
] as const

/** As the agent writes it; the portmap plugin behind it where there are host ports. */
const conflist = (portmap: boolean) =>
  `${JSON.stringify({ name: portmap ? 'portmap' : 'cilium', plugins: [{ type: 'cilium-cni' }] })}\n`

/**
 * What an agent that starts makes of its node. None of it goes away when the agent does.
 */
export function startAgent(state: ClusterState, node: NodeState, settings: AgentSettings, routing: RoutingNow): void {
  const range = `10.${settings.keepsRange ? 42 : 52}.${node.index}`
  // A port that somebody holds leaves the link DOWN, in silence.
  const taken = node.links.some(
    (link) => link.name !== 'cilium_vxlan' && link.up && link.vxlanPort === routing.tunnelPort,
  )
  putLink(node, { name: 'cilium_net', kind: 'veth', up: true, mtu: 1500, addresses: [] })
  putLink(node, { name: 'cilium_host', kind: 'veth', up: true, mtu: 1500, addresses: [`${range}.1/32`] })
  if (!routing.hasTunnel) removeLink(node, 'cilium_vxlan')
  else
    putLink(node, {
      name: 'cilium_vxlan',
      kind: 'vxlan',
      up: !taken,
      mtu: 1500,
      vxlanPort: routing.tunnelPort,
      addresses: [],
    })
  putLink(node, { name: 'lxc_health', kind: 'veth', up: true, mtu: 1500, addresses: [] })
  for (const route of [`${range}.0/24 via ${range}.1 dev cilium_host`, `${range}.1 dev cilium_host scope link`])
    replaceRoute(node, route)
  const rule = '9:\tfrom all fwmark 0x200/0xf00 lookup 2004'
  if (!node.rules.includes(rule)) node.rules.push(rule)
  for (const binary of ['cilium-cni', 'loopback'])
    if (!node.files[`${settings.binDir}/${binary}`]) putFile(node, `${settings.binDir}/${binary}`, binary, 0o755)
  if (settings.linksPortmap && !node.files[`${settings.binDir}/portmap`])
    putFile(node, `${settings.binDir}/portmap`, 'the plugin portmap', 0o755)
  putFile(node, '/etc/sysctl.d/99-zzz-override_cilium.conf', 'net.ipv4.conf.lxc*.rp_filter = 0\n')
  putFile(node, '/run/cilium/cilium.pid', '1\n')
  for (const [table, builtin, chain] of feeders) {
    freshChain(tableOf(node, table), chain).rules.push(markedRule)
    ensureRule(tableOf(node, table), builtin, `-m comment --comment "cilium-feeder: ${chain}" -j ${chain}`, 'first')
  }
  if (!settings.customConf) {
    const own = `${settings.confDir}/05-cilium.conflist`
    const text = settings.conflist ?? conflist(settings.portmap)
    const was = node.files[own]?.text
    const isSame = settings.conflist === null ? was?.includes('portmap') === settings.portmap : was === text
    if (!isSame) putFile(node, own, text, 0o600)
    if (settings.exclusive) putOthersAside(node, settings.confDir)
  }
  state.cilium.ranges[node.name] = `${range}.0/24`
  node.ciliumServes = routing.serves
}

/** How a node's packets get to the pods of another: by the tunnel, to the other itself, or not at all. */
export function wayTo(from: NodeState, to: NodeState, second: 42 | 52): 'tunnel' | 'native' | null {
  const range = `10.${second}.${to.index}.0`
  const route = routeTo(from, `${range}/25`) ?? routeTo(from, `${range}/24`)
  if (route === undefined) return null
  return route.includes(' dev eth0 ') ? 'native' : 'tunnel'
}

/** Agents that run have routes to every range that a node has by now. */
export function syncRoutes(state: ClusterState): void {
  for (const [name, agent] of Object.entries(state.cilium.agents)) {
    const node = state.nodes[name]
    if (!node || !agent.ready) continue
    const routes = Object.values(state.nodes).flatMap((other) => {
      const range = state.cilium.ranges[other.name]
      if (other === node || range === undefined) return []
      // pkg/datapath/linux/node.go, createDirectRouteSpec
      const way = agent.native
        ? `${other.address} dev eth0 proto kernel`
        : `${range.slice(0, 5)}.${node.index}.1 dev cilium_host`
      return `${range} via ${way}`
    })
    replaceEach(node, routes)
  }
}

const isCiliums = (name: string) => /^(cilium_(host|net|vxlan)|lxc\w{12}|lxc_health)$/.test(name)

/** The script cilium-leftovers: what an uninstalled Cilium leaves on a node, but its rules. `kept`: paths that stay. */
export function removeLeftovers(node: NodeState, kept: readonly string[]): void {
  const gone = node.links.filter((link) => isCiliums(link.name)).map((link) => link.name)
  node.links = node.links.filter((link) => !gone.includes(link.name))
  node.routes = node.routes.filter((route) => !gone.some((name) => ` ${route} `.includes(` dev ${name} `)))
  node.rules = node.rules.filter((rule) => !/fwmark 0x[0-9a-f]+\/0xf00 lookup (200|2004|2005)/.test(rule))
  for (const path of Object.keys(node.files)) {
    if (/^\/(run|var\/lib)\/cilium(\/|$)/.test(path)) delete node.files[path]
    if (kept.includes(path)) continue
    if (path === '/etc/sysctl.d/99-zzz-override_cilium.conf') delete node.files[path]
    if (path.endsWith('/cilium-cni') || /^\/opt\/cni\/bin\/(loopback|portmap)$/.test(path)) delete node.files[path]
    if (/net\.d\/05-cilium\.conf(list)?$/.test(path)) delete node.files[path]
    if (path.endsWith('.cilium_bak')) {
      const original = path.slice(0, -'.cilium_bak'.length)
      const file = node.files[path]
      if (file && !node.files[original]) node.files[original] = file
      delete node.files[path]
    }
  }
  for (const folder of ['/opt/cni/bin', '/opt/cni', '/etc/cni/net.d', '/etc/cni']) {
    const isEmpty = !Object.keys(node.files).some((path) => path.startsWith(`${folder}/`))
    if (isEmpty && !kept.includes(folder)) delete node.files[folder]
  }
}

/** Envoy's DaemonSet. Its pods start at once, and with the strategy RollingUpdate they are all replaced at once. */
export function reconcileEnvoy(state: ClusterState, { name }: NodeState): void {
  const { cilium } = state
  const wanted = cilium.release?.settings.envoy
  const pod = cilium.envoys?.[name]
  if (!wanted) delete cilium.envoys?.[name]
  else if (!pod || (pod.template !== wanted.template && wanted.strategy === 'RollingUpdate'))
    cilium.envoys = {
      ...cilium.envoys,
      [name]: { serial: ++state.lastId, template: wanted.template, sinceMs: state.nowMs },
    }
}
