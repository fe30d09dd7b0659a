import { readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { generatedFiles } from '../../packaging/reference/write.ts'

test.each(await generatedFiles())('%s follows the source', (path, text) => {
  expect(readFileSync(path, 'utf8'), 'run: npm run schema').toBe(text)
})
