/** The files in a server's folder `server/manifests`. K3s applies all of them at each start: pkg/deploy/controller.go. */
import { basename } from 'node:path'
import { z } from 'zod'
import { shellFile } from '../../base/shell-file.ts'
import { sha256 as digestOfText } from '../../engine/json.ts'
import type { Family } from '../../model/facts/family.ts'

/**
 * The files that K3s applies, and the files `.skip` of its own manifests and of a run, which facts of an older version lack.
 * `path` is relative to the folder. null: they could not be listed, or are too many.
 */
export const manifestsSchema = z
  .array(
    z.object({
      path: z.string(),
      sha256: z.string(),
      modifiedMs: z.number(),
      /** The kinds of which the file has several objects. Absent: none, or not read. */
      repeats: z.array(z.object({ kind: z.string(), count: z.number() })).exactOptional(),
    }),
  )
  .nullable()
export type Manifest = NonNullable<z.infer<typeof manifestsSchema>>[number]

declare module '../../model/facts/facts.ts' {
  interface NodeFacts {
    manifests?: Manifest[] | null
  }
}

/** The script prints one more. */
export const mostManifests = 1_000

export const manifestsFamily: Family<Manifest[] | null> = {
  script: shellFile(import.meta.url, './read-manifests.sh'),
  parse(sections) {
    const listed = sections.optional('manifests.files')
    if (listed === null) return null
    const repeats = Map.groupBy(
      (sections.optional('manifests.repeats') ?? '').matchAll(/^(\d{1,9}) (\w+) (.+)$/gm),
      ([, , , path]) => path,
    )
    const files = [...listed.matchAll(/^(\d+) ([0-9a-f]{64}) (.+)$/gm)].map(([, seconds, sha256 = '', path = '']) => ({
      path,
      sha256,
      modifiedMs: Number(seconds) * 1000,
      ...(repeats.has(path) && {
        repeats: (repeats.get(path) ?? []).map(([, count, kind = '']) => ({ kind, count: Number(count) })),
      }),
    }))
    if (files.length > mostManifests) return null
    // A file NAME.skip makes K3s ignore NAME in every subfolder.
    const names = new Set(files.filter((file) => !isOurSkip(file)).map(({ path }) => basename(path)))
    const isApplied = (name: string) => !name.startsWith('.') && !name.endsWith('.skip') && !names.has(`${name}.skip`)
    const isOwnSkip = (name: string) => packaged.some((path) => skipOf(path) === name)
    return files
      .filter((file) => isApplied(basename(file.path)) || isOwnSkip(basename(file.path)) || isOurSkip(file))
      .sort((a, b) => (a.path < b.path ? -1 : 1))
  },
}

/** K3s tracks a manifest in an Addon object, and names that after the file, up to its first dot. */
export const addonOf = (path: string): string => basename(path).split('.')[0] ?? ''

/** The manifests that come with K3s. K3s writes them at each start, also if they were deleted: pkg/deploy/stage.go. */
export const packaged: readonly string[] = [
  ...['ccm', 'coredns', 'local-storage', 'rolebindings', 'runtimes', 'traefik'],
  ...[
    'aggregated-metrics-reader',
    'auth-delegator',
    'auth-reader',
    'metrics-apiservice',
    'metrics-server-deployment',
    'metrics-server-service',
    'resource-reader',
  ].map((name) => `metrics-server/${name}`),
].map((name) => `${name}.yaml`)

export const skipOf = (path: string): string => `${basename(path)}.skip`

/** The one line of a file `.skip` that a run writes. Later releases find such files by it, so it never changes. */
export const skipText = 'cni-migrate keeps K3s from undoing your edits, and deletes this file at the end of its run.'
const skipDigest = digestOfText(`${skipText}\n`)

export const ourSkip = (name: string): Manifest => ({ path: skipOf(name), sha256: skipDigest, modifiedMs: 0 })
export const isOurSkip = ({ path, sha256 }: Manifest): boolean => path.endsWith('.skip') && sha256 === skipDigest
