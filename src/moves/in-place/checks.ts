/** Whether running pods can be handed over. Pure. */

import { isDeepStrictEqual } from 'node:util'
import semver from 'semver'
import { asBeforeMove } from '../../cluster/cilium/before-move.ts'
import { rehearseFirst } from '../../cluster/cilium/releases.ts'
import { type Proof, setUpOf, testedBuilds } from '../../cluster/cilium/tested.ts'
import { backendOf, unusualNetwork } from '../../cluster/flannel/network.ts'
import { flowNameOf } from '../../cluster/pods/workload.ts'
import { encryptionOverrides, likeFlannel } from '../../cluster/values/like-flannel.ts'
import { isOn } from '../../cluster/values/paths.ts'
import { isEarlierRelease } from '../../engine/formats.ts'
import type { Finding } from '../../engine/model.ts'
import type { Inventory } from '../../inventory/schema.ts'
import { isInCidr } from '../../model/facts/cidr.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { Rule } from '../../model/rules/rule.ts'
import { about, firstFew, namesOf } from '../../model/steps/finding.ts'
import { layoutsOf } from './layout.ts'
import { needsBeyondLimit, networkedPods } from './network-needs.ts'
import { nodesQuick, quickEnough } from './pace.ts'
import { unlikeFlannel } from './way-back-tried.ts'

/** The moves that restart pods take only VXLAN with IPv4. */
const orRestart = (facts: Facts): string =>
  unusualNetwork(facts).length === 0
    ? '. Or choose a move that restarts the pods: set cilium.podCidr to a free range, such as 10.52.0.0/16'
    : ''

const releaseTested = about('handover-release', 'the move without pod restarts is tested with this release of Cilium')

export function releaseProved(
  { cilium: { version, values } }: Inventory,
  facts: Facts,
  known?: { proofs: readonly Proof[] },
): Finding {
  const tested = testedBuilds('move', version, facts, known)
  if (tested === undefined)
    return releaseTested.untried(
      `the move is not tested with ${setUpOf(version, facts)}. Before the switch to Cilium, the run tests the features that it needs of this release, and stops if one fails`,
      rehearseFirst,
    )
  if (isOn(values, 'envoy.enabled'))
    return releaseTested.untried(
      'the move is not tested with Envoy, which cilium.values switches on',
      'write envoy.enabled in cilium.valuesFile instead: then the run enables Envoy after the move, in a separate stage',
    )
  return releaseTested.fine(
    `the test had ${tested}. migrate counts it for all releases of that minor version of Cilium`,
  )
}

const staysEncrypted = about('wireguard-tested', 'the move is tested to keep traffic encrypted')

export function wireguardTested(facts: Facts): Finding[] {
  if (backendOf(facts) !== 'wireguard-native') return []
  return [
    staysEncrypted.harms(
      ['wireguard-untested'],
      "flannel encrypts the pods' traffic with WireGuard. The move is designed to keep it encrypted, but has not passed the test of that, so packets may cross the network in clear text",
      'stay on flannel, unless you trust the network between the nodes: docs/networks.md#wireguard',
    ),
  ]
}

/** Values that `trialValues` sets, and values that change how Cilium attaches to a pod. */
const ownValues = ['enableIdentityMark', 'apiRateLimit', 'endpointRoutes', 'bandwidthManager', 'encryption']

const settingsAllow = about('handover-settings', "Cilium's settings allow a move without pod restarts")

export function settingsFit({ cilium }: Inventory, facts: Facts): Finding {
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
    ? settingsAllow.fine('kube-proxy stays, and policies are enforced from the start')
    : settingsAllow.blocks(
        `flannel can't stay ready for a quick rollback if Cilium starts with ${firstFew(unfit)}`,
        `remove that setting from the inventory. Write it into the file that cilium.valuesFile names, which the run applies after the move${orRestart(facts)}`,
      )
}

const nodeCanMove = about('handover-node', 'the node can move its running pods to Cilium')

