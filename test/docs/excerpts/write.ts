/**
 * The second half of `npm run schema`: writes the output of simulated runs into the pages that ask for it.
 * With the name of a story, it writes nothing, and prints that story's whole screens.
 */
import { globSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { excerptsOf } from './play.ts'
import { stories } from './stories.ts'

const root = join(import.meta.dirname, '../../..')
const marked = /^( *)<!-- Excerpt (\S+) -->\n.*?^ *<!-- End -->$/gms

/** An excerpt is indented like its first mark, so it can stand in a numbered list. */
export const withExcerpts = (page: string, excerpts: ReadonlyMap<string, string>): string =>
  page.replace(marked, (_, indent: string, name: string) => {
    const text = excerpts.get(name)
    if (text === undefined) throw new Error(`no story in test/docs/excerpts/stories.ts has the excerpt ${name}`)
    const lines = [`<!-- Excerpt ${name} -->`, '```text', ...text.split('\n'), '```', '<!-- End -->']
    return lines.map((line) => line && indent + line).join('\n')
  })

export async function pagesWithExcerpts(): Promise<[path: string, text: string][]> {
  const excerpts = new Map<string, string>()
  for (const story of Object.values(stories))
    for (const [name, text] of await excerptsOf(story)) {
      if (excerpts.has(name)) throw new Error(`two excerpts have the name ${name}`)
      excerpts.set(name, text)
    }
  return globSync(['README.md', 'docs/*.md'], { cwd: root }).flatMap((file) => {
    const page = readFileSync(join(root, file), 'utf8')
    return page.includes('<!-- Excerpt ') ? [[join(root, file), withExcerpts(page, excerpts)]] : []
  })
}

if (import.meta.main) {
  const [name] = process.argv.slice(2)
  if (name === undefined) for (const [path, text] of await pagesWithExcerpts()) writeFileSync(path, text)
  else if (Object.hasOwn(stories, name)) await excerptsOf(stories[name], console.log)
  else throw new Error(`there is no story ${name}. These exist: ${Object.keys(stories).join(', ')}`)
}
