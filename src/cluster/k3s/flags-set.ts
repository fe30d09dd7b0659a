/** Which flags the changes of a run have set. They may be those of an earlier release. Pure. */
import { z } from 'zod'
import type { RunChange } from '../../model/rules/rule.ts'
import type { FlagEdit } from './flag-edits.ts'
import { k3sFlags } from './flags.ts'

const flagFiles = z.object({
  files: z.array(z.object({ path: z.string(), edits: z.array(z.object({ key: z.string(), value: z.string() })) })),
})

export type FlagSet = FlagEdit & { target: string; path: string }

export const flagsSetBy = (changes: readonly RunChange[]): FlagSet[] =>
  changes
    .filter(({ operation }) => operation === k3sFlags.name)
    .flatMap(({ target, change }) =>
      (flagFiles.safeParse(change).data?.files ?? []).flatMap(({ path, edits }) =>
        edits.map((edit) => ({ target, path, ...edit })),
      ),
    )
