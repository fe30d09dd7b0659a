import { existsSync, globSync, readFileSync } from 'node:fs'
import { dirname, join, normalize } from 'node:path'
import { fileURLToPath } from 'node:url'
import { expect, test } from 'vitest'

const root = fileURLToPath(new URL('../..', import.meta.url))
const ignored = /^(\..+|node_modules|dist|fixtures)$/
const find = (pattern: string) => globSync(pattern, { cwd: root, exclude: (name) => ignored.test(name) }).sort()
const read = (file: string) => readFileSync(join(root, file), 'utf8')

/** GitHub's anchors of a page's headings: lower case, no punctuation, a hyphen for each space, a number for repeated ones. */
function anchorsOf(markdown: string): Set<string> {
  const anchors = new Set<string>()
  for (const [, heading = ''] of withoutCode(markdown).matchAll(/^#{1,6} +(.+?)(?: +#+)?$/gm)) {
    const text = heading.replace(/!?\[([^\]]*)\]\([^)]*\)/g, '$1').toLowerCase()
    const slug = text.replace(/[^\p{L}\p{M}\p{N}\p{Pc} -]/gu, '').replaceAll(' ', '-')
    let anchor = slug
    for (let number = 1; anchors.has(anchor); number++) anchor = `${slug}-${number}`
    anchors.add(anchor)
  }
  return anchors
}

/** Lines stay where they are. Headings keep the text of their inline code. */
const withoutCode = (markdown: string) =>
  markdown
    .replace(/^( *)(```+|~~~+)[\s\S]*?^ *\2.*$/gm, (block) => block.replace(/.+/g, ''))
    .replace(/^(?!#).*$/gm, (line) => line.replace(/`[^`]*`/g, ''))

interface Link {
  line: number
  target: string
}

const matchesIn = (text: string, pattern: RegExp): Link[] =>
  text
    .split('\n')
    .flatMap((line, index) => [...line.matchAll(pattern)].map(([, target = '']) => ({ line: index + 1, target })))

/** Of `[text](target)` and `[name]: target`. */
const linksIn = (markdown: string): Link[] =>
  matchesIn(withoutCode(markdown), /(?:\]\(|^ {0,3}\[[^\]]+\]: +)<?([^\s)>]+)/g).filter(
    ({ target }) => !/^[a-z][a-z+.-]*:/i.test(target),
  )

