import { expect, test } from 'vitest'
import { runFolder, unitName } from '../../../src/access/ssh/state-folder.ts'

test('units and folders have safe names, and different runs have different ones', () => {
  expect(unitName('r1', 'guard')).toBe('cni-migrate-r1-guard')
  expect(unitName('r/1', 'guard')).toMatch(/^cni-migrate-r_1-[0-9a-f]{8}-guard$/)
  expect(runFolder('r/1')).not.toBe(runFolder('r_1'))
})
