import { z } from 'zod'
import { textOf } from '../../access/ssh/text.ts'
import { FailedError } from '../../base/errors.ts'
import { shellFile } from '../../base/shell-file.ts'
import type { Family } from '../../model/facts/family.ts'
import { pathSchema } from '../../model/facts/names.ts'
import { inTwos } from './lines.ts'

const cniFileSchema = z.object({
  path: pathSchema,
  type: z.enum(['file', 'dir', 'link']),
  sizeBytes: z.number(),
  mode: z.number(),
  /** For configuration files of up to 64 KiB; null for others. */
  text: z.string().nullable(),
  /** For the same files: see `shownDigest`. */
  sha256: z.string().nullable(),
})

/** By path: the files and folders of CNI plugins, flannel and Cilium. read-cni.sh lists the places. */
export const cniSchema = z.object({ files: z.record(pathSchema, cniFileSchema) })
export type CniFacts = z.infer<typeof cniSchema>

declare module '../../model/facts/facts.ts' {
  interface NodeFacts {
    cni: CniFacts
  }
}

const types: Readonly<Record<string, CniFacts['files'][string]['type']>> = { f: 'file', d: 'dir', l: 'link' }

export const cniFamily: Family<CniFacts> = {
  script: shellFile(import.meta.url, './read-cni.sh'),
  parse(sections) {
    const texts = new Map(inTwos(sections.fields('cni.texts')))
    // `sha256sum -z`: digest, two characters, path.
    const digests = new Map(sections.fields('cni.digests').map((one) => [one.slice(66), one.slice(0, 64)]))
    const files: CniFacts['files'] = {}
    for (const [described, path] of inTwos(sections.fields('cni.list'))) {
      const [, kind, mode, sizeBytes] = /^(\S) ([0-7]+) (\d+)$/.exec(described) ?? []
      if (sizeBytes === undefined) throw new FailedError(`cni.list: expected type, mode and size of ${path}`)
      const type = types[kind ?? '']
      // The private keys of WireGuard, flannel's and Cilium's, are none of our business.
      if (type === undefined || path.endsWith('key')) continue
      const text = texts.get(path)
      files[path] = {
        path,
        type,
        sizeBytes: Number(sizeBytes),
        mode: Number.parseInt(mode ?? '', 8),
        text: text === undefined ? null : textOf(Buffer.from(text, 'base64')),
        sha256: digests.get(path) ?? null,
      }
    }
    return { files }
  },
}
