import { readHelmRelease } from '../../access/kube/helm-release.ts'
import { parseYaml, sameValues } from '../../base/yaml-text.ts'
import { withCilium } from '../../cluster/cilium/predicted.ts'
import { matchModesIn } from '../../cluster/values/range-matching.ts'
import {
  configProblem,
  heldBack,
  released,
  routingConfig,
  routingOf,
  sameRouting,
} from '../../cluster/values/routing-values.ts'
import type { Json } from '../../engine/json.ts'
import type { Effect, Operation, TaskContext } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { ChangeBody } from '../../model/steps/step.ts'
import { watchFor } from '../../model/steps/wait-for.ts'
import { mustAnswer, readKube, type World } from '../../model/steps/world.ts'
import { retryAfterFailure, returnConfigToHelm } from './helm-conflicts.ts'
import { isHelmJob, isHelmJobWaiting, letHelmJobStart } from './helm-job.ts'
import { type ChartRelease, type InstalledBy, installerOf } from './installers.ts'
import { startWatch } from './start-watch.ts'

/** The release to change, with its present chart and version, so that only the values change. */
export interface ReleaseRef extends Omit<ChartRelease, 'values'> {
  install: InstalledBy
}

interface ValuesWanted extends ReleaseRef {
  values: string
  /** The values that undoing sets. They can differ from the old ones: the agents' update strategy is restored separately. */
  back: string
}

interface ValuesChange {
  before: string
  after: ValuesWanted
  config: Readonly<Record<string, string>> | null
}

const configMap = { apiVersion: 'v1', kind: 'ConfigMap' }

/**
 * Why these values are not in force yet, or null. A HelmChart object has them at once, but the ConfigMap gets them from a
 * Job, which is done when helm's own record has them. An agent that starts earlier reads the old ConfigMap. The record is
 * compared by routing only, because a HelmChartConfig can add other values.
 */
async function releaseProblem(
  world: World,
  values: string,
  watch: ReturnType<typeof startWatch>,
): Promise<string | null> {
  const { kube } = await world.look(['kube'])
  await watch(kube.reachable ? kube.pods.filter(isHelmJob) : [])
  mustAnswer(kube)
  if (isHelmJobWaiting(kube)) await letHelmJobStart(world.kube)
  const { chart, daemonSet } = kube.cilium
  if (!chart || !sameValues(chart.values, values)) return "Cilium's Helm release does not have the planned values"
  const { strategy } = routingOf(values)
  if (daemonSet?.strategy !== strategy) return `the DaemonSet's strategy is ${daemonSet?.strategy}, not ${strategy}`
  const record = await readHelmRelease(world.kube, 'kube-system', 'cilium')
  return record !== null && sameRouting(record.values, values) ? null : 'helm has not applied the values yet'
}

/**
 * Sets the release's values and waits until the ConfigMap has them. Corrects keys that someone changed in the ConfigMap:
 * helm leaves keys alone that neither the old nor the new values mention. Restarts no agent.
 */
export async function setValues(
  world: World,
  { install, ...release }: ReleaseRef & { values: string },
  task: TaskContext,
): Promise<void> {
  const { values } = release
  const { chart } = (await readKube(world)).cilium
  if (!chart || !sameValues(chart.values, values)) await installerOf(world, install).setValues(release, task)
  else {
    await returnConfigToHelm(world.kube)
    // A HelmChart object has the values also if helm has failed. helm's own record has them only if it succeeded.
    if (install === 'helm-chart-object') await retryAfterFailure(world.kube)
  }
  const watch = startWatch(world, task)
  await watchFor(world, task, "Cilium's release", async () => releaseProblem(world, values, watch))
  if (configProblem((await readKube(world)).cilium.config, values) !== null)
    await world.kube.patch(configMap, 'cilium-config', 'kube-system', { data: routingConfig(values) })
}

/** Waits until release, DaemonSet and ConfigMap have these values. */
export function valuesInForce(world: World, values: string, task: TaskContext): Promise<void> {
  const watch = startWatch(world, task)
  const problem = async () =>
    (await releaseProblem(world, values, watch)) ?? configProblem((await readKube(world)).cilium.config, values)
  return watchFor(world, task, "Cilium's release", problem)
}

/** Sets the values of Cilium's release. Running agents keep their old values until they restart. */
export const ciliumValuesSet: Operation<Facts, World, ValuesWanted, ValuesChange> = {
  name: 'cilium.values-set',
  reads: ['kube'],
  diff(facts, _target, wanted) {
    const { chart, config } = facts.kube.cilium
    const before = chart?.values ?? ''
    if (sameValues(before, wanted.values) && configProblem(config, wanted.values) === null) return null
    return { before, after: wanted, config }
  },
  predict(facts, _target, { after: { values } }) {
    const { cilium } = facts.kube
    const { chart, daemonSet } = cilium
    const config = { ...cilium.config }
    for (const [key, value] of Object.entries(routingConfig(values)))
      if (value === null) delete config[key]
      else config[key] = value
    const modes = matchModesIn(parseYaml(values) ?? {})
    if (modes.length > 0) config['policy-cidr-match-mode'] = modes.join(' ')
    return withCilium(facts, {
      chart: chart && { ...chart, values },
      config,
      daemonSet: daemonSet && { ...daemonSet, strategy: routingOf(values).strategy },
    })
  },
  fingerprint: ({ before, after }) => ({
    // The stage before may still hold the agents back.
    before: parseYaml(released(heldBack(before, 'any'), {})) as Json,
    after: parseYaml(after.values) as Json,
    // The helm program installs this version with the values.
    version: after.version,
  }),
  render: ({ before, after, config }) => ({
    summary: `change the values of the release of Cilium ${after.version}; this restarts no agent`,
    diffs: [
      { subject: 'values of the chart kube-system/cilium', before, after: after.values },
      {
        subject: 'ConfigMap kube-system/cilium-config',
        before: config && linesOf(routingConfig(after.values), config),
        after: linesOf(routingConfig(after.values)),
      },
    ],
    notes:
      after.install === 'helm-chart-object'
        ? ['the HelmChart object also gets failurePolicy: abort, which stays after a rollback']
        : [],
  }),
  apply: (world, _target, { after }, task) => setValues(world, after, task),
  verify: (world, _target, { after }, task) => valuesInForce(world, after.values, task),
  undo: {
    how: 'restore the old values; this restarts no agent',
    async run(world, _target, { after }, task) {
      await setValues(world, { ...after, values: after.back }, task)
      await valuesInForce(world, after.back, task)
    },
  },
}

/** The keys of `wanted`, with the values that they have in `config`. */
const linesOf = (wanted: Readonly<Record<string, string | null>>, config = wanted): string =>
  Object.keys(wanted)
    .map((key) => (config[key] == null ? '' : `${key}: ${config[key]}\n`))
    .join('')

/** The effects of a step that gives the installed release other values. */
export const changesValues = (...more: Effect[]): Pick<ChangeBody, 'effects' | 'undoEffects'> => ({
  effects: ['writes-values', ...more],
  undoEffects: () => ['restores-values'],
})
