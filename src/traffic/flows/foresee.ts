/** What Cilium would do with each recorded flow, with the values of every stage. Pure. */

import { hasExtendedProtocols } from '../../cluster/cilium/release-table.ts'
import { isMigrated } from '../../cluster/cilium/standing.ts'
import { isOfServiceLb } from '../../cluster/pods/turns.ts'
import { flowNameOf } from '../../cluster/pods/workload.ts'
import { withPlannedCorrections } from '../../cluster/policies/earlier-releases/correction.ts'
import { podsByWorkload } from '../../cluster/policies/waiting.ts'
import { servesServices } from '../../cluster/values/datapath.ts'
import { isOn, type Values } from '../../cluster/values/paths.ts'
import { valueAt } from '../../cluster/values/value-checks.ts'
import { isInCidr } from '../../model/facts/cidr.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { PlanningContext } from '../../model/steps/declare.ts'
import { firstFew } from '../../model/steps/finding.ts'
import { type Cause, lossFinder, type Pods, recordAgain } from './by-policies.ts'
import type { FlowEnd, Flows, RecordedFlow } from './facts.ts'

/** What Cilium runs with after one stage. */
export interface StageValues {
  stage: string
  version: string
  values: Values
}

export interface Loss extends Cause {
  flow: RecordedFlow
  /** The first stage whose values drop it. */
  stage: string
  /** Why it may be no loss. Absent: it is one. */
  doubt?: string
}

/** The move's values come from the inventory, those of later stages from the values file. */
const write = (value: string, { stage }: StageValues): string =>
  `write ${value} ${stage === 'move' ? 'under cilium.values in the inventory' : 'in your values file'}`

const checksSources = ({ values }: StageValues) =>
  String(valueAt(values, 'daemon.enableSourceIPVerification')) !== 'false'
const foreignSource = (router: string, set: StageValues): Cause => ({
  why: `${router} routes the flow without NAT, and Cilium drops a pod's packets that have another source address`,
  fix: `let that pod masquerade, or give it hostNetwork. Or ${write('daemon.enableSourceIPVerification: false', set)}, and use routes that do not name cni0. That value lets every pod forge its source address`,
})

function byProtocol({ protocol }: RecordedFlow, set: StageValues): Cause | null {
  if (['tcp', 'udp', 'icmp'].includes(protocol)) return null
  if (protocol === 'sctp')
    return isOn(set.values, 'sctp.enabled')
      ? null
      : { why: 'Cilium drops SCTP by default', fix: write('sctp.enabled: true', set) }
  const why = 'Cilium drops all protocols but TCP, UDP and ICMP by default'
  const otherwise = `tunnel that protocol in UDP, or give the pods hostNetwork. ${recordAgain}`
  if (!hasExtendedProtocols(set.version)) return { why, fix: otherwise }
  if (isOn(set.values, 'extraConfig.enable-extended-ip-protocols')) return null
  return { why, fix: `${write('extraConfig.enable-extended-ip-protocols: "true"', set)}. Or ${otherwise}` }
}

export const noGroups = 'Cilium forwards no multicast or broadcast between pods'

/** What Cilium does not carry as flannel did, whatever the policies say. */
function byDatapath(flow: RecordedFlow, set: StageValues): Cause | null {
  const { client, server, via } = flow
  if (server.kind === 'group')
    return {
      why: noGroups,
      fix: `give these pods hostNetwork, or let them find each other by a Service. ${recordAgain}`,
    }
  const [router] = routersOf(flow)
  if (router !== undefined && checksSources(set)) return foreignSource(router, set)
  const isShutOut = servesServices(set.values) && !isOn(set.values, 'bpf.lbExternalClusterIP')
  if (client.kind === 'network' && via === 'cluster-ip' && isShutOut)
    return {
      why: 'without kube-proxy, Cilium serves no ClusterIP to clients outside the cluster',
      fix: write('bpf.lbExternalClusterIP: true', set),
    }
  return byProtocol(flow, set)
}

/** @param end the stage that opens the port comes after kube-proxy has left it */
function byHealthPort({ server, protocol, port }: RecordedFlow, set: StageValues, end: Values): Cause | null {
  const isCalled = server.kind === 'node' && protocol === 'tcp' && port === 10_256
  if (!isCalled || !servesServices(set.values) || end.kubeProxyReplacementHealthzBindAddr) return null
  return {
    why: "that is kube-proxy's health port",
    fix: 'write kubeProxyReplacementHealthzBindAddr: 0.0.0.0:10256 in your values file, and run the runbook your-cilium',
  }
}

