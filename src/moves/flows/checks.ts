import { duration } from '../../base/duration.ts'
import { valuesAtStart } from '../../cluster/values/ends.ts'
import type { Finding } from '../../engine/model.ts'
import { howToAccept, isAccepted } from '../../model/facts/accepted.ts'
import type { Rule } from '../../model/rules/rule.ts'
import type { PlanningContext } from '../../model/steps/declare.ts'
import { about, firstFew, withAccepted } from '../../model/steps/finding.ts'
import type { Flows } from '../../traffic/flows/facts.ts'
import { type Loss, lossesOf, type StageValues } from '../../traffic/flows/foresee.ts'
import { flowName, serverName } from '../../traffic/flows/names.ts'
import { checkedValues } from '../stages/as-run.ts'
import { valueSets } from '../stages/value-sets.ts'

/** Of more clients, the finding suggests accepting all. */
const namedClients = 3
/** A pod's owner can make thousands. */
const mostFindings = 50

const check = about('flows-kept', 'recorded flows would work on Cilium')

/** @param alike the same server, and the same cause */
function findingOf(alike: readonly Loss[]): Finding[] {
  const [first] = alike
  if (first === undefined) return []
  const { flow, stage, why, fix, doubt } = first
  const clients = [...new Set(alike.map((one) => one.flow.client.name))]
  const server = serverName(flow)
  const names = (clients.length > namedClients ? ['*'] : clients).map((client) => `${client} -> ${server}`)
  const what = `${firstFew(clients)} -> ${server}${flow.service === null ? '' : ` (Service ${flow.service})`}`
  const detail = `${what} would stop${stage === 'move' ? '' : ` in the stage ${stage}`}: ${why}`
  return [
    doubt === undefined
      ? check.harms(names, detail, fix)
      : check.warns(
          `${detail}. This may not matter, because ${doubt}`,
          `${fix}. To accept its loss, ${howToAccept(names)}`,
        ),
  ]
}

export const flowsKept = (context: PlanningContext, recorded: Flows): Finding[] =>
  findingsOf(context, recorded, lossesOf(context, valueSets(context), recorded))

/** For new values of a Cilium that runs. What its present values stop is not this run's doing. */
export function formerFlowsKept(context: PlanningContext, stages: readonly StageValues[]): Finding[] {
  const recorded = context.facts.formerFlows
  if (recorded === undefined) return []
  const installed = { stage: 'move', ...checkedValues(context, valuesAtStart(context)) }
  const lost = new Set(lossesOf(context, [installed], recorded).map(({ flow }) => flow))
  const losses = lossesOf(context, stages, recorded).filter(({ flow }) => !lost.has(flow))
  // Its gaps were named before the move.
  return findingsOf(context, { ...recorded, leftOut: [] }, losses)
}

function findingsOf({ inventory }: PlanningContext, recorded: Flows, losses: readonly Loss[]): Finding[] {
  const accepted = inventory.accept
  const open = losses.filter(({ flow }) => !isAccepted(flowName(flow), accepted))
  const groups = Map.groupBy(open, ({ flow, ...cause }) => JSON.stringify([serverName(flow), cause]))
  const found = [...groups.values()].flatMap(findingOf).toSorted((a, b) => a.level.localeCompare(b.level))
  const counted = (flows: readonly Loss['flow'][]) => new Set(flows.map(flowName)).size
  const sure = counted(recorded.flows.filter(({ answered }) => answered))
  const given = [...new Set(losses.map(({ flow }) => flowName(flow)))].filter((name) => isAccepted(name, accepted))
  const summary = `${sure} recorded flows got an answer in ${duration(recorded.untilMs - recorded.fromMs)}; flows whose loss you accepted: ${given.length}`
  const more = `${found.length - mostFindings} more recorded flows would stop`
  return [
    ...found.slice(0, mostFindings),
    found.length > mostFindings &&
      check.warns(more, 'repair or accept the listed flows first, and plan again to see the others'),
    given.length > 0 &&
      withAccepted(check.harms(given, `these recorded flows would stop: ${firstFew(given)}`, ''), accepted),
    recorded.leftOut.length > 0
      ? check.unsure(`the recording may lack some flows: ${firstFew(recorded.leftOut)}`, 'see docs/flows.md#limits')
      : found.length === 0 && check.fine(summary),
  ].filter((one) => one !== false)
}

export const recordedFlowsKept: Rule = {
  checks: [check],
  about: ['switches-pods', 'applies-your-values'],
  step: 'flows-kept',
  reads: ['kube', 'unit', 'k3s', 'host', 'network', 'installation', 'images', 'netfilter', 'kernel'],
  when: ({ facts }) => (facts.flows ?? facts.formerFlows) !== undefined,
  onlyAtStart: true,
  find: (now, run) =>
    run.facts.flows ? flowsKept({ ...run, facts: now }, run.facts.flows) : formerFlowsKept(run, valueSets(run)),
  reason:
    "The probes test only chosen paths. [The recorded flows](../flows.md) show which connections your pods really make, so each is judged with the values of the move and of every stage. A flow's name accepts its loss. The rule also names open connections that a newer policy forbids, which kube-router lets continue. A flow counts if it got answers, or if its protocol may go one way only, as UDP does. A workload without a pod counts for as long as its controller exists, as of the last `migrate baseline` or plan on Cilium.",
  remedy: 'Do what the finding says for that flow.',
  restsOn: { seen: 'docs/traffic.md' },
  examples: [
    {
      fires: {
        flows: { fromMs: 0, untilMs: 1, goesOnUntilMs: null, cronJobs: {}, leftOut: [] },
        'flows.flows+': {
          client: { kind: 'workload', name: 'web/db' },
          server: { kind: 'group', name: '224.0.0.251' },
          ...{ protocol: 'udp', port: 5353, via: 'direct', service: null },
          ...{ masqueraded: false, answered: true, firstMs: 0, lastMs: 0 },
        },
      },
      remedy: { 'kube.pods.8.hostNetwork': true },
    },
  ],
}
