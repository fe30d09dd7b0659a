/** What the owner has done to Cilium's release since a run was planned. The run's next write would undo it. Pure. */
import semver from 'semver'
import type { Finding } from '../../engine/model.ts'
import { isSetBy, theChartConfig } from '../cilium/chart-config.ts'
import { installedValues } from '../cilium/standing.ts'
import type { Facts } from '../facts/facts.ts'
import { parsedYaml, valuesWithoutSecrets } from '../facts/secrets.ts'
import { featuresLost } from '../stages/installed-values.ts'
import { beyondSettings } from '../stages/settings.ts'
import type { PlanningContext } from '../steps/declare.ts'
import { about, firstFew } from '../steps/finding.ts'
import { differences, isSameValue, isUnder, taken, type Values } from '../values/paths.ts'
import { valueAt } from '../values/value-checks.ts'
import { type RunChange, releasesIn } from './changes.ts'

/** A run, with the facts that it was planned from. */
export interface KnownRun extends PlanningContext {
  /** All of its plan and of its journal. */
  changes: readonly RunChange[]
}

const here = about('cilium-unchanged', "Cilium's release is as the run left it")

const knownReleases = ({ facts, changes }: KnownRun) => [
  ...[facts.kube.cilium.chart, facts.installation?.declared, facts.installation?.deployed].flatMap((one) => one ?? []),
  ...releasesIn(changes),
]

const valuesOf = (text: string): Values => Object(parsedYaml(valuesWithoutSecrets(text)))

/** The paths at which the release no longer has the values that a plan was made from. */
export function valuesChangedSince(planned: Facts, now: Facts): string[] {
  const [then = {}, today = {}] = [planned, now].map(({ kube }) => valuesOf(kube.cilium.chart?.values ?? ''))
  return differences(then, today)
}

export function installerSame({ inventory }: KnownRun, { kube }: Facts): Finding[] {
  const { install } = inventory.cilium
  const by = kube.cilium.chart?.by ?? install
  if (by === install) return []
  return [
    by === 'helm'
      ? here.blocks(
          "K3s no longer manages Cilium's release, and the run can only act through K3s' HelmChart object",
          'give the release back to K3s: migrate export FOLDER, then kubectl apply -f FOLDER/helmchart.yaml',
        )
      : here.blocks(
          "a HelmChart object now manages Cilium's release, and would undo what the run does with helm",
          'take the release away from K3s, by the commands that migrate export prints',
        ),
  ]
}

export function versionSame(run: KnownRun, { installation }: Facts): Finding[] {
  const { chart, version: wanted } = run.inventory.cilium
  const releases = knownReleases(run)
  // A chart's file has its own version, whatever the inventory calls it.
  const ofFile = 'path' in chart ? semver.valid(chart.images?.image?.tag ?? null) : null
  const isKnown = (version: string) =>
    version === ofFile || releases.some((one) => one.version === version || one.values?.includes(`v${version}`))
  const { declared, deployed, agentVersion } = installation ?? {}
  const other = [declared?.version, deployed?.version, agentVersion].find((one) => one && !isKnown(one))
  if (!other) return []
  const ours = releases.findLast(({ version }) => version)?.version ?? wanted
  return [
    here.blocks(
      `Cilium is now ${other}, and the run would give the running agents ${ours} or its values`,
      `bring Cilium back to ${ours} with the tool that changed it, one minor version at a time`,
    ),
  ]
}

/** A run sets these for a moment, and K3s may add `global`. */
const transient = ['annotations', 'updateStrategy', 'global']

/** `paths`: where the present values differ from the nearest that the run has found or set. `former`: without that. */
function ownersValues(run: KnownRun, { installation }: Facts): { paths: string[]; present: Values; former: Values }[] {
  const known = [...new Set(knownReleases(run).flatMap(({ values }) => values ?? []))].map(valuesOf)
  const { declared, deployed, chartConfig } = installation ?? {}
  const planned = installedValues(run.facts)
  return [declared, deployed].flatMap((release) => {
    if (!release) return []
    const present = valuesOf(release.values)
    const isAsIn = (values: Values, path: string) => isSameValue(valueAt(values, path), valueAt(present, path))
    // A HelmChartConfig from before the run adds its values to each set that the run writes.
    const wasConfigured = (path: string) => isSetBy(chartConfig, path) && isAsIn(planned, path)
    const changedFrom = (values: Values) =>
      differences(values, present).filter(
        (path) => !isUnder(path, transient) && !isAsIn(values, path) && !wasConfigured(path),
      )
    const [nearest = present] = known.toSorted((a, b) => changedFrom(a).length - changedFrom(b).length)
    const paths = changedFrom(nearest)
    return paths.length === 0 ? [] : { paths, present, former: taken(present, nearest, paths) }
  })
}

/** @param isRemoved Cilium is only uninstalled, so no agent restarts with other values */
export function valuesSame(run: KnownRun, now: Facts, isRemoved: boolean): Finding[] {
  const found = ownersValues(run, now).map(({ paths, present, former }) => {
    const effects = featuresLost(present, former).map(({ feature, effect }) => `. Without ${feature}, ${effect}`)
    const changesTraffic = !isRemoved && beyondSettings(run, present, former).some((path) => !isUnder(path, ['hubble']))
    const what = paths.every((path) => isSetBy(now.installation?.chartConfig, path))
      ? `${theChartConfig} has set these values since the run was planned`
      : 'these values were changed outside the run, and that would be lost'
    const detail = `${what}: ${firstFew(paths, 10)}${effects.join('')}`
    return effects.length > 0 || changesTraffic
      ? here.blocks(detail, 'take that change back first, with the tool that made it')
      : here.warns(detail, 'keep a copy, if you need them again: helm get values cilium -n kube-system')
  })
  return found.toSorted((a, b) => Number(b.level === 'blocks') - Number(a.level === 'blocks')).slice(0, 1)
}
