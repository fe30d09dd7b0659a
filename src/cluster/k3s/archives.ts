/**
 * The archives in `agent/images`. K3s imports them at each start, before its kubelet runs, unless the file `.cache.json` there
 * lists them: pkg/agent/containerd/watcher.go.
 */
import { z } from 'zod'
import { shellFile } from '../../base/shell-file.ts'
import type { Family } from '../../model/facts/family.ts'

/** `isCached`: K3s has written `.cache.json`. `isHeld`: a run has created that file, and will delete it. */
export const archivesSchema = z.object({ sizeBytes: z.number(), isCached: z.boolean(), isHeld: z.boolean() })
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
    return {
      sizeBytes: lines.filter((line) => /^\d+$/.test(line)).reduce((sum, line) => sum + Number(line), 0),
      isCached: lines.includes('cached'),
      isHeld: lines.includes('held'),
    }
  },
}
