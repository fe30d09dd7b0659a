/** Values that these nodes' kernels or network can't carry. */

import semver from 'semver'
import { isInCidr } from '../../model/facts/cidr.ts'
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'
import type { PlanningContext } from '../../model/steps/declare.ts'
import { firstFew } from '../../model/steps/finding.ts'
import { ciliumPodRanges, k3sPodRange } from '../cilium/kept-range.ts'
import { ipv6PodRange } from '../flannel/network.ts'
import { clusterDevice } from '../host/cluster-device.ts'
import { proxiedPolicies, proxyLosses, proxyLostNames } from '../policies/proxy-users.ts'
import { usesWireguard } from '../values/agent-flags.ts'
import { expiry, relayWillExpire } from '../values/certificates.ts'
import { isNamed, wordsAt } from '../values/devices.ts'
import { checksOwnEnvoy, noEnvoyCheck } from '../values/of-parts.ts'
import { isOn, type Values } from '../values/paths.ts'
import { nodesBehindGateway } from '../values/segment.ts'
import { valueAt } from '../values/value-checks.ts'
import { type Problem, usesBbr } from './agent-rules.ts'
import { gatewaysCut } from './gateways.ts'
import { placementProblems } from './placement.ts'

/** Cilium's Documentation/operations/performance/tuning.rst and system_requirements.rst. */
const kernels: readonly [path: string, kernel: string, isUsed: (values: Values) => boolean][] = [
  ['encryption.type', '5.6', usesWireguard],
  ['bandwidthManager.bbr', '5.18', usesBbr],
  ['enableIPv6BIGTCP', '5.19', (values) => isOn(values, 'enableIPv6BIGTCP')],
  ['enableIPv4BIGTCP', '6.3', (values) => isOn(values, 'enableIPv4BIGTCP')],
  ['bpf.datapathMode', '6.8', (values) => /^netkit/.test(String(valueAt(values, 'bpf.datapathMode')))],
]

/** Drivers of small machines that are not among those with XDP in Cilium's Documentation/reference-guides/bpf/progtypes.rst. */
const withoutXdp = /^(e1000e?|r8169|r8152|bcmgenet|macb|lan78xx|smsc95xx|tg3)$/

/** With it, the kernel takes a packet that Cilium has marked for its proxy for one with a forged source. */
const validMark = 'net.ipv4.conf.all.src_valid_mark'

