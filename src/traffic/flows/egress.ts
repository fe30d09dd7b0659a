/** The recorded flows to machines outside the cluster, as paths that a probe can try. Pure. */

import type { KubePod } from '../../access/kube/facts.ts'
import { flowNameOf } from '../../cluster/pods/workload.ts'
import { podsByWorkload } from '../../cluster/policies/waiting.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { standInFor } from '../judge/successors.ts'
import { type EgressPath, egressFrom, mayKnock, reachOf } from '../probes/egress.ts'
import { pickVaried } from '../probes/pick.ts'
import { sourcesOf } from '../probes/representatives.ts'
import { isExcludedStop } from '../probes/spared.ts'
import type { Flows, RecordedFlow, SeenFlow } from './facts.ts'
import { flowName } from './names.ts'

/** A pod's owner can call thousands of machines, and those of the internet are somebody else's. */
const most = { private: 32, public: 8 }

/** With the node that saw it, the client is a pod of that node. */
type Called = RecordedFlow & Partial<Pick<SeenFlow, 'node'>>

/** @param recorded tells the labels of a CronJob that has no pod now */
export function egressOfFlows(facts: Facts, flows: readonly Called[], recorded: Flows | undefined): EgressPath[] {
  const sources = sourcesOf(facts)
  const [own, planned] = [Map.groupBy(sources, flowNameOf), recorded && podsByWorkload(facts.kube, recorded)]

  function clientOf({ client, node }: Called): KubePod | undefined {
    const isThere = (pod: KubePod) => (node ?? pod.node) === pod.node && !pod.terminating
    const [model] = own.get(client.name) ?? planned?.get(client.name) ?? []
    return own.get(client.name)?.find(isThere) ?? (model && standInFor(facts.kube, model, sources.filter(isThere)))
  }

  const candidates = flows.flatMap((flow) => {
    const { client, host = '', port, protocol } = flow
    const reach = reachOf(host)
    // UDP can't be tried without harm. A knock at the same port shows whether the way to the machine is open.
    const isTried = protocol === 'tcp' ? reach !== 'special' : protocol === 'udp' && reach === 'private'
    const isExcluded = isExcludedStop(facts, { namespace: client.name.split('/')[0] ?? '', port: port ?? 0 })
    if (client.kind !== 'workload' || port === null || !isTried || isExcluded) return []
    return { ...flow, host, port, reach, id: flowName(flow), traits: [client.name, host, `${port}`] }
  })
  const withClients = [...new Map(candidates.map((one) => [one.id, one])).values()].filter(
    ({ client }) => own.has(client.name) || planned?.has(client.name),
  )
  return Object.entries(most).flatMap(([reach, count]) =>
    pickVaried(
      withClients.filter((one) => one.reach === reach),
      count,
    ).flatMap((flow) => {
      const pod = clientOf(flow)
      const path = pod && { ...egressFrom(pod, flow.host, flow.port), flow: flow.id }
      return path && (flow.protocol === 'tcp' || mayKnock(facts, pod, path)) ? path : []
    }),
  )
}
