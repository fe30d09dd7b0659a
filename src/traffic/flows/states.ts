/** What the nodes' tables show of each recorded flow on Cilium. ../judge/flows.ts makes paths of them. Pure. */

import type { KubePod } from '../../access/kube/facts.ts'
import { flowNameOf } from '../../cluster/pods/workload.ts'
import { closedSince } from '../../cluster/policies/changed-since.ts'
import { kubeRouterEnforces } from '../../cluster/policies/checks.ts'
import { podsByWorkload } from '../../cluster/policies/waiting.ts'
import { isAccepted } from '../../model/facts/accepted.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { PlanningContext } from '../../model/steps/declare.ts'
import { type JudgedFlow, type JudgedFlows, judgedFlowSchema } from '../judge/flows.ts'
import { allowanceFinder } from './allowed.ts'
import { connectionFinder, refusalFinder } from './by-policies.ts'
import { dropWeigher } from './drop-weight.ts'
import type { Flows, RecordedFlow, SeenFlow, Traffic } from './facts.ts'
import { lossesOf, mayHaveWorked, noGroups, ownersOf, type StageValues } from './foresee.ts'
import { flowName } from './names.ts'
import { type Blame, causeFinder, isUnaccepted } from './unanswered.ts'

/** A new pod's first packet may be dropped, and its second answered. Nodes add to their tables every 10 s. */
const settleMs = 25_000
/** The last packets of a pod that ends may be dropped after its last answer. */
const afterAnswerMs = 30_000
/** Drops that go on for so long beside answers are no accident. */
const lastingMs = 60_000
/** A node notes an answer up to a second late, and its clock is read to the second. */
const lateMs = 2_000

/** The rest of a datagram whose first fragment the line has lost. It has no port, so it is of no flow. */
const isLeftOver = ({ reason }: SeenFlow): boolean => reason === 'First logical datagram fragment not found'

const isByPolicy = ({ reason }: SeenFlow): boolean => reason?.startsWith('Policy denied') === true

const allowIt =
  "the recording lacks this flow, so the plan could not name it. Allow it in a NetworkPolicy, by the pods' labels and ports. To see where Cilium reads your policies differently: migrate policies"

/** Cilium's monitor names only these protocols. */
const keyOf = (flow: RecordedFlow): string =>
  flowName(['tcp', 'udp', 'icmp', 'sctp'].includes(flow.protocol) ? flow : { ...flow, protocol: 'other', port: null })

/** Cilium sees a client that was masqueraded as a node. */
const keysOf = (flow: RecordedFlow): string[] => [
  keyOf(flow),
  ...(flow.masqueraded ? [keyOf({ ...flow, client: { kind: 'node', name: 'nodes', address: '' } })] : []),
]

const latest = <T extends RecordedFlow>(flows: readonly T[]): T | undefined =>
  flows.toSorted((a, b) => a.lastMs - b.lastMs).at(-1)

type Seen = Pick<JudgedFlow, 'state' | 'answeredMs' | 'droppedMs' | 'reason' | 'intended' | 'isLasting'> & {
  remedy?: string
}

function seenOf(seen: Traffic['flows'], nowMs: number): Seen {
  const answeredMs = latest(seen.filter(({ answered }) => answered))?.lastMs ?? null
  const drops = seen.filter(({ answered }) => !answered)
  const drop = latest(drops)
  if (drop === undefined)
    return { state: answeredMs === null ? 'not-seen' : 'works', answeredMs, droppedMs: null, reason: null }
  const sinceMs = Math.min(...drops.filter(({ lastMs }) => drop.lastMs - lastMs < lastingMs).map((one) => one.firstMs))
  const [quietMs, unansweredMs] = [nowMs - drop.lastMs, drop.lastMs - (answeredMs ?? 0)]
  const stateOf = (): Seen['state'] => {
    if (unansweredMs > afterAnswerMs) return nowMs - sinceMs < settleMs ? 'just-dropped' : 'dropped'
    if (drop.lastMs - sinceMs >= lastingMs && quietMs < lastingMs) return 'partly-dropped'
    return unansweredMs > 0 && quietMs < settleMs ? 'just-dropped' : 'works'
  }
  return { state: stateOf(), answeredMs, droppedMs: drop.lastMs, reason: drop.reason }
}

