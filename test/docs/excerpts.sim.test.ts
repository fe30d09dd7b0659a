import { readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { from, joined, lastLines } from './excerpts/play.ts'
import { stories } from './excerpts/stories.ts'
import { pagesWithExcerpts, withExcerpts } from './excerpts/write.ts'

test('the output in the manual is what the simulated runs print', async () => {
  for (const [path, text] of await pagesWithExcerpts())
    expect(readFileSync(path, 'utf8'), `${path}: run npm run schema`).toBe(text)
})

test('a story runs each command of the first move, except those that need SSH or real files', () => {
  const page = readFileSync('docs/move.md', 'utf8')
  const shown = [...page.matchAll(/```sh\n *(migrate .*)\n/g)].map(([, command]) => command)
  const played = stories.move.events.map((event) => Object(event).run)
  expect(shown.filter((command) => !played.includes(command))).toEqual([
    'migrate init 192.168.1.11',
    'migrate baseline',
    'migrate report',
  ])
})

test('an excerpt is indented like its mark, and an unknown name is refused', () => {
  const page = '1. Look:\n\n   <!-- Excerpt a -->\n   <!-- End -->\n'
  expect(withExcerpts(page, new Map([['a', 'one\n\ntwo']]))).toContain('   ```text\n   one\n\n   two\n   ```\n')
  expect(() => withExcerpts(page, new Map())).toThrow('has the excerpt a')
})

test('a cut marks what it leaves out, and fails if its line is gone', () => {
  const lines = ['a', 'b', 'c', 'd']
  expect(joined(from(/a/, /c/), lastLines(1))(lines)).toEqual(['a', 'b', '[…]', 'd'])
  expect(() => from(/e/)(lines)).toThrow('no line matches')
})
