/** The stages from the cluster as it is to the person's values. Pure. docs/facts/stages.md has the reasons for the order. */
import semver from 'semver'
import { releaseOf } from '../agents/release-change.ts'
import { isMigrated } from '../cilium/health.ts'
import type { PlanningContext } from '../steps/declare.ts'
import { isNative, valuesAtEnd, valuesAtStart } from '../values/ends.ts'
import { differences, isOn, type Values } from '../values/paths.ts'
import { addresses, addressesAlone, nodeAddresses } from './addresses.ts'
import { dsr, dsrReady } from './dsr.ts'
import { hubble } from './hubble.ts'
import { hostRouting, masquerading } from './masquerading.ts'
import { nativeRouting, tunnelOff } from './native-routing.ts'
import { services } from './services.ts'
import { inForce, settings, settingsBetween } from './settings.ts'
import { podsApart, type Stage, type StageDefinition } from './stage.ts'

/** Those that were seen on a real cluster. `isProved` of a stage says whether it has a form that was tried. */
const provedReleases = '1.19.x'

const tunnelOf = (values: Values) => (isNative(values) ? null : inForce(values, 'tunnelProtocol'))

/** Each starts from the values that those before it leave. */
export const stageOrder: readonly StageDefinition[] = [
  nodeAddresses,
  services,
  settings,
  masquerading,
  hostRouting,
  nativeRouting,
  tunnelOff,
  dsrReady,
  dsr,
  hubble,
  addresses,
  addressesAlone,
]

/** What no other stage covers. */
function rest(now: Values, end: Values): Stage {
  const stage = { id: 'unproved', title: 'The rest of your values', before: now, values: end, isProved: false }
  const isApart = tunnelOf(now) !== tunnelOf(end) || isOn(now, 'encryption.enabled') !== isOn(end, 'encryption.enabled')
  return isApart ? { ...stage, isAtOnce: true, outage: podsApart } : stage
}

/**
 * The stages that are left, in their order. Where flannel still runs, the first is `move`. The last has `valuesAtEnd`.
 * Empty: the cluster has the person's values.
 */
export function stagesOf(context: PlanningContext): Stage[] {
  const [start, end] = [valuesAtStart(context), valuesAtEnd(context)]
  const stages: Stage[] = []
  const now = () => stages.at(-1)?.values ?? start
  for (const { id, plan } of stageOrder) {
    const stage = plan({ ...context, start, now: now(), end })
    if (stage !== null) stages.push({ id, ...stage, before: now() })
  }
  const last = stages.at(-1)
  // What the stages before have made idle, such as the port of a tunnel that is gone, needs no restart of its own.
  if (last && settingsBetween(last.values, end).length === differences(last.values, end).length) last.values = end
  else if (differences(now(), end).length > 0) stages.push(rest(now(), end))

  const isTried = semver.satisfies(semver.coerce(releaseOf(context).version) ?? '', provedReleases)
  return [
    ...(isMigrated(context.facts)
      ? []
      : [{ id: 'move', title: 'From flannel to Cilium', before: {}, values: start, isProved: true }]),
    ...stages.map((stage) => ({ ...stage, isProved: stage.isProved && isTried })),
  ]
}