/** `[k3s#7244]`, whose address stands at the end of the page. */
const undefinedIn = (markdown: string): Link[] =>
  matchesIn(withoutCode(markdown), /\[([\w-]+#\d+)\](?![(:])/g).filter(
    ({ target }) => !markdown.includes(`\n[${target}]: `),
  )

const pages = new Map<string, Set<string>>()

function isDead(page: string, anchor: string | undefined): boolean {
  if (!existsSync(join(root, page))) return true
  if (anchor === undefined || !page.endsWith('.md')) return false
  const anchors = pages.get(page) ?? anchorsOf(read(page))
  pages.set(page, anchors)
  return !anchors.has(anchor)
}

test('every link in a page leads to a file and a heading that exist', () => {
  const files = find('**/*.md')
  expect(files).toContain('docs/symptoms.md')
  const dead = files.flatMap((file) => {
    const text = read(file)
    const links = linksIn(text).filter(({ target }) => {
      const [path = '', anchor] = decodeURI(target).split('#')
      const page = path === '' ? file : path.startsWith('/') ? path.slice(1) : normalize(join(dirname(file), path))
      return page.startsWith('..') || isDead(page, anchor)
    })
    return [...links, ...undefinedIn(text)].map(({ line, target }) => `${file}:${line}: ${target}`)
  })
  expect(dead).toEqual([])
})

test('every page that code mentions exists, with the heading', () => {
  const dead = find('{src,runbooks,test,bench,inventory}/**/*.{ts,sh,awk,pl,py,yaml}').flatMap((file) =>
    matchesIn(read(file), /\b(docs\/[\w./-]+\.md(?:#[\w-]+)?)/g)
      .filter(({ target }) => {
        const [page = '', anchor] = target.split('#')
        return isDead(page, anchor)
      })
      .map(({ line, target }) => `${file}:${line}: ${target}`),
  )
  expect(dead).toEqual([])
})

/** Files of K3s, and those of examples. */
const foreign = /^(k3s-[\w-]+\.sh|x(\.\w+)?\.test\.ts|ours\.ts|\.\/program\.awk)$/
const ourFiles = find('**/*.{ts,go,sh,awk,pl,py,yaml,yml,json}').map((file) => `/${file}`)

/** A name may lack the folders at its beginning: `flags.ts`, `k3s/flags.ts`. */
const missingIn = (file: string, text: string, named: RegExp): string[] =>
  matchesIn(text, named)
    .filter(({ target }) => !foreign.test(target) && !existsSync(join(root, target)))
    .filter(({ target }) => !ourFiles.some((one) => one.endsWith(`/${target.replace(/^(\.\.?\/)+/, '')}`)))
    .map(({ line, target }) => `${file}:${line}: ${target}`)

test('every file that a page names exists', () => {
  const withFolder =
    /(?<![\w./-])((?:src|runbooks|test|bench|inventory|node-program)\/[\w./-]*\.(?:ts|go|sh|ya?ml|json))\b/g
  const inCode = /`([\w./-]*\w\.(?:ts|go|sh|awk))`/g
  expect(missingIn('a.md', '`lock.ts`, `engine/lock.ts`, `base/lock.ts`', inCode)).toEqual(['a.md:1: base/lock.ts'])
  const pages = find('**/*.md').filter((file) => file !== 'CHANGELOG.md')
  expect(pages.flatMap((file) => [withFolder, inCode].flatMap((named) => missingIn(file, read(file), named)))).toEqual(
    [],
  )
})

test('every file that a comment names exists', () => {
  const named = /(?<![\w./:*-])([\w.][\w./-]*\w\.(?:ts|awk)|node-program\/[\w/]+\.go)\b/g
  const comments = (file: string) => read(file).replace(/^(?! *(\/\/|\/?\*|#)).*$/gm, '')
  const files = find('{src,runbooks,node-program}/**/*.{ts,go,sh}')
  expect(files.flatMap((file) => missingIn(file, comments(file), named))).toEqual([])
})

const month = 'January|February|March|April|May|June|July|August|September|October|November|December'
/** How a text tells what happened to the project, and not what the product is. */
const diaryMarks = [
  `\\d\\d? (?:${month})|(?:${month}) \\d\\d?|20\\d\\d-\\d\\d-\\d\\d`,
  '[Yy]esterday|[Rr]ecently|[Ll]ately|[Ll]ast (?:night|week|month|year)|[Tt]his (?:morning|week|session)|[Ff]or now',
  '[Ff]ormerly|[Pp]reviously|[Oo]riginally|(?<!\\b(?:is|are|be|was|were|been) )used to|turned out|(?:has|have) (?:since|now) been',
  '[Ww]e (?:then |first |now )?(?:[a-z]+ed(?<!eed)|found|saw|thought|had|made|wrote)|I',
  '(?:[Tt]he|[Oo]ur) (?:first|previous|old) (?:implementation|design|draft)|TODO|FIXME|(?:Update|UPDATE|Edit)(?=:)',
]
const diaryIn = (markdown: string) =>
  matchesIn(withoutCode(markdown), new RegExp(`\\b(${diaryMarks.join('|')})\\b(?!/)`, 'g'))

test('no page keeps a diary', () => {
  const entries = [...find('docs/**/*.md'), 'README.md', 'CONTRIBUTING.md', 'SECURITY.md'].flatMap((file) =>
    diaryIn(read(file)).map(({ line, target }) => `${file}:${line}: ${target}`),
  )
  expect(entries).toEqual([])
})

test('a diary is known also without its dates', () => {
  const entries = [
    'Measured on 3 March.',
    'The keeper used to poll every 5 s.',
    'We tried two tunnels first.',
    'It turned out to be the MTU.',
    'Previously, the plan had no digest.',
    'This has since been fixed.',
    'Update: it works with 1.20.',
  ]
  expect(entries.filter((entry) => diaryIn(entry).length === 0)).toEqual([])
  expect(diaryIn('The key is used to sign. Delete it when you no longer need it. Disk I/O is slow.')).toEqual([])
})

test("headings get GitHub's anchors", () => {
  const page = '# The `k3s` unit\n## install.sh\n## install.sh\n```\n# no heading\n```\n## Flags, [files](x.md) & more'
  expect([...anchorsOf(page)]).toEqual(['the-k3s-unit', 'installsh', 'installsh-1', 'flags-files--more'])
})
