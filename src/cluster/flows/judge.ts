/** Compares the flows on Cilium with those before. Pure. */

import { z } from 'zod'
import { isAccepted } from '../facts/accepted.ts'
import type { Facts } from '../facts/facts.ts'
import { closedSince } from '../policies/changed-since.ts'
import { kubeRouterEnforces } from '../policies/checks.ts'
import type { PlanningContext } from '../steps/declare.ts'
import { connectionFinder, refusalFinder } from './by-policies.ts'
import { dropWeigher } from './drop-weight.ts'
import type { Flows, RecordedFlow, SeenFlow, Traffic } from './facts.ts'
import { lossesOf, mayHaveWorked, noGroups, podsByWorkload } from './foresee.ts'
import { flowName } from './names.ts'

const judgedFlowSchema = z.object({
  name: z.string(),
  client: z.string(),
  server: z.string(),
  /**
   * `just-dropped`: too recently to tell it from a pod that starts. `partly-dropped`: other connections of it are answered,
   * or the drops may be a stranger's.
   * `new-drop`: dropped, and not known to have worked before.
   */
  state: z.enum(['dropped', 'just-dropped', 'partly-dropped', 'new-drop', 'not-seen', 'works']),
  accepted: z.boolean(),
  /** Which change of the owner's policies explains its drops. Absent: none. */
  intended: z.string().exactOptional(),
  /** When it was last seen on flannel, answered on Cilium, and dropped. */
  beforeMs: z.number().nullable(),
  answeredMs: z.number().nullable(),
  droppedMs: z.number().nullable(),
  reason: z.string().nullable(),
  /** What repairs it, if the plan foresaw it. */
  remedy: z.string().nullable(),
  /** Pods at its ends that have restarted or stopped being ready since the switch. */
  unwell: z.array(z.string()),
})
export type JudgedFlow = z.infer<typeof judgedFlowSchema>

export const judgedFlowsSchema = z.object({
  fromMs: z.number(),
  untilMs: z.number(),
  /** The worst first. */
  flows: z.array(judgedFlowSchema),
  /** What is missing, and why. */
  leftOut: z.array(z.string()),
  /** Nodes on which a `new-drop` may be missing. Absent: none. */
  crowded: z.array(z.string()).exactOptional(),
})
export type JudgedFlows = z.infer<typeof judgedFlowsSchema>

/** A new pod's first packet may be dropped, and its second answered. Nodes add to their tables every 10 s. */
const settleMs = 25_000
/** The last packets of a pod that ends may be dropped after its last answer. */
const afterAnswerMs = 30_000
/** Drops that go on for so long beside answers are no accident. */
const lastingMs = 60_000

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

type Seen = Pick<JudgedFlow, 'state' | 'answeredMs' | 'droppedMs' | 'reason' | 'intended'>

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

const workloadsOf = ({ client, server }: RecordedFlow): string[] =>
  [client, server].flatMap((end) => (end.kind === 'workload' ? end.name : (end.kind === 'network' && end.behind) || []))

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

/** @param context of the run's plan */
export function judgeFlows(
  context: PlanningContext,
  before: Flows,
  kube: Facts['kube'],
  traffic: Traffic,
): JudgedFlows {
  const { fromMs, untilMs } = traffic
  const pods = podsByWorkload(kube, before)
  const seen = Map.groupBy(traffic.flows, keyOf)
  let remedies: Map<string, string> | undefined

  function judged(flow: RecordedFlow, beforeMs: number | null, now: Seen): JudgedFlow {
    const name = flowName(flow)
    if (now.state === 'dropped')
      remedies ??= new Map(lossesOf(context, before).map((loss) => [flowName(loss.flow), loss.fix]))
    return {
      name,
      client: flow.client.name,
      server: flow.server.name,
      ...now,
      accepted: isAccepted(name, context.inventory.flows?.accept ?? []),
      beforeMs,
      remedy: now.state === 'dropped' ? (remedies?.get(name) ?? null) : null,
      unwell: traffic.unwell.filter(({ workload }) => workloadsOf(flow).includes(workload)).map(({ text }) => text),
    }
  }

  const wasEnforced = Object.values(context.facts.nodes).some(kubeRouterEnforces)
  const podsBefore = podsByWorkload(context.facts.kube, before)
  const wasForbidden = refusalFinder(context.facts.kube, (workload) => podsBefore.get(workload) ?? [])
  // kube-router leaves a new pod open for a moment. What got through then was never meant to work.
  const hasSlipped = (flow: RecordedFlow) =>
    wasEnforced && flow.client.kind === 'workload' && flow.server.kind === 'workload' && wasForbidden(flow)
  // A workload that is gone loses nothing.
  const worked = before.flows.filter(
    (flow) => flow.answered && workloadsOf(flow).every((name) => pods.has(name)) && !hasSlipped(flow),
  )
  const weightOf = dropWeigher(context.facts.kube, podsBefore, wasEnforced)
  const closedBy = closedSince(context.facts, { ...context.facts, kube })
  const connectionsOf = connectionFinder(kube, (workload) => pods.get(workload) ?? [])
  const whyMeant = (drop: SeenFlow) => (drop.reason?.startsWith('Policy denied') ? closedBy(connectionsOf(drop)) : null)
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
    const [sure, all] = [seenOf(counts, untilMs), seenOf([...counts, ...doubtful], untilMs)]
    const isInDoubt = !sure.state.endsWith('dropped') && ['dropped', 'partly-dropped'].includes(all.state)
    const unmeant: Seen = isInDoubt ? { ...all, state: 'partly-dropped' } : sure
    const [closed, intended] = [seenOf([...counts, ...meant], untilMs), meant[0] && whyMeant(meant[0])]
    const isClosed = intended && closed.state.endsWith('dropped') && !unmeant.state.endsWith('dropped')
    const now = isClosed ? { ...closed, intended } : unmeant
    return judged(
      flow,
      flow.lastMs,
      flow.server.kind === 'group' ? { ...now, state: 'dropped', reason: noGroups } : now,
    )
  })

  const settled = new Set(before.flows.filter((flow) => flow.answered || !mayHaveWorked(flow)).flatMap(keysOf))
  const isRefused = refusalFinder(kube, (workload) => pods.get(workload) ?? [])
  const isOurs = probeFinder(kube, traffic)
  const others = [...seen].flatMap(([key, flows]) => {
    const [flow, now] = [latest(flows), seenOf(flows, untilMs)]
    if (flow === undefined || settled.has(key) || now.state !== 'dropped' || isOurs(flow)) return []
    if (wasEnforced && isRefused(flow)) return []
    return judged(flow, null, { ...now, state: 'new-drop' })
  })

  const isDeaf = worked.length > 0 && !traffic.flows.some(({ answered }) => answered) && untilMs - fromMs > settleMs
  const rank = ({ state }: JudgedFlow) => judgedFlowSchema.shape.state.options.indexOf(state)
  return {
    fromMs,
    untilMs,
    flows: [...known, ...others].toSorted((a, b) => rank(a) - rank(b) || (a.name < b.name ? -1 : 1)),
    leftOut: [...traffic.leftOut, ...(isDeaf ? ["Cilium's monitor has reported no answer at all"] : [])],
    ...(traffic.crowded.length > 0 && { crowded: traffic.crowded }),
  }
}
