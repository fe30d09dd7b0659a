/** Whether running pods can be handed over. Pure. */
import { isDeepStrictEqual } from 'node:util'
import semver from 'semver'
import { rehearseFirst } from '../../cluster/cilium/releases.ts'
import { type Proof, setUpOf, testedBuilds } from '../../cluster/cilium/tested.ts'
import { backendOf, unusualNetwork } from '../../cluster/flannel/network.ts'
import { flowNameOf } from '../../cluster/pods/workload.ts'
import { encryptionOverrides, likeFlannel } from '../../cluster/values/like-flannel.ts'
import { isOn } from '../../cluster/values/paths.ts'
import type { Finding } from '../../engine/model.ts'
import type { Inventory } from '../../inventory/schema.ts'
import { isInCidr } from '../../model/facts/cidr.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { about, firstFew, namesOf } from '../../model/steps/finding.ts'
import { layoutsOf } from './layout.ts'
import { needsBeyondLimit, networkedPods } from './network-needs.ts'
import { unlikeFlannel } from './way-back-tried.ts'

/** The moves that restart pods take only VXLAN with IPv4. */
const orRestart = (facts: Facts): string =>
  unusualNetwork(facts).length === 0
    ? '. Or choose a move that restarts the pods: set cilium.podCidr to a free range, such as 10.52.0.0/16'
    : ''

/** Never a refusal: the step `release-tried` tries on the cluster what a list of releases could only claim. */
export function releaseProved(
  { cilium: { version, values } }: Inventory,
  facts: Facts,
  known?: { proofs: readonly Proof[] },
): Finding {
  const here = about('handover-release', 'the move without pod restarts is tested with this release of Cilium')
  const tested = testedBuilds('move', version, facts, known)
  if (tested === undefined)
    return here.untried(
      `the move is not tested with ${setUpOf(version, facts)}. Before the switch to Cilium, the run tests the features that it needs of this release, and stops if one fails`,
      rehearseFirst,
    )
  if (isOn(values, 'envoy.enabled'))
    return here.untried(
      'the move is not tested with Envoy, which cilium.values switches on',
      'write envoy.enabled in cilium.valuesFile instead: then the run enables Envoy after the move, in a separate stage',
    )
  return here.fine(`the test had ${tested}. migrate counts it for all releases of that minor version of Cilium`)
}

/** A packet in clear text breaks no connection, so the trial would not show it, and no rollback takes it back. */
export function wireguardTested(facts: Facts): Finding[] {
  if (backendOf(facts) !== 'wireguard-native') return []
  return [
    about('wireguard-tested', 'the move is tested to keep traffic encrypted').harms(
      ['wireguard-untested'],
      "flannel encrypts the pods' traffic with WireGuard. The move is designed to keep it encrypted, but has not passed the test of that, so packets may cross the network in clear text",
      'stay on flannel, unless you trust the network between the nodes: docs/networks.md#wireguard',
    ),
  ]
}

/** Values that `trialValues` sets, and values that change how Cilium attaches to a pod. */
const ownValues = ['enableIdentityMark', 'apiRateLimit', 'endpointRoutes', 'bandwidthManager', 'encryption']

export function settingsFit({ cilium }: Inventory, facts: Facts): Finding {
  const here = about('handover-settings', "Cilium's settings allow a move without pod restarts")
  const bpf = Object(cilium.values.bpf)
  const isAsTheMove = (key: string) => isDeepStrictEqual(cilium.values[key], likeFlannel(facts, cilium.tunnelPort)[key])
  const unfit = [
    ...(cilium.kubeProxyReplacement ? ['cilium.kubeProxyReplacement'] : []),
    ...(cilium.auditPolicies ? ['cilium.auditPolicies'] : []),
    ...ownValues.filter((key) => key in cilium.values && !isAsTheMove(key)).map((key) => `cilium.values.${key}`),
    ...['enableTCX', 'datapathMode', 'masquerade'].filter((key) => key in bpf).map((key) => `cilium.values.bpf.${key}`),
    ...(backendOf(facts) === 'wireguard-native' ? encryptionOverrides(cilium.values) : []).map(
      (key) => `cilium.values.${key}`,
    ),
  ]
  return unfit.length === 0
    ? here.fine('kube-proxy stays, and policies are enforced from the start')
    : here.blocks(
        `flannel can't stay ready for a quick rollback if Cilium starts with ${firstFew(unfit)}`,
        `remove that setting from the inventory. Write it into the file that cilium.valuesFile names, which the run applies after the move${orRestart(facts)}`,
      )
}