export function nodesFit(facts: Facts, inventory: Inventory): Finding[] {
  const layoutOf = layoutsOf(facts, inventory)
  return Object.values(facts.nodes).map((node) => {
    const here = nodeCanMove.on(node.name)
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

const podsCanMove = about('handover-pods', 'every pod can move to Cilium while it runs')

export function podsAdoptable(facts: Facts): Finding {
  const running = networkedPods(facts)
  const unusual = running.flatMap((pod) => {
    const what = unusualOf(facts, pod)
    return what === undefined ? [] : [`${pod.namespace}/${pod.name} (${what})`]
  })
  return unusual.length === 0
    ? podsCanMove.fine(`${running.length} pods`)
    : podsCanMove.blocks(
        `these pods can't move while they run, because their network is more than flannel's plain interface: ${firstFew(unusual)}`,
        `scale their workloads to 0 until the move has finished${orRestart(facts)}`,
      )
}

const mtuKept = about('handover-mtu', 'no pod loses an MTU that it has set itself')

function ownMtusKept(facts: Facts): Finding[] {
  const pods = networkedPods(facts).filter(({ node, uid }) =>
    facts.nodes[node ?? '']?.interfaces?.lowerMtu?.includes(uid),
  )
  if (pods.length === 0) return []
  return [
    mtuKept.harms(
      namesOf('mtu-overwritten', pods.map(flowNameOf)),
      `these pods have lowered the MTU of their eth0. The move overwrites it, and a rollback does not restore it, so their large packets may be lost: ${firstFew(pods.map(({ namespace, name }) => `${namespace}/${name}`))}`,
      'scale their workloads to 0 until the move has finished. If they must keep running, accept their names, and recreate the pods after the move or its rollback, so that they set their MTU again',
    ),
  ]
}

const ipv6Accepted = about('handover-ipv6', "Cilium accepts every pod's IPv6 address")

/** flannel gives a node's pods one address after the other, and Cilium takes only the first 65,535 of a range. */
export function addressesInReach(facts: Facts): Finding[] {
  const far = networkedPods(facts).filter(({ ip6, node }) => {
    const range = facts.kube.nodes.find(({ name }) => name === node)?.podCidr6
    if (ip6 === undefined || range === undefined) return false
    return !isInCidr(ip6, range.replace(/\d+$/, '112'))
  })
  if (far.length === 0) return []
  return [
    ipv6Accepted.blocks(
      `these pods have IPv6 addresses beyond the first 65,535 of their node's range, which Cilium does not accept: ${firstFew(far.map(({ namespace, name }) => `${namespace}/${name}`))}`,
      'on these nodes, make flannel start at the first address again: rm /var/lib/cni/networks/cbr0/last_reserved_ip.*. Then recreate these pods',
    ),
  ]
}

const newPodsWait = about('new-pods-held', 'no policy refuses a new pod while the run removes flannel')

export function newPodsHeld({ kube }: Facts): Finding[] {
  const hasPolicies = kube.policies.length + (kube.cilium.policies?.length ?? 0) > 0
  // Facts of an earlier release do not name the runtime.
  if (!hasPolicies || kube.nodes.some(({ runtime }) => runtime === undefined)) return []
  // An agent with its final values leaves our plugin out. Only containerd 2.1 and later adds it again.
  const old = kube.nodes.filter(({ runtime }) => semver.lt(semver.coerce(runtime) ?? '0.0.0', '2.1.0'))
  if (old.length === 0 || kube.nodes.length < 2)
    return [newPodsWait.fine('a new pod waits until Cilium knows it on every node whose policies affect it')]
  return [
    newPodsWait.warns(
      `containerd on ${firstFew(old.map(({ name }) => name))} is older than 2.1. During the step cilium-alone, a pod that starts there may be refused by policies on other nodes for half a minute`,
      'update K3s first, or deploy nothing during that step',
    ),
  ]
}

export const moveInPlaceTested: Rule = {
  checks: [releaseTested, staysEncrypted],
  accepts: {
    'wireguard-untested':
      "the move of a cluster with flannel's [WireGuard](../networks.md#wireguard) has not passed the test that traffic stays encrypted",
  },
  about: ['adopts-pods'],
  step: 'handover-fits',
  reads: ['kube', 'unit', 'k3s', 'host'],
  onlyAtStart: true,
  find: (now, { inventory, begun }) => [
    releaseProved(inventory, now),
    // A run that an earlier release began was approved without this name.
    ...(begun && isEarlierRelease(begun.toolVersion) ? [] : wireguardTested(now)),
  ],
  reason:
    'An untested release of Cilium only warns, because the step `release-tried` tries it on your cluster. But a packet in clear text breaks no connection, so no trial shows it.',
  remedy: 'Rehearse the move first. With WireGuard, move only if you trust the network between the nodes.',
  restsOn: { own: 'the record of the tests, docs/status.md' },
  examples: [{ fires: { 's1.k3s.flags.flannel-backend': { value: 'wireguard-native', from: '/c' } }, remedy: 'undo' }],
}

export const settingsKeepWayBack: Rule = {
  checks: [settingsAllow],
  about: ['adopts-pods'],
  step: 'handover-fits',
  reads: ['kube', 'unit', 'k3s', 'network'],
  onlyAtStart: true,
  find: (now, { inventory }) => settingsFit(inventory, now),
  reason:
    'In the trial, flannel stands by. That needs kube-proxy, and a Cilium that attaches to pods in its usual way.',
  remedy: 'Move the setting into the values file, which the run applies after the move.',
  restsOn: { own: 'the steps keeper and switch' },
  examples: [{ fires: { 'inventory.cilium.values.bpf.masquerade': true }, remedy: 'undo' }],
}

export const nodesCanSwitch: Rule = {
  checks: [nodeCanMove, quickEnough, ipv6Accepted, newPodsWait],
  about: ['adopts-pods'],
  step: 'handover-fits',
  reads: ['kube', 'unit', 'host', 'k3s', 'network', 'handover', 'sandboxes'],
  onlyAtStart: true,
  find: (now, { inventory }) => [
    ...nodesFit(now, inventory),
    ...nodesQuick(now),
    ...addressesInReach(now),
    ...newPodsHeld(now),
  ],
  reason:
    "The keeper must understand flannel's routes on each node, and restore them within seconds. Cilium takes over only addresses of the node's own pod range.",
  remedy: 'Recreate the pods that are named, take load off the node, or choose a move that restarts pods.',
  restsOn: { own: 'the steps keeper, adopt and switch' },
  examples: [{ fires: { 'a1.host.startMs': 2_000 }, remedy: { 'a1.host.startMs': 20 } }],
}

export const podsCanBeAdopted: Rule = {
  checks: [podsCanMove, mtuKept],
  accepts: {
    'mtu-overwritten:NAMESPACE/WORKLOAD':
      'the move overwrites the lower MTU of those pods, and a rollback does not restore it',
  },
  about: ['adopts-pods'],
  step: 'handover-fits',
  ...asBeforeMove(['kube', 'interfaces', 'unit', 'k3s'], (now) => [podsAdoptable(now), ...ownMtusKept(now)]),
  reason:
    "Cilium takes over the plain interface that flannel has made, and sets its MTU. It can't take over a pod with a second interface, a sandboxed runtime, or an `eth0` of its own making. KubeVirt's bridge binding makes such an `eth0`. The rule does not see a pod that lowers its MTU after the move has begun.",
  remedy: 'Scale these workloads to 0 until the move has finished.',
  restsOn: { own: 'the step adopt' },
  examples: [
    {
      fires: { 'kube.pods.8.labels': { 'kubevirt.io': 'virt-launcher' } },
      remedy: { 'kube.pods.8.phase': 'Succeeded' },
    },
  ],
}
