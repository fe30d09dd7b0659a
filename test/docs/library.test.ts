import { readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { held, libraryParts } from '../interface/parts.ts'

const read = (path: string) => readFileSync(new URL(`../../${path}`, import.meta.url), 'utf8')

test('every export is held, and the pages name those of the main entry', () => {
  const parts = libraryParts()
  expect(parts).toContain('export cni-migrate type StepContext')
  expect(
    parts.filter((part) => !held().includes(part)),
    'run: node test/interface/parts.ts',
  ).toEqual([])
  const names = parts.filter((part) => part.startsWith('export cni-migrate ')).map((part) => part.split(/[ .]/).at(-1))
  const page = read('docs/library.md') + read('docs/reference/library.md')
  expect(names.filter((name) => !new RegExp(`(\`|## )${name}\\b`).test(page))).toEqual([])
})

test("the page's step is the one of the example that is run", () => {
  const [step] = /^const keepalive = .*?^\}\)$/ms.exec(read('examples/sysctl.ts'))
  expect(read('docs/library.md')).toContain(step)
})
