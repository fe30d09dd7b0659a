/** What the owner has done to Cilium's release since a run was planned. The run's next write would undo it. Pure. */

import semver from 'semver'
import { isSetBy, theChartConfig } from '../../cluster/cilium/chart-config.ts'
import { stageOf } from '../../cluster/cilium/health.ts'
import { installedValues } from '../../cluster/cilium/standing.ts'
import { differences, isSameValue, isUnder, taken, type Values } from '../../cluster/values/paths.ts'
import { valueAt } from '../../cluster/values/value-checks.ts'
import { type Finding, isBlocking } from '../../engine/model.ts'
import type { ChartSource } from '../../inventory/schema.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { isMark, parsedYaml } from '../../model/facts/secrets.ts'
import type { Situation } from '../../model/rules/rule.ts'
import type { PlanningContext } from '../../model/steps/declare.ts'
import { about, type Check, firstFew, namesOf } from '../../model/steps/finding.ts'
import { featuresLost } from '../../moves/stages/installed-values.ts'
import { beyondSettings } from '../../moves/stages/settings.ts'
import { releasesIn } from './changes.ts'
import { type MoveRelease, mergedRelease } from './move-start.ts'

export const unchanged: Check = about('cilium-unchanged', "Cilium's release is as the run left it")
export const valuesSaved: Check = about('values-saved', 'your newer values of Cilium are saved')

/** A chart's file has its own version, whatever the inventory calls it. */
export const versionOfChartFile = (chart: ChartSource): string | null =>
  'path' in chart ? semver.valid(chart.images?.image?.tag ?? null) : null

/** All that the run has found or set. The last version is the one that it installs. */
function releaseOfRun({ inventory: { cilium }, facts, changes }: Situation): MoveRelease {
  const found = [facts.kube.cilium.chart, facts.installation?.declared, facts.installation?.deployed]
  const releases: ReturnType<typeof releasesIn> = [...found.flatMap((one) => one ?? []), ...releasesIn(changes)]
  const versions = releases.flatMap(({ version }) => version || [])
  return {
    install: cilium.install,
    versions: [versionOfChartFile(cilium.chart) ?? [], versions.length > 0 ? versions : cilium.version].flat(),
    valueSets: [...new Set(releases.flatMap(({ values, back }) => [values ?? [], back ?? []].flat()))],
  }
}

const valuesOf = (text: string): Values => Object(parsedYaml(text))

/** The values, with what `present` has wherever either has a mark. Marks that were made for two inventories can't be compared. */
function withMarksOf(present: unknown, values: unknown): unknown {
  if (present !== undefined && (isMark(present) || isMark(values))) return present
  if (typeof values !== 'object' || values === null) return values
  const entries = Object.entries(values).map(([key, one]) => [key, withMarksOf(Object(present)[key], one)] as const)
  return Array.isArray(values) ? entries.map(([, one]) => one) : Object.fromEntries(entries)
}

/** The paths at which the release no longer has the values that a plan was made from. */
export function valuesChangedSince(planned: Facts, now: Facts): string[] {
  const [then = {}, today = {}] = [planned, now].map(({ kube }) => valuesOf(kube.cilium.chart?.values ?? ''))
  return differences(then, today)
}

function otherVersion({ versions, valueSets }: MoveRelease, { installation }: Facts): string | undefined {
  const isKnown = (version: string) =>
    versions.includes(version) || valueSets.some((set) => set.includes(`v${version}`))
  const { declared, deployed, agentVersion } = installation ?? {}
  return [declared?.version, deployed?.version, agentVersion].find((one) => one && !isKnown(one)) ?? undefined
}

function versionSame(known: MoveRelease, now: Facts): Finding[] {
  const [other, ours] = [otherVersion(known, now), known.versions.at(-1)]
  if (other === undefined) return []
  return [
    unchanged.blocks(
      `Cilium is now ${other}, but the run was planned for ${ours}. The run would restart Cilium's agents with the planned version, or with values made for that version`,
      `bring Cilium back to ${ours} with the tool that changed it, one minor version at a time`,
    ),
  ]
}

/** A run sets these for a moment, and K3s may add `global`. */
const transient = ['annotations', 'updateStrategy', 'envoy.updateStrategy', 'global']

interface OwnersValues {
  /** Where the present values differ from the nearest known ones. */
  paths: string[]
  present: Values
  /** The present values without that difference. */
  former: Values
}

/**
 * @param only other paths are not looked at
 * @param isOfOtherRuns the known values are not only this run's
 */
function ownersValues(
  { valueSets }: MoveRelease,
  planned: Facts,
  { installation }: Facts,
  { only, isOfOtherRuns = false }: { only?: readonly string[]; isOfOtherRuns?: boolean },
): OwnersValues[] {
  const { declared, deployed, chartConfig } = installation ?? {}
  const plannedValues = installedValues(planned)
  return [declared, deployed].flatMap((release) => {
    if (!release) return []
    const present = valuesOf(release.values)
    const known = valueSets.map(valuesOf).map((one) => (isOfOtherRuns ? (withMarksOf(present, one) as Values) : one))
    const isAsIn = (values: Values, path: string) => isSameValue(valueAt(values, path), valueAt(present, path))
    // A HelmChartConfig from before the run adds its values to each set that the run writes. The run has no copy of its hidden ones.
    const configured = withMarksOf(present, plannedValues) as Values
    const wasConfigured = (path: string) => isSetBy(chartConfig, path) && isAsIn(configured, path)
    const changedFrom = (values: Values) =>
      differences(values, present).filter(
        (path) => !isUnder(path, transient) && !isAsIn(values, path) && !wasConfigured(path),
      )
    const [nearest = present] = known.toSorted((a, b) => changedFrom(a).length - changedFrom(b).length)
    const paths = changedFrom(nearest).filter((path) => only === undefined || isUnder(path, only))
    return paths.length === 0 ? [] : { paths, present, former: taken(present, nearest, paths) }
  })
}

