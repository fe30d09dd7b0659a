/** The stages from the cluster as it is to the person's values. Pure. */

import { releaseOf } from '../../changes/release/release-change.ts'
import { isMigrated } from '../../cluster/cilium/standing.ts'
import { testedBuilds } from '../../cluster/cilium/tested.ts'
import { isNative, valuesAtEnd, valuesAtStart } from '../../cluster/values/ends.ts'
import { differences, isOn, taken, type Values } from '../../cluster/values/paths.ts'
import { markOf } from '../../cluster/values/routing-values.ts'
import { inForce } from '../../cluster/values/usual-defaults.ts'
import { isOfStage } from '../../model/earlier-releases/stages.ts'
import type { PlanningContext } from '../../model/steps/declare.ts'
import { addresses, addressesAlone, nodeAddresses } from './addresses.ts'
import { bandwidth } from './bandwidth.ts'
import { stagesBegun } from './begun.ts'
import { cutsBetween } from './cuts.ts'
import { dsr, dsrReady } from './dsr.ts'
import { envoy } from './envoy.ts'
import { extras, hubble, maglev } from './features.ts'
import { formsOf } from './forms.ts'
import { hostPortConnectionsEnd } from './host-ports.ts'
import { hostRouting, masquerading } from './masquerading.ts'
import { nativeRouting, tunnelOff } from './native-routing.ts'
import { services } from './services.ts'
import { beyondSettings, settings } from './settings.ts'
import {
  allOutages,
  atOnce,
  type Stage,
  type StageContext,
  type StageDefinition,
  servesServices,
  withOwnRestart,
} from './stage.ts'

/*
 * The order: eBPF masquerading needs no kube-proxy. Host routing needs that, and portmap gone, because packets then
 * skip netfilter. Native routing without a gap and BBR need host routing, and DSR needs native routing.
 *
 * An agent writes its rules and routes first, and seconds later replaces its programs in any order. So each restart
 * brings at most one change that needs care while old and new parts are mixed, and the others share it. `settings`
 * can't come with `services`, whose rollback needs portmap's rules first.
 */

const tunnelOf = (values: Values) => (isNative(values) ? null : inForce(values, 'tunnelProtocol'))

/** What no other stage covers. */
const unproved: StageDefinition = {
  id: 'unproved',
  plan(context) {
    const { now, end } = context
    if (beyondSettings(context, now, end).length === 0) return null
    const stage = { title: 'The rest of your values', values: end, isTested: false }
    const isApart =
      tunnelOf(now) !== tunnelOf(end) || isOn(now, 'encryption.enabled') !== isOn(end, 'encryption.enabled')
    return isApart ? { ...stage, ...atOnce } : stage
  },
}

/** Each starts from the values that those before it leave. */
export const stageOrder: readonly StageDefinition[] = [
  nodeAddresses,
  services,
  settings,
  maglev,
  masquerading,
  hostRouting,
  nativeRouting,
  tunnelOff,
  dsrReady,
  dsr,
  hubble,
  bandwidth,
  envoy,
  extras,
  addresses,
  addressesAlone,
  unproved,
]