export function nodesFit(facts: Facts, inventory: Inventory): Finding[] {
  const layoutOf = layoutsOf(facts, inventory)
  return Object.values(facts.nodes).map((node) => {
    const here = about('handover-node', 'the node can move its running pods to Cilium').on(node.name)
    if (node.handover)
      return here.blocks(
        "another run has begun to move this node's pods",
        "continue that move with migrate resume, or undo it with migrate rollback. Resume and rollback both work without that run's folder",
      )
    const layout = layoutOf(node.name)
    if (layout === null)
      return here.blocks(
        'Kubernetes has given this node no IPv4 pod range',
        `look at spec.podCIDR: kubectl get node ${node.name} -o yaml`,
      )
    const unlike = unlikeFlannel(node, layout)
    if (unlike !== null)
      return here.blocks(
        unlike,
        `remove the setting or the program that makes these routes, and restart K3s${orRestart(facts)}`,
      )
    // A node that joins again gets another range. Its first pods may start before flannel has noted that.
    const strays = (node.sandboxes ?? []).filter(
      ({ ready, netns, ip }) => ready && netns && ip && !isInCidr(ip, layout.own),
    )
    return strays.length === 0
      ? here.fine(`the node keeps its pod range ${layout.own}`)
      : here.blocks(
          `these pods have addresses outside their node's range ${layout.own}, which Cilium does not accept: ${firstFew(strays.map(({ namespace, name, ip }) => `${namespace}/${name} (${ip})`))}`,
          'delete these pods, so that they start with a new address: kubectl delete pod -n NAMESPACE NAME',
        )
  })
}

/** What a pod has beyond flannel's plain veth. */
function unusualOf({ nodes }: Facts, pod: Facts['kube']['pods'][number]): string | undefined {
  const changed = nodes[pod.node ?? '']?.interfaces?.changed
  const isMachine = pod.labels['kubevirt.io'] === 'virt-launcher'
  // Without a look at it, a machine's binding is not known. With masquerade, eth0 stays.
  if (isMachine && (changed?.includes(pod.uid) ?? true)) return 'a KubeVirt virtual machine: stop it with virtctl stop'
  return changed?.includes(pod.uid) ? 'the pod has replaced its eth0' : needsBeyondLimit(pod)
}

export function podsAdoptable(facts: Facts): Finding {
  const here = about('handover-pods', 'every pod can move to Cilium while it runs')
  const running = networkedPods(facts)
  const unusual = running.flatMap((pod) => {
    const what = unusualOf(facts, pod)
    return what === undefined ? [] : [`${pod.namespace}/${pod.name} (${what})`]
  })
  return unusual.length === 0
    ? here.fine(`${running.length} pods`)
    : here.blocks(
        `these pods can't move while they run, because their network is more than flannel's plain interface: ${firstFew(unusual)}`,
        `scale their workloads to 0 until the move has finished${orRestart(facts)}`,
      )
}

/** The nodes' program gives each eth0 Cilium's MTU, and flannel's in a rollback. It remembers no other. */
export function ownMtusKept(facts: Facts): Finding[] {
  const pods = networkedPods(facts).filter(({ node, uid }) =>
    facts.nodes[node ?? '']?.interfaces?.lowerMtu?.includes(uid),
  )
  if (pods.length === 0) return []
  return [
    about('handover-mtu', 'no pod loses an MTU that it has set itself').harms(
      namesOf('mtu-overwritten', pods.map(flowNameOf)),
      `these pods have lowered the MTU of their eth0. The move overwrites it, and a rollback does not restore it, so their large packets may be lost: ${firstFew(pods.map(({ namespace, name }) => `${namespace}/${name}`))}`,
      'scale their workloads to 0 until the move has finished. If they must keep running, accept their names, and recreate the pods after the move or its rollback, so that they set their MTU again',
    ),
  ]
}

/** flannel gives a node's pods one address after the other, and Cilium takes only the first 65,535 of a range. */
export function addressesInReach(facts: Facts): Finding[] {
  const here = about('handover-ipv6', "Cilium accepts every pod's IPv6 address")
  const far = networkedPods(facts).filter(({ ip6, node }) => {
    const range = facts.kube.nodes.find(({ name }) => name === node)?.podCidr6
    if (ip6 === undefined || range === undefined) return false
    return !isInCidr(ip6, range.replace(/\d+$/, '112'))
  })
  if (far.length === 0) return []
  return [
    here.blocks(
      `these pods have IPv6 addresses beyond the first 65,535 of their node's range, which Cilium does not accept: ${firstFew(far.map(({ namespace, name }) => `${namespace}/${name}`))}`,
      'on these nodes, make flannel start at the first address again: rm /var/lib/cni/networks/cbr0/last_reserved_ip.*. Then recreate these pods',
    ),
  ]
}

export function newPodsHeld({ kube }: Facts): Finding[] {
  const hasPolicies = kube.policies.length + (kube.cilium.policies?.length ?? 0) > 0
  // Facts of an earlier release do not name the runtime.
  if (!hasPolicies || kube.nodes.some(({ runtime }) => runtime === undefined)) return []
  const here = about('new-pods-held', 'no policy refuses a new pod while the run removes flannel')
  // An agent with its final values leaves our plugin out. Only containerd 2.1 and later adds it again.
  const old = kube.nodes.filter(({ runtime }) => semver.lt(semver.coerce(runtime) ?? '0.0.0', '2.1.0'))
  if (old.length === 0 || kube.nodes.length < 2)
    return [here.fine('a new pod waits until Cilium knows it on every node whose policies affect it')]
  return [
    here.warns(
      `containerd on ${firstFew(old.map(({ name }) => name))} is older than 2.1. During the step cilium-alone, a pod that starts there may be refused by policies on other nodes for half a minute`,
      'update K3s first, or deploy nothing during that step',
    ),
  ]
}