/** It has no name of its own. */
const isRefusal = (finding: Finding): boolean => isBlocking(finding) && finding.accept === undefined

/** @param writes the run still writes Cilium's values. Otherwise it only uninstalls Cilium, so no agent restarts with other values */
function valuesSame(run: Situation, now: Facts, changes: readonly OwnersValues[], writes: boolean): Finding[] {
  const found = changes.map(({ paths, present, former }) => {
    const effects = featuresLost(present, former).map(({ feature, effect }) => `. Without ${feature}, ${effect}`)
    const changesTraffic = writes && beyondSettings(run, present, former).some((path) => !isUnder(path, ['hubble']))
    const isKept = paths.every((path) => isSetBy(now.installation?.chartConfig, path))
    const what = isKept
      ? `${theChartConfig} has set these values of Cilium since the run was planned`
      : 'these values of Cilium were changed outside the run, and the change would be lost'
    const detail = `${what}: ${firstFew(paths, 10)}${effects.join('')}`
    const restore = 'restore the former values first, with the tool that changed them'
    if (effects.length > 0 || changesTraffic)
      return run.isIncident
        ? unchanged.harms(namesOf('value-dropped', paths), detail, restore)
        : unchanged.blocks(detail, restore)
    // Without Cilium, its values do nothing. So a copy keeps all that the owner could lose.
    if (!isKept && run.effects.has('uninstalls-cilium'))
      return valuesSaved.warns(
        `these values of Cilium were changed outside the run: ${firstFew(paths, 10)}. Before the rollback uninstalls Cilium, it saves them in the run's folder, as backups/cluster/values-*.yaml`,
        'if a later move should have these values, copy them to your values file',
      )
    const toSave = 'if you will need these values again, save them: helm get values cilium -n kube-system'
    return isKept ? unchanged.notes(detail) : unchanged.harms(namesOf('value-dropped', paths), detail, toSave)
  })
  return [found.find(isRefusal) ?? found.find(isBlocking) ?? found.slice(0, 1)].flat()
}

/**
 * What the owner has changed since the run was planned.
 * @param writes as for `valuesSame`
 */
export function releaseSame(run: Situation, now: Facts, writes: boolean): Finding[] {
  const known = releaseOfRun(run)
  return [
    ...(writes ? versionSame(known, now) : []),
    ...valuesSame(run, now, ownersValues(known, run.facts, now, { isOfOtherRuns: run.isJoined }), writes),
  ]
}

/** Whether a take-over has found the release as the move installs it. */
export const isReleaseOfMove = (ofMove: MoveRelease, { inventory, facts }: PlanningContext): boolean =>
  inventory.cilium.install === ofMove.install &&
  facts.installation?.error === null &&
  otherVersion(ofMove, facts) === undefined &&
  ownersValues(ofMove, facts, facts, { isOfOtherRuns: true }).length === 0

/** As `releaseSame`, and also what the owner had changed before this run took the move over. */
export function releaseSameSinceMoveBegan(run: Situation, now: Facts, writes: boolean): Finding[] {
  const since = releaseSame(run, now, writes)
  const { moveStart, installation } = run.facts
  if (moveStart === undefined || (!installation?.declared && !installation?.error)) return since
  const ofMove = mergedRelease(Object.values(moveStart).flatMap(({ release }) => release ?? []))
  if (ofMove === undefined || !installation.declared)
    return [
      unchanged.unsure(
        'this run took the move over from another run, and could not find out which version and values of Cilium the move had installed. So the rollback cannot tell whether somebody has changed them since',
        'if somebody has upgraded Cilium or changed its values, undo that before the rollback. To see the values: helm get values cilium -n kube-system',
      ),
      ...since,
    ]

  // It has written Cilium's last values itself, with the owner's changes. The undo of that keeps them, and works with any installer.
  const isAdopted = writes && stageOf(installation.declared.values) === 'trial'
  const restarts = writes && !isAdopted
  const foundValues = ownersValues(ofMove, run.facts, run.facts, { isOfOtherRuns: true })
  const foundPaths = foundValues.flatMap(({ paths }) => paths)
  const hadOtherVersion = restarts && otherVersion(ofMove, run.facts) !== undefined
  const stillThere = [
    ...(hadOtherVersion ? versionSame(ofMove, now) : []),
    ...valuesSame(run, now, ownersValues(ofMove, run.facts, now, { only: foundPaths, isOfOtherRuns: true }), restarts),
  ]
  if (stillThere.some(isRefusal)) return stillThere
  const wasRefused = hadOtherVersion || valuesSame(run, run.facts, foundValues, restarts).some(isRefusal)
  // The owner has done as the refusal said. This run's plan still has their change, and would bring it back.
  if (wasRefused && since.some(isRefusal))
    return [
      unchanged.blocks(
        "this run took the move over from another run while Cilium's release had a change that has been undone since. The run's plan still has the undone change of Cilium's release, so its rollback no longer fits the release",
        `if the move has not finished, take it over again: delete the folder runs/${run.begun?.id} in migrate's state folder (.migrate/${run.inventory.cluster.name} by default)`,
      ),
    ]
  return [...stillThere, ...since]
}