/** Nodes route the new range to their pods, whoever has had these addresses before. */
function byPodRange({ client, server }: RecordedFlow, { facts, inventory }: PlanningContext): Cause | null {
  const { move } = inventory.cilium
  if (move.kind !== 'restart' || isMigrated(facts)) return null
  const taken = [client, server].find(
    ({ kind, name }) => kind === 'network' && (isInCidr(name, move.podCidr) || isInCidr(move.podCidr, name)),
  )
  if (taken === undefined) return null
  return {
    why: `Cilium's pod range ${move.podCidr} overlaps ${taken.name}`,
    fix: 'set another cilium.podCidr in the inventory',
  }
}

/** Pods of one node can route through each other over the bridge, and the node has no route that shows it. */
export function suspectFinder(kube: Facts['kube'], pods: Pods) {
  const routers = kube.pods.filter((pod) => pod.managesNetwork === 'may-route' && !isOfServiceLb(pod))
  return ({ client, server, via }: RecordedFlow): string[] => {
    if (client.kind !== 'network' || via !== 'direct') return []
    const nodes = (pods.get(server.name) ?? []).map(({ node }) => node)
    return [...new Set(routers.filter(({ node }) => nodes.includes(node)).map(flowNameOf))]
  }
}

/** The workloads behind which the networks at its ends lie. */
export const routersOf = ({ client, server }: RecordedFlow): string[] =>
  [client, server].flatMap((end) => (end.kind === 'network' && end.behind) || [])

export const ownersOf = ({ client, server }: RecordedFlow): string[] =>
  [client, server].flatMap((end: FlowEnd) =>
    end.kind === 'workload' ? end.name : (end.kind === 'network' && end.behind) || [],
  )

/** TCP that nobody answered did not work, and neither did a group without a listener. Other protocols may go one way only, as syslog, VRRP and ESP do. */
export const mayHaveWorked = ({ answered, protocol, server }: RecordedFlow): boolean =>
  answered || !(['tcp', 'icmp'].includes(protocol) || (server.kind === 'group' && protocol === 'udp'))

/** @param stages in the order of the run */
export function lossesOf(context: PlanningContext, stages: readonly StageValues[], recorded: Flows): Loss[] {
  const settings = context.inventory.cilium
  const facts = withPlannedCorrections(context.facts, context)
  const pods = podsByWorkload(facts.kube, recorded, recorded.controllers)
  const idle = new Set(pods.keys()).difference(podsByWorkload(facts.kube, recorded))
  const end = stages.at(-1)?.values ?? {}
  const sets = stages.map((set) => {
    const isTrial = set.stage === 'move' && settings.move.kind === 'in-place' && !isMigrated(facts)
    return { set, ...lossFinder(facts, settings, { ...set, isTrial }, pods) }
  })
  const suspectsOf = suspectFinder(facts.kube, pods)

  function throughRouter(flow: RecordedFlow, set: StageValues): (Cause & Pick<Loss, 'doubt'>) | null {
    const near = checksSources(set) ? suspectsOf(flow) : []
    const doubt = 'your network may route that address to the node instead'
    return near.length === 0 ? null : { ...foreignSource(`perhaps ${firstFew(near)}`, set), doubt }
  }

  function doubtOf(flow: RecordedFlow): Pick<Loss, 'doubt'> {
    const gone = ownersOf(flow).find((workload) => !pods.has(workload))
    return gone === undefined ? {} : { doubt: `${gone} has no pod on the pod network now` }
  }

  /** The plan may have the controllers of an older baseline, and must say how to renew them. */
  function withIdle(flow: RecordedFlow, { fix }: Cause): string {
    const one = ownersOf(flow).find((workload) => idle.has(workload))
    return one === undefined
      ? fix
      : `${fix}. ${one} has no pod now, and counts while its controller exists. If you delete or edit that, ${context.facts.formerFlows ? 'plan' : 'run migrate baseline'} again`
  }

  // Several remedies say so. Cilium does not see what such pods send and get.
  const onHost = new Set(facts.kube.pods.filter(({ hostNetwork }) => hostNetwork).map(flowNameOf))
  const hasLeft = (flow: RecordedFlow) => {
    const owners = ownersOf(flow)
    return owners.length > 0 && owners.every((workload) => onHost.has(workload) && !pods.has(workload))
  }

  const ofRecording = recorded.flows
    .filter((flow) => mayHaveWorked(flow) && !hasLeft(flow))
    .flatMap((flow) => {
      for (const { set, ofRecorded } of sets) {
        const cause =
          byPodRange(flow, context) ??
          byDatapath(flow, set) ??
          byHealthPort(flow, set, end) ??
          ofRecorded(flow) ??
          throughRouter(flow, set)
        if (cause !== null) return [{ flow, stage: set.stage, ...doubtOf(flow), ...cause, fix: withIdle(flow, cause) }]
      }
      return []
    })
  const cut = sets.slice(0, 1).flatMap(({ set, ofOpen }) =>
    (recorded.open ?? []).flatMap((flow) => {
      const cause = ofOpen(flow)
      return cause === null ? [] : { flow, stage: set.stage, ...cause }
    }),
  )
  return [...ofRecording, ...cut]
}
