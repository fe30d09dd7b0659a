/**
 * The archives in `agent/images`. K3s imports them at each start, before its kubelet runs, unless the file `.cache.json` there
 * lists them: pkg/agent/containerd/watcher.go.
 */
import { z } from 'zod'
import { shellFile } from '../../base/shell-file.ts'
import type { Family } from '../../model/facts/family.ts'

export const archivesSchema = z.object({
  sizeBytes: z.number(),
  /** K3s has written `.cache.json`. */
  isCached: z.boolean(),
  /** A run has created that file, and will delete it. */
  isHeld: z.boolean(),
  /** There are archives, and the time of none has a fraction of a second. Also absent in facts of an older version. */
  hasWholeSeconds: z.literal(true).exactOptional(),
})
type Archives = z.infer<typeof archivesSchema>

declare module '../../model/facts/facts.ts' {
  interface NodeFacts {
    archives?: Archives
  }
}

export const archivesFamily: Family<Archives> = {
  script: shellFile(import.meta.url, './read-archives.sh'),
  parse(sections) {
    // K3s imports nothing from a folder that root can't enter.
    const lines = (sections.optional('archives.files') ?? '').split('\n')
    const files = lines.filter((line) => /^\d+ /.test(line))
    const hasWholeSeconds = files.length > 0 && !files.some((line) => /\.0*[1-9]/.test(line))
    return {
      sizeBytes: files.reduce((sum, line) => sum + Number.parseInt(line, 10), 0),
      isCached: lines.includes('cached'),
      isHeld: lines.includes('held'),
      ...(hasWholeSeconds && { hasWholeSeconds }),
    }
  },
}
