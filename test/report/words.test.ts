/** CONTRIBUTING.md#style: people read the field's words. Ids and stored keys keep the old ones; they have no spaces, so they are passed over. */
import { globSync, readFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { expect, test } from 'vitest'
import { parseAst } from 'vitest/node'

const root = fileURLToPath(new URL('../../', import.meta.url))

const ours: Record<string, RegExp> = {
  rollback: /\bway back\b/i,
  healthy: /\b(is|are|be|not) whole\b/i,
  down: /\b(is|are|was|were|be|stays?) away\b/i,
  heartbeat: /\bheard\b/i,
  MTU: /\bpacket sizes?\b/i,
  interface: /(?<!\bip (-\w+ )?|[-=])\blinks?\b|\bnetwork devices?\b/i,
  unreachable: /\b(is|are|were) silent\b|\bsilent nodes?\b/i,
}

function textsIn(node: unknown): string[] {
  if (typeof node !== 'object' || node === null) return []
  const { type, value } = node as { type?: string; value?: unknown }
  if (type === 'Literal') return typeof value === 'string' ? [value] : []
  if (type === 'TemplateElement') return [(value as { raw: string }).raw]
  return Object.values(node).flatMap(textsIn)
}

const wordsOf = (text: string) => Object.keys(ours).filter((word) => ours[word]?.test(text))

function complaints(source: string): string[] {
  if (wordsOf(source).length === 0) return []
  return textsIn(parseAst(source, { lang: 'ts' }))
    .filter((text) => text.includes(' '))
    .flatMap((text) => wordsOf(text).map((word) => `write "${word}" in: ${text}`))
}

test('our own words are found in texts, and not in ids, commands or comments', () => {
  const source = `// the way back
    const step = { id: 'cluster-way-back', title: 'The cluster is whole', fix: 'run ip -d link show' }
    const said = (name: string) => \`\${name} has no link\``
  expect(complaints(source)).toEqual(['write "healthy" in: The cluster is whole', 'write "interface" in:  has no link'])
})

test('no text of the product has them', () => {
  const files = globSync(['src/**/*.ts', 'runbooks/*.ts', 'examples/**/*.ts'], { cwd: root })
  const found = files.flatMap((file) => complaints(readFileSync(root + file, 'utf8')).map((text) => `${file}: ${text}`))
  expect(files).toContain('src/cli/commands.ts')
  expect(found).toEqual([])
})