function inOrder(order: readonly StageDefinition[], context: Omit<StageContext, 'now'>): Stage[] {
  const { version } = releaseOf(context)
  const stages: Stage[] = []
  const now = () => stages.at(-1)?.values ?? context.start
  for (const { id, plan } of order) {
    const planned = plan({ ...context, now: now() })
    if (planned === null) continue
    // Only a values file describes all of Cilium. A line in the inventory asks for no change of K3s or MetalLB beside it.
    if (context.inventory.cilium.wanted === undefined && differences(now(), planned.values).length === 0) continue
    const { canShare, ...own } = planned
    const forms = formsOf(now(), own, context.facts)
    const isTested = own.isTested && testedBuilds(id, version, context.facts, { forms }) !== undefined
    const lacksReleaseTest = own.isTested && !isTested
    const cuts = cutsBetween(now(), own.values, context.facts)
    const stage = {
      id,
      ...own,
      ...allOutages(own.outage, ...cuts),
      before: now(),
      isTested,
      ...(lacksReleaseTest && { lacksReleaseTest }),
    }
    // What comes after the addresses have moved can't join a restart before that.
    const last = stages.findLast(({ sharesWith, takesOver }) => !sharesWith || takesOver)
    const isShared = last && !last.takesOver && (typeof canShare === 'function' ? canShare(last) : canShare)
    const host = isShared ? last : undefined
    if (host) Object.assign(host, { values: stage.values }, allOutages(host.outage, stage.outage))
    const restart = servesServices(stage.before) ? allOutages(stage.outage, hostPortConnectionsEnd) : {}
    stages.push(host ? { ...stage, sharesWith: host.id } : { ...stage, ...restart })
  }
  // What is left does nothing, such as the port of a tunnel that is gone. It needs no restart of its own.
  for (const last of [stages.at(-1), withOwnRestart(stages).at(-1)]) if (last) last.values = context.end
  return stages
}

/**
 * A run that died in a stage has left values in the release that only some nodes have got. If an agent is down, they may be why.
 * Every earlier stage would give them to all nodes, so the stage that corrects them comes first.
 */
function correctionFirst(context: Omit<StageContext, 'now'>): readonly StageDefinition[] {
  const { chart, agents } = context.facts.kube.cilium
  const mark = agents.every(({ ready }) => ready) ? undefined : markOf(chart?.values ?? '')
  const stages = mark === undefined ? [] : inOrder(stageOrder, context)
  const failed = stages.find(({ id }) => id === mark) ?? stages.find(({ id }) => id === unproved.id)
  if (failed === undefined || failed.takesOver || (failed.sharesWith ?? failed.id) === stages[0]?.id) return stageOrder
  const values = taken(context.start, failed.values, differences(failed.before, failed.values))
  const plan = () => ({ title: 'Your corrected values', values, isTested: false, ...(failed.isAtOnce && atOnce) })
  return [{ id: failed.id, plan }, ...stageOrder.filter(({ id }) => id !== failed.id)]
}

/**
 * `addresses-alone` needs a restart after the addresses have moved. So they move before the last restart of the other stages, and
 * it shares that one. Either way, one restart interrupts their announcement.
 */
function afterTheMove(context: Omit<StageContext, 'now'>): Stage[] {
  const order = correctionFirst(context)
  const stages = inOrder(order, context)
  if (!stages.some(({ id }) => id === addressesAlone.id)) return stages
  const host = stages.find(({ id }) => id === addresses.id)?.sharesWith
  const at = order.findIndex(({ id }) => id === host)
  if (at <= order.indexOf(services)) return stages
  return inOrder(order.filter((one) => one !== addresses).toSpliced(at, 0, addresses), context)
}

/**
 * The stages that are left, in their order. Where flannel still runs, the first is `move`. The last has `valuesAtEnd`.
 * Empty: the cluster has the person's values, as far as its chart reads them.
 */
export function stagesOf({ inventory, facts, begun, preset }: PlanningContext): Stage[] {
  if (preset) return [preset]
  // Each step of each stage asks, and facts never change.
  if (newest?.inventory !== inventory || newest.facts !== facts || newest.begun !== begun) {
    const context = { inventory, facts, ...(begun && { begun }) }
    newest = { ...context, stages: findStages(context) }
  }
  return [...newest.stages]
}

let newest: (PlanningContext & { stages: Stage[] }) | undefined

function findStages(context: PlanningContext): Stage[] {
  const [start, end] = [valuesAtStart(context), valuesAtEnd(context)]
  const move = { id: 'move', title: 'From flannel to Cilium', before: {}, values: start, isTested: true }
  const later = (context.begun && stagesBegun(context.begun, start)) ?? afterTheMove({ ...context, start, end })
  // A preset also runs beside flannel.
  const first = context.begun?.steps.find(isOfStage)?.phaseId ?? 'move'
  return isMigrated(context.facts) || first !== 'move' ? later : [move, ...later]
}
