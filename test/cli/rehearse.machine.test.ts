import { tmpdir } from 'node:os'
import { fileURLToPath } from 'node:url'
import { expect, test } from 'vitest'
import { typed } from '../stored/samples.ts'

const lab = fileURLToPath(new URL('../../inventory/lab.yaml', import.meta.url))

test('a rehearsal with a real K3s needs a packed chart, and says how to get one', async () => {
  const { code, stderr } = await typed([
    'rehearse',
    '--name',
    'no-chart',
    '-i',
    lab,
    '--facts',
    'facts.json',
    '--k3s',
    'k3s',
    '--images',
    tmpdir(),
  ])
  expect(code).toBe(2)
  expect(stderr).toMatch(/lab\.yaml: with --k3s, cilium\.chart must be a file.*next: helm pull cilium --version/s)
})
