/** What the changes of a run mean for Cilium's release. They may be those of an earlier release. Pure. */

import { z } from 'zod'
import { ciliumInstalled } from '../../changes/release/installed.ts'
import { ciliumValuesSet } from '../../changes/release/values-set.ts'
import type { Values } from '../../cluster/values/paths.ts'
import type { PlannedStep } from '../../engine/model.ts'
import { parsedYaml } from '../../model/facts/secrets.ts'
import type { RunChange } from '../../model/rules/rule.ts'

export const plannedChanges = (steps: readonly PlannedStep[]): RunChange[] =>
  steps.flatMap(({ operation = '', tasks }) => tasks.map(({ target, change }) => ({ operation, target, change })))

/** The operations whose changes hold values of Cilium. */
const withValues = [
  ciliumInstalled.name,
  ciliumValuesSet.name,
  'cilium.nodes-reachable',
  'stage.agents-way-back',
  'cilium.agents-way-back',
]

export const nodesWhosePodsRestart = (undone: readonly RunChange[]): string[] =>
  undone.flatMap(({ operation, target }) => (operation === 'pods.way-back' ? target : []))

const text = z.string().nullish()
const described = z.object({
  version: text,
  values: text,
  /** What the undo of a stage sets first. */
  back: text,
  install: z.enum(['helm-chart-object', 'helm']).optional().catch(undefined),
})
const release = z.union([z.string().transform((values) => ({ values })), described]).nullish()
const releases = z.object({ before: release, after: release, remember: release })

/** Each release that these changes have found or set. */
export const releasesIn = (changes: readonly RunChange[]): z.infer<typeof described>[] =>
  changes
    .filter(({ operation }) => withValues.includes(operation))
    .flatMap(({ change }) => Object.values(releases.safeParse(change).data ?? {}).flatMap((one) => one ?? []))

/** The values after the undo. @param undone the newest first. Each has the values that it found before those that it set */
export function restoredValues(undone: readonly RunChange[]): Values | undefined {
  const text = undone.flatMap((one) => releasesIn([one])[0]?.values ?? []).at(-1)
  return text === undefined ? undefined : Object(parsedYaml(text))
}
