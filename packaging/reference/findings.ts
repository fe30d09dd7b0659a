import { globSync, readFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { code, table } from './markdown.ts'

const root = fileURLToPath(new URL('../../', import.meta.url))
const literal = String.raw`('[^'\n]+'|"[^"\n]+"|\x60[^\x60\n]+\x60)`
/** The engine stands below `about`, so it writes its one finding itself. */
const forms = [String.raw`\babout\(\s*'([^']+)',\s*${literal}`, `id: '([^']+)', title: ${literal}, level:`]

/** The checks that the source names, sorted by id. An id can have several titles. `*` stands for what is filled in. */
export function findingsInSource(): { id: string; title: string; file: string }[] {
  const found = globSync('{src,runbooks}/**/*.ts', { cwd: root })
    .sort()
    .flatMap((file) => {
      const source = readFileSync(root + file, 'utf8')
      return forms
        .flatMap((form) => [...source.matchAll(new RegExp(form, 'g'))])
        .map(([, id = '', quoted = '']) => ({ id, title: quoted.slice(1, -1).replaceAll(/\$\{[^}]*\}/g, '*'), file }))
    })
  return found.toSorted((a, b) => a.id.localeCompare(b.id, 'en'))
}

export function findingTable(): string {
  const rows = [...Map.groupBy(findingsInSource(), ({ id }) => id)].map(([id, found]) => {
    const titles = new Set(found.map(({ title }) => title.replaceAll('*', '…')))
    return [code(id), [...titles].join('; ')]
  })
  return table(['id', 'what is checked'], rows)
}