const rankOf = ({ state }: Pick<Seen, 'state'>): number => judgedFlowSchema.shape.state.options.indexOf(state)

/**
 * What the connections of a flow that no server accepted say about it.
 * @param others its answers, and those of Cilium's drops that are surely its own: a forged one must hide nothing
 */
function unacceptedOf(
  unaccepted: readonly SeenFlow[],
  others: readonly SeenFlow[],
  blameOf: (flow: SeenFlow) => Blame | null,
  nowMs: number,
): Seen[] {
  const answers = others.filter(({ answered }) => answered)
  const droppedMs = latest(others.filter(({ answered }) => !answered))?.lastMs ?? 0
  const placeOf = ({ node, address }: SeenFlow) => `${node} ${address}`
  // The last one counts: a reset after a silence shows that the way is open again.
  return [...Map.groupBy(unaccepted, placeOf)].flatMap(([place, here]): Seen | [] => {
    const last = latest(here)
    const blame = last && blameOf(last)
    if (!last || !blame) return []
    const { on, reason, remedy } = blame
    // Answers of other nodes say nothing about this one's rule. Nor do those on connections that were open before it.
    const isRepair = (one: SeenFlow) => placeOf(one) === place && one.lastMs - last.lastMs > afterAnswerMs
    // A drop on the server's node is a silence on the client's, and tells more.
    if (on !== 'rule' && last.lastMs - droppedMs < afterAnswerMs) return []
    const seen = seenOf([last, ...(on === 'rule' ? answers.filter(isRepair) : answers)], nowMs)
    if (seen.state === 'works' || (on === 'unknown' && seen.state !== 'dropped')) return []
    const answeredMs = latest(answers)?.lastMs ?? null
    return { ...seen, answeredMs, reason, remedy, ...(on === 'unknown' && { state: 'unanswered' }) }
  })
}

/**
 * Leaves out the strangers whom a node has masqueraded, such as our probes of a NodePort. They have the address of the kubelet's
 * probes, but only the node's own packets have the mark that passes every policy: `resolve_srcid_ipv4` in Cilium's bpf_host.c.
 * While the node gets answers from a workload, that mark works.
 */
function withoutStrangers(flows: readonly SeenFlow[]): SeenFlow[] {
  const pairOf = ({ node, server }: SeenFlow) => `${node} ${server.name}`
  const answers = Map.groupBy(
    flows.filter(({ client, answered }) => answered && client.name === 'own-node'),
    pairOf,
  )
  const isStranger = (drop: SeenFlow) =>
    drop.client.name === 'own-node' &&
    isByPolicy(drop) &&
    answers.get(pairOf(drop))?.some(({ lastMs }) => drop.lastMs - lastMs <= afterAnswerMs)
  return flows.filter((flow) => !isStranger(flow))
}

/** Whether a flow may be one of our probes. Behind a Service, it has another port than the probe tried. */
function probeFinder({ services, pods }: Facts['kube'], { probed }: Traffic): (flow: RecordedFlow) => boolean {
  const named = Map.groupBy(
    pods.flatMap(({ containerPorts = [] }) => containerPorts),
    ({ name }) => name,
  )
  const behind = (tried: number) =>
    services
      .flatMap(({ ports }) => ports)
      .filter(({ port, nodePort }) => port === tried || nodePort === tried)
      .flatMap(({ targetPort }) =>
        typeof targetPort === 'string' ? (named.get(targetPort) ?? []).map(({ port }) => port) : targetPort,
      )
  const ours = new Set(probed.flatMap(({ client, port }) => [port, ...behind(port)].map((one) => `${client} ${one}`)))
  return ({ client, port }) => ours.has(`${client.kind === 'node' ? '-' : client.name} ${port}`)
}

