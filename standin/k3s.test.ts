import { spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { paths } from './context.ts'
import { version } from './settings.ts'

const script = readFileSync(new URL('k3s.sh', import.meta.url), 'utf8')

test('it starts its program in the folder that the lab shares', () => {
  expect(script).toContain(`exec ${paths.node} ${paths.app}/standin/k3s.ts`)
})

test('the stand-in for K3s knows by which name it was started', () => {
  expect(script).toMatch(/^STANDIN_ARGV0=\$\{0##\*\/\} exec \S+ \S+\/k3s\.ts "\$@"$/m)
})

test('the stand-in for K3s prints its version without starting Node.js', () => {
  const run = (name: string) => spawnSync('sh', ['-c', script, name, '--version'], { encoding: 'utf8' })
  expect(run('/usr/local/bin/k3s').stdout).toBe(`k3s version ${version} (practice)\ngo version go1.24.12\n`)
  expect(run('/usr/local/bin/crictl').status).not.toBe(0)
})
