import { link, readdir, rm } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { z } from 'zod'
import { hasErrno, InputError, messageOf, nullIfMissing } from '../../base/errors.ts'
import { readSaved } from '../../base/files/read.ts'
import { textOf } from '../../base/files/text.ts'
import { parseJson, untilFirstIssue } from '../../base/nesting.ts'
import { ignoreInGit, makeFolder, syncFolder, writeDurably } from '../../engine/durable-file.ts'
import { refuseLaterFormat, refuseOtherKind } from '../../engine/formats.ts'
import { refuseOthers, refuseWritableByOthers } from '../../engine/own-file.ts'
import type { Inventory } from '../../inventory/schema.ts'
import { type Evidence, evidenceSchema } from './evidence.ts'

/** `baseline`: saved by `migrate baseline`. `after`: saved by `migrate verify`, which compares it with a baseline. */
export type EvidenceKind = 'baseline' | 'after'

/** `20261121T131500.123Z.json` or `20261121T131500.123Z-after.json` */
const kindOf = (name: string): EvidenceKind | null => {
  const [known, after] = /^\d{8}T\d{6}\.\d{3}Z(-after)?\.json$/.exec(name) ?? []
  return known === undefined ? null : after === undefined ? 'baseline' : 'after'
}
const nameOf = (ms: number, kind: EvidenceKind) =>
  `${new Date(ms).toISOString().replaceAll(/[-:]/g, '')}${kind === 'after' ? '-after' : ''}.json`

/** The saved evidence of one cluster: `.migrate/<cluster>/baselines/<time>.json`, and `<time>-after.json` of verify. */
export function openBaselines(stateDir: string, cluster: string) {
  const folder = join(stateDir, cluster, 'baselines')
  /** All files, the oldest first. */
  const all = async () => {
    await refuseWritableByOthers(folder)
    const names = (await readdir(folder).catch(nullIfMissing)) ?? []
    return names.sort().flatMap((name) => {
      const kind = kindOf(name)
      return kind === null ? [] : [{ file: join(folder, name), kind }]
    })
  }
  return {
    folder,
    /**
     * Saves the evidence under its start time, with mode 0600, and returns the file's path.
     * @throws InputError if there is already a file for this time and kind
     */
    async save(evidence: Evidence, kind: EvidenceKind) {
      await makeFolder(folder)
      await refuseWritableByOthers(folder)
      await ignoreInGit(dirname(folder))
      const path = join(folder, nameOf(evidence.fromMs, kind))
      const newFile = `${path}.new`
      await writeDurably(newFile, `${JSON.stringify(evidence)}\n`)
      try {
        // Unlike a rename, a link does not replace an existing file.
        await link(newFile, path)
      } catch (cause) {
        if (!hasErrno(cause, 'EEXIST')) throw cause
        throw new InputError(`${path} already exists and was not overwritten`, {}, cause)
      } finally {
        await rm(newFile)
      }
      await syncFolder(folder)
      return path
    },
    all,
    newest: async () => (await all()).findLast(({ kind }) => kind === 'baseline')?.file ?? null,
  }
}

/**
 * Reads a file that `migrate baseline` or `migrate verify` saved.
 * @param cluster name of the cluster that it must belong to
 * @throws InputError if the file is not readable, not valid, of another cluster, or writable by others
 */
export async function readBaseline(path: string, cluster: string): Promise<Evidence> {
  const next = 'Record a new one: migrate baseline'
  let value: unknown
  try {
    value = parseJson(textOf(readSaved(path, refuseOthers), path))
  } catch (cause) {
    if (cause instanceof InputError) throw cause
    const why = messageOf(cause)
    throw new InputError(`the baseline ${path} cannot be read: ${why}`, { next }, cause)
  }
  refuseLaterFormat('baseline', path, value)
  refuseOtherKind('baseline', path, value, next)
  const result = evidenceSchema.safeParse(value, untilFirstIssue)
  if (!result.success) throw new InputError(`${path} is not a baseline:\n${z.prettifyError(result.error)}`, { next })
  if (result.data.cluster !== cluster)
    throw new InputError(`the baseline ${path} is for the cluster ${result.data.cluster}, not for ${cluster}`, { next })
  return result.data
}

/** @throws InputError as `readBaseline` */
export async function newestBaseline({ stateDir, cluster }: Inventory): Promise<Evidence | undefined> {
  const file = await openBaselines(stateDir, cluster.name).newest()
  return file === null ? undefined : await readBaseline(file, cluster.name)
}

export const ifUnreadable = (error: unknown): undefined => {
  if (!(error instanceof InputError)) throw error
}

/** The cluster in the newest baseline. undefined: there is none. A plan needs none, and warns of a damaged one with its flows. */
export const storedBaseline = async (inventory: Inventory): Promise<Evidence['facts'] | undefined> =>
  (await newestBaseline(inventory).catch(ifUnreadable))?.facts
