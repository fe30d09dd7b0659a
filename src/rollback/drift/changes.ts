/** What the changes of a run mean for Cilium's release and K3s' flags. They may be those of an earlier release. Pure. */

import { z } from 'zod'
import { ciliumInstalled, isUninstalledByUndo } from '../../changes/release/installed.ts'
import { ciliumValuesSet } from '../../changes/release/values-set.ts'
import { k3sFlags } from '../../cluster/k3s/flags.ts'
import type { Values } from '../../cluster/values/paths.ts'
import type { PlannedStep } from '../../engine/model.ts'
import { parsedYaml } from '../../model/facts/secrets.ts'

/** A change in a plan or a journal. */
export interface RunChange {
  operation: string
  target: string
  change: unknown
}

export const plannedChanges = (steps: readonly PlannedStep[]): RunChange[] =>
  steps.flatMap(({ operation = '', tasks }) => tasks.map(({ target, change }) => ({ operation, target, change })))

const onRelease = [ciliumInstalled.name, ciliumValuesSet.name, 'cilium.nodes-reachable']
const onReleaseInRollback = ['stage.agents-way-back', 'cilium.agents-way-back']

export const writesRelease = ({ operation }: RunChange): boolean => onRelease.includes(operation)

export const undoRemovesCilium = ({ operation, change }: RunChange): boolean =>
  operation === ciliumInstalled.name && isUninstalledByUndo(change)

export const undoWritesValues = (one: RunChange): boolean =>
  (writesRelease(one) && !undoRemovesCilium(one)) || onReleaseInRollback.includes(one.operation)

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
    .filter((one) => writesRelease(one) || undoWritesValues(one))
    .flatMap(({ change }) => Object.values(releases.safeParse(change).data ?? {}).flatMap((one) => one ?? []))

const flagFiles = z.object({
  files: z.array(z.object({ path: z.string(), edits: z.array(z.object({ key: z.string(), value: z.string() })) })),
})

export interface FlagSet {
  target: string
  path: string
  key: string
  value: string
}

export const flagsSetBy = (changes: readonly RunChange[]): FlagSet[] =>
  changes
    .filter(({ operation }) => operation === k3sFlags.name)
    .flatMap(({ target, change }) =>
      (flagFiles.safeParse(change).data?.files ?? []).flatMap(({ path, edits }) =>
        edits.map((edit) => ({ target, path, ...edit })),
      ),
    )

/** The values after the undo. @param undone the newest first. Each has the values that it found before those that it set */
export function restoredValues(undone: readonly RunChange[]): Values | undefined {
  const text = undone.flatMap((one) => releasesIn([one])[0]?.values ?? []).at(-1)
  return text === undefined ? undefined : Object(parsedYaml(text))
}
