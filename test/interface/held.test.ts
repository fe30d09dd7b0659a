import { expect, test } from 'vitest'
import { held, parts } from './parts.ts'

test('no command, option, exit code, inventory key, step, operation, id of a finding, name of a harm or key of --json has gone', async () => {
  const today = new Set(await parts())
  expect(held()).toContain('command migrate rollback --to')
  expect(
    held().filter((part) => !today.has(part)),
    'People depend on these. Bring them back: CONTRIBUTING.md#what-must-keep-working',
  ).toEqual([])
})