/**
 * @param context of the run's plan
 * @param stages is asked only for the remedy of a drop
 */
export function judgeFlows(
  context: PlanningContext,
  stages: (context: PlanningContext) => StageValues[],
  before: Flows,
  kube: Facts['kube'],
  traffic: Traffic,
): JudgedFlows {
  const { fromMs, untilMs, changedMs } = traffic
  const pods = podsByWorkload(kube, before)
  const seen = Map.groupBy(
    withoutStrangers(traffic.flows.filter((flow) => !isUnaccepted(flow) && !isLeftOver(flow))),
    keyOf,
  )
  const unaccepted = Map.groupBy(traffic.flows.filter(isUnaccepted), keyOf)
  const isOurs = probeFinder(kube, traffic)
  let remedies: Map<string, string> | undefined

  function judged(flow: RecordedFlow, beforeMs: number | null, now: Seen): JudgedFlow {
    const name = flowName(flow)
    const isStale = now.state === 'works' && Number(now.answeredMs) < (changedMs ?? 0) + lateMs
    if (now.state === 'dropped')
      remedies ??= new Map(lossesOf(context, stages(context), before).map((loss) => [flowName(loss.flow), loss.fix]))
    return {
      name,
      client: flow.client.name,
      server: flow.server.name,
      ...now,
      ...(isStale && { state: 'not-seen' }),
      accepted: isAccepted(name, context.inventory.accept),
      beforeMs,
      remedy: now.remedy ?? (now.state === 'dropped' ? (remedies?.get(name) ?? null) : null),
      unwell: traffic.unwell.filter(({ workload }) => ownersOf(flow).includes(workload)).map(({ text }) => text),
    }
  }

  const wasEnforced = Object.values(context.facts.nodes).some(kubeRouterEnforces)
  const podsBefore = podsByWorkload(context.facts.kube, before)
  const wasForbidden = refusalFinder(context.facts.kube, podsBefore)
  // kube-router leaves a new pod open for a moment. What got through then was never meant to work.
  const hasSlipped = (flow: RecordedFlow) =>
    wasEnforced && flow.client.kind === 'workload' && flow.server.kind === 'workload' && wasForbidden(flow)
  // A workload that is gone loses nothing.
  const worked = before.flows.filter(
    (flow) => flow.answered && ownersOf(flow).every((name) => pods.has(name)) && !hasSlipped(flow),
  )
  const weightOf = dropWeigher(context.facts.kube, podsBefore, wasEnforced)
  const closedBy = closedSince(context.facts, { ...context.facts, kube })
  const connectionsOf = connectionFinder(kube, pods)
  const whyMeant = (drop: SeenFlow) => (isByPolicy(drop) ? closedBy(connectionsOf(drop)) : null)
  const blameOf = causeFinder(context, kube, traffic)
  function blameOfOwn(flow: SeenFlow): Blame | null {
    const blame = blameOf(flow)
    // Our probes also try nodes and hosts that the client never calls. They are judged by themselves.
    const isProven = blame?.on === 'rule' || blame?.on === 'control'
    const mayBeOurs = !isProven && flow.server.kind !== 'workload' && isOurs(flow)
    // The server's node may have missed the drop by a policy that the owner has changed.
    return mayBeOurs || ((blame?.on === 'way' || blame?.on === 'control') && closedBy(connectionsOf(flow)))
      ? null
      : blame
  }
  const isNew = ({ owner, startedMs }: KubePod) =>
    owner?.startsWith('Job/') || untilMs - (startedMs ?? untilMs) < 2 * lastingMs
  const starting = new Set([...Object.keys(before.cronJobs), ...kube.pods.filter(isNew).map(flowNameOf)])
  const isSettled = (flow: RecordedFlow) => !ownersOf(flow).some((name) => starting.has(name))
  const withLasting = (flow: RecordedFlow, now: Seen): Seen =>
    now.state === 'partly-dropped' && untilMs - Number(now.droppedMs) < settleMs && isSettled(flow)
      ? { ...now, isLasting: true }
      : now
  const known = [...Map.groupBy(worked, flowName).values()].flatMap((ways) => {
    const flow = latest(ways)
    if (flow === undefined) return []
    const keys = [...new Set(ways.flatMap(keysOf))]
    const {
      counts = [],
      doubtful = [],
      meant = [],
    } = Object.groupBy(
      keys.flatMap((key) => seen.get(key) ?? []),
      (one) => (one.answered ? 'counts' : whyMeant(one) ? 'meant' : weightOf(one, ways)),
    )
    const ofOthers = doubtful.filter((one) => !isOurs(one))
    const [sure, all] = [seenOf(counts, untilMs), seenOf([...counts, ...ofOthers], untilMs)]
    const isInDoubt = !sure.state.endsWith('dropped') && ['dropped', 'partly-dropped'].includes(all.state)
    const unmeant: Seen = isInDoubt ? { ...all, state: 'partly-dropped' } : withLasting(flow, sure)
    const [closed, intended] = [seenOf([...counts, ...meant], untilMs), meant[0] && whyMeant(meant[0])]
    const isClosed = intended && closed.state.endsWith('dropped') && !unmeant.state.endsWith('dropped')
    const ofCilium = isClosed ? { ...closed, intended } : unmeant
    const ofServers = unacceptedOf(unaccepted.get(keyOf(flow)) ?? [], [...counts, ...meant], blameOfOwn, untilMs)
    const [now = ofCilium] = [ofCilium, ...ofServers].toSorted((a, b) => rankOf(a) - rankOf(b))
    return judged(
      flow,
      flow.lastMs,
      flow.server.kind === 'group' ? { ...now, state: 'dropped', reason: noGroups } : now,
    )
  })

  const settled = new Set(before.flows.filter((flow) => flow.answered || !mayHaveWorked(flow)).flatMap(keysOf))
  const isRefused = refusalFinder(kube, pods)
  const [ofKnown, isAllowed] = [new Set(worked.flatMap(keysOf)), allowanceFinder(kube, pods)]
  const others = [...seen].flatMap(([key, flows]) => {
    const flow = latest(flows)
    if (flow === undefined || ofKnown.has(key) || isOurs(flow)) return []
    // What only Cilium's reading of the policies drops counts as if it had been seen to work.
    const counting = flows.filter((one) => one.answered || (isByPolicy(one) && isAllowed(one) && !whyMeant(one)))
    const cut = withLasting(flow, seenOf(counting, untilMs))
    if (cut.state.endsWith('dropped'))
      return judged(flow, null, {
        ...cut,
        reason: `${cut.reason}, although kube-router would allow it`,
        remedy: allowIt,
      })
    const now = seenOf(flows, untilMs)
    if (settled.has(key) || now.state !== 'dropped' || (wasEnforced && isRefused(flow))) return []
    return judged(flow, null, { ...now, state: 'new-drop' })
  })

  const isDeaf = worked.length > 0 && !traffic.flows.some(({ answered }) => answered) && untilMs - fromMs > settleMs
  return {
    fromMs,
    untilMs,
    ...(changedMs !== undefined && { changedMs }),
    flows: [...known, ...others].toSorted((a, b) => rankOf(a) - rankOf(b) || (a.name < b.name ? -1 : 1)),
    leftOut: [...traffic.leftOut, ...(isDeaf ? ["Cilium's monitor has reported no answer at all"] : [])],
    ...(traffic.crowded.length > 0 && { crowded: traffic.crowded }),
    ...(before.isElsewhere && { lacksRecording: true }),
  }
}
