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

/** Of several titles of an id, the shortest in which nothing is filled in is the most general. */
export function findingTable(): string {
  const rows = [...Map.groupBy(findingsInSource(), ({ id }) => id)].map(([id, found]) => {
    const titles = found.map(({ title }) => title).toSorted((a, b) => a.length - b.length)
    const general = titles.find((title) => !title.includes('*')) ?? titles[0] ?? ''
    return [code(id), general.replaceAll('*', '…')]
  })
  return table(['id', 'what is checked'], rows)
}