export function nodeProblems({ facts, inventory }: PlanningContext, values: Values): Problem[] {
  const nodes = Object.values(facts.nodes)
  const deviceOf = ({ name }: NodeFacts) => clusterDevice(facts, name)
  const problems: Problem[] = []
  const add = (level: Problem['level'], path: string, what: string, instead: string) =>
    problems.push({ level, path, what, instead })
  /** The nodes of which `told` has something to tell, with that. */
  const those = (told: (node: NodeFacts) => string | false | null | undefined) =>
    firstFew(nodes.flatMap((node) => (told(node) ? `${node.name} (${told(node)})` : [])))

  for (const [path, kernel, isUsed] of kernels) {
    const older =
      isUsed(values) &&
      those(({ host }) => semver.satisfies(semver.coerce(host.kernel) ?? '', `<${kernel}`) && host.kernel)
    // Distributions bring WireGuard to older kernels.
    const level = path === 'encryption.type' ? 'warns' : 'blocks'
    const doubt = level === 'warns' ? '. migrate did not check whether the distribution has added WireGuard' : ''
    const what = `needs Linux ${kernel}, which is newer than on ${older}${doubt}`
    if (older) add(level, path, what, `update the kernel, or remove ${path}`)
  }

  if (relayWillExpire(values)) add('warns', 'hubble.relay.enabled', `is on. ${expiry.what}`, expiry.instead)

  const patterns = wordsAt(values, 'devices')
  const leftOut = those((node) => !isNamed(deviceOf(node)?.name ?? '', patterns) && deviceOf(node)?.name)
  if (leftOut && patterns.length > 0 && !isOn(values, 'forceDeviceDetection')) {
    const hasNone = nodes.some(({ network }) => !network.links.some(({ name }) => isNamed(name, patterns)))
    const what = `leaves out the interface with the node's address on ${leftOut}`
    add(
      hasNone ? 'blocks' : 'warns',
      'devices',
      what,
      'remove devices: Cilium detects the interfaces by itself. Or add these interfaces',
    )
  }

  const smaller = those((node) => (deviceOf(node)?.mtu ?? Number.NaN) < Number(values.MTU) && `${deviceOf(node)?.mtu}`)
  if (smaller)
    add(
      'blocks',
      'MTU',
      `is larger than that of the network on ${smaller}`,
      'remove MTU: Cilium detects the MTU by itself',
    )

  const slow = those((node) => withoutXdp.exec(node.kernel?.drivers[deviceOf(node)?.name ?? ''] ?? '')?.[0])
  if (valueAt(values, 'loadBalancer.acceleration') === 'native' && slow) {
    const what = `needs a driver with XDP, and Cilium does not list the driver of ${slow}`
    add('warns', 'loadBalancer.acceleration', what, 'write loadBalancer.acceleration: best-effort')
  }

  const small = those(({ kernel }) => {
    const bits = [36, 39, 42].find((count) => kernel?.config?.options[`ARM64_VA_BITS_${count}`])
    return bits !== undefined && `${bits} bits`
  })
  const forEnvoy = small && envoyAskedBy(values)
  if (forEnvoy) {
    const what = `starts Envoy, which crashes because the kernel has too few virtual address bits on ${small} (cilium/proxy#1027)`
    const without = "write envoy.enabled: false, and do without HTTP policies, Cilium's ingress and gateways"
    const mayRunElsewhere = ['envoy.nodeSelector', 'envoy.affinity'].some((path) => valueAt(values, path) !== undefined)
    add(
      mayRunElsewhere ? 'warns' : 'blocks',
      forEnvoy,
      what,
      `${without}. Or boot a kernel with 48 address bits, such as Ubuntu's`,
    )
  }

  if (small && !forEnvoy && checksOwnEnvoy(values) && !isOn(values, noEnvoyCheck)) {
    const what = `is off, so the agent starts Envoy every two minutes, which crashes on ${small}. The core files can fill /run`
    add('warns', noEnvoyCheck, what, `write ${noEnvoyCheck}: true`)
  }

  const markingNodes = nodes.flatMap(({ name, kernel }) => (kernel?.sysctls[validMark] === '1' ? name : []))
  const marking = firstFew(markingNodes)
  const unmark = `on those nodes, set ${validMark} to 0 after each start of the VPN client, and test the VPN`
  const proxied = marking && envoyAskedBy(values)
  const cut = String(values.l7Proxy) === 'false' ? [] : proxiedPolicies(facts, markingNodes)
  if (cut.length > 0)
    problems.push({
      level: 'blocks',
      path: proxied || 'l7Proxy',
      what: `is on, and Cilium's proxies get no packets while ${validMark} is 1, as on ${marking} (cilium#47591). Pods there lose what these policies allow on layer 7 or by DNS name: ${firstFew(cut)}`,
      instead: unmark,
      names: proxyLostNames(cut),
      losses: proxyLosses(facts, markingNodes),
    })
  if (proxied) {
    const what = `starts Envoy, which gets no packets while ${validMark} is 1, as on ${marking}. Tailscale and NetBird set it (cilium#47591)`
    const instead = `${unmark}. Or do without HTTP policies, Cilium's ingress and gateways`
    add('warns', proxied, what, instead)
  }

  // pkg/option/config.go
  if (isOn(values, 'ipv6.enabled') && valueAt(values, 'ipam.mode') === 'kubernetes' && !ipv6PodRange(facts))
    add(
      'blocks',
      'ipv6.enabled',
      'makes the agent wait for an IPv6 pod range, which K3s gives no node',
      'remove ipv6.enabled',
    )

  for (const range of values.routingMode === 'native' ? ciliumPodRanges(facts, inventory.cilium.move) : []) {
    const path = `${range.includes(':') ? 'ipv6' : 'ipv4'}NativeRoutingCIDR`
    const native = values[path]
    if (typeof native !== 'string' || native === '' || isInCidr(range, native)) continue
    const what = `does not contain the pods' range ${range}. Packets between pods would be masqueraded, and policies would drop them`
    add('blocks', path, what, `write ${path}: ${range}`)
  }
  const pool = facts.kube.cilium.config?.['cluster-pool-ipv4-cidr']?.split(' ') ?? []
  const podRanges = [k3sPodRange(facts), ...pool, ...ciliumPodRanges(facts, inventory.cilium.move)]
  const unrouted =
    values.routingMode === 'native' && !isOn(values, 'autoDirectNodeRoutes')
      ? firstFew(nodes.flatMap((node) => (routesToAllPods(facts, node, podRanges) ? [] : node.name)))
      : ''
  if (unrouted) {
    // bgpControlPlane.enabled alone opens no session, and migrate can't see what a router learns.
    const what = `is native, and Cilium writes no routes between the nodes. No other route leads from ${unrouted} to the pods of all other nodes, so pods on different nodes lose each other, unless your router has a route to each node's pods, as by BGP`
    const instead = nodes.every((node) => nodesBehindGateway(facts, node).length === 0)
      ? 'write autoDirectNodeRoutes: true'
      : 'write routingMode: tunnel, because the nodes are not in one network'
    problems.push({ level: 'blocks', path: 'routingMode', what, instead, names: ['pods-unrouted'] })
  }

  // K3s tells containerd of its own folders only while flannel runs.
  for (const path of ['cni.confPath', 'cni.binPath']) {
    if (!/\/rancher\/k3s\//.test(String(valueAt(values, path)))) continue
    add('blocks', path, 'is a folder of K3s, where containerd does not look without flannel', `remove ${path}`)
  }
  return [...problems, ...proxyRemoved(facts, values), ...placementProblems(facts, values)]
}

/** "L7 policy is not supported since L7 proxy is not enabled": Cilium's pkg/policy/api/rule_validation.go. */
export function proxyRemoved(facts: Facts, values: Values): Problem[] {
  if (String(values.l7Proxy) !== 'false') return []
  const [path, instead, nodes] = ['l7Proxy', 'remove l7Proxy', facts.kube.nodes.map(({ name }) => name)]
  const ofGateways = gatewaysCut(facts, values, nodes, { path, what: 'is off, and no node has an Envoy', instead })
  const refused = proxiedPolicies(facts, nodes)
  if (refused.length === 0) return ofGateways
  const what = `is off, so Cilium rejects these policies with rules on layer 7 or for DNS. Pods lose what they allow, and what they forbid may open: ${firstFew(refused)}`
  return [{ level: 'blocks', path, what, instead, names: proxyLostNames(refused) }, ...ofGateways]
}

/**
 * The routes of flannel's and Cilium's interfaces end with them, and those of autoDirectNodeRoutes have `proto kernel`. A route
 * for more than the pods, such as a VPN's 10.0.0.0/8, says as little as the default route, unless its gateway is the pods' node.
 */
function routesToAllPods({ kube }: Facts, { name, network }: NodeFacts, podRanges: readonly string[]): boolean {
  const routed = network.routes
    .filter((route) => !/ dev (cilium_|flannel|cni0)| proto kernel| table /.test(route))
    .map((route) => ({ to: route.split(' ', 1)[0] ?? '', via: / via (\S+)/.exec(route)?.[1] ?? '' }))
  return kube.nodes
    .filter((other) => other.name !== name)
    .every((other) => {
      const ofCilium = kube.cilium.nodes.find((one) => one.name === other.name)?.podCidrs
      const ranges = ofCilium ?? [other.podCidr, other.podCidr6 ?? []].flat()
      const meant = routed.filter(
        ({ to, via }) =>
          [...ranges, ...podRanges].some((range) => isInCidr(to, range ?? '')) ||
          [other.internalIp, other.internalIp6].includes(via),
      )
      return ranges.every((range) => meant.some(({ to }) => isInCidr(range, to)))
    })
}

/** Without Envoy's own pods, the agent starts one when something needs it. */
const envoyAskedBy = (values: Values): string | undefined =>
  ['envoy.enabled', 'ingressController.enabled', 'gatewayAPI.enabled', 'envoyConfig.enabled'].find(
    (path) => isOn(values, path) && String(values.l7Proxy) !== 'false',
  )
