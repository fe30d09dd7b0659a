import type { KubePod } from '../../access/kube/facts.ts'
import { ciliumLink } from '../../cluster/cilium/kept-range.ts'
import { standingOf } from '../../cluster/cilium/standing.ts'
import { flannelBridge } from '../../cluster/flannel/names.ts'
import { apiAskedMs } from '../../cluster/host/pace.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { clusterCidrs, flannelIsOff, hasOtherCni, isIn } from './cni-traces.ts'
import { diagnosed, notFound, point, type Rule } from './diagnosis.ts'

/** Cilium's endpoint appears in the API a moment after its pod runs. */
const settledMs = 60_000

/** Whether Cilium made the pod's network. */
function isManaged({ kube, nodes }: Facts, pod: KubePod): boolean {
  const ip = pod.ip ?? ''
  const { endpoints, nodes: ciliumNodes } = kube.cilium
  if (endpoints.some(({ namespace, name, ip: own }) => namespace === pod.namespace && name === pod.name && own === ip))
    return true
  const node = nodes[pod.node ?? '']
  if (node?.sandboxes?.some(({ id, uid, ready }) => ready && uid === pod.uid && ciliumLink(node, id))) return true
  // If Cilium has its own range, an address in it is enough.
  const ofNodes = kube.nodes.flatMap(({ podCidr }) => podCidr ?? [])
  const ofCilium = ciliumNodes.flatMap(({ podCidrs }) => podCidrs).filter((cidr) => !ofNodes.includes(cidr))
  return isIn(ip, ofCilium)
}

export const unmanagedPods: Rule = {
  id: 'unmanaged-pods',
  move: 'unknown',
  judge({ facts }) {
    if (!facts.kube.reachable)
      return { diagnosis: null, notMeasured: ['pods on the network of an old CNI: the API did not answer'] }
    // If flannel is on, it serves all pods that Cilium does not.
    if (!flannelIsOff(facts)) return notFound
    if (hasOtherCni(facts) || standingOf(facts).cilium === null)
      return {
        diagnosis: null,
        notMeasured: [
          'pods on the network of an old CNI: flannel is off, and the CNI in use is not one that this check knows',
        ],
      }
    const pods = facts.kube.pods.filter(
      ({ phase, hostNetwork, ip }) => phase === 'Running' && !hostNetwork && ip !== null,
    )
    const nowMs = apiAskedMs(facts)
    const left = pods.filter((pod) => !isManaged(facts, pod) && nowMs - (pod.startedMs ?? 0) > settledMs)
    if (left.length === 0) return notFound
    const inOldRange = left.filter(({ ip }) => isIn(ip ?? '', clusterCidrs(facts)))
    const bridged = Object.values(facts.nodes).filter(({ network }) =>
      network.links.some(({ kind, master }) => kind === 'veth' && master === flannelBridge),
    )
    return diagnosed({
      title: 'pods still use the network of the old CNI',
      what: 'These pods were created before the CNI was changed, and kept their old network. New pods cannot reach them, and no policy protects them. The API still shows them as Running and Ready.',
      where: left.map(({ namespace, name, node }) => `${namespace}/${name} (${node ?? '-'})`),
      figures: [
        { what: `pods on the old network (out of ${pods.length} running pods)`, value: left.length, unit: 'count' },
      ],
      points: [
        point(
          'flannel is off and Cilium is installed',
          true,
          `flannel-backend: none; Cilium on ${facts.kube.cilium.nodes.length} nodes`,
        ),
        point(
          "pods have no Cilium endpoint and no address from Cilium's range",
          true,
          `${left.length} of ${pods.length} running pods`,
        ),
        point(
          "their addresses are in flannel's range",
          inOldRange.length === left.length,
          `${inOldRange.length} of ${left.length}`,
        ),
        point(
          "pods are still connected to flannel's bridge cni0",
          bridged.length > 0,
          bridged.length > 0 ? `on ${bridged.map(({ name }) => name).join(', ')}` : 'none',
        ),
      ],
      disproof: '`kubectl get ciliumendpoints -A` lists every one of these pods',
      advice: [
        {
          text: `Delete these pods. The controllers of the deleted pods create new pods, on the new network.${left.length > 3 ? ' The command deletes the first three.' : ''}`,
          warning: 'each deleted pod is down for a moment, and a pod without a controller does not come back',
          command: left
            .slice(0, 3)
            .map(({ namespace, name }) => `kubectl -n ${namespace} delete pod ${name}`)
            .join(' && '),
        },
      ],
      source: "Cilium's migration guide",
    })
  },
}
