import { fileURLToPath } from 'node:url'
import { expect, test } from 'vitest'
import manifest from '../../package.json' with { type: 'json' }
import { mustRun, run } from '../../src/base/program.ts'

test('the command of the npm package starts, and tells a Node that is too old which one it needs', async () => {
  const cwd = fileURLToPath(new URL('../..', import.meta.url))
  await mustRun(['npm', 'run', 'build'], { cwd })
  expect(await mustRun([process.execPath, 'dist/src/cli/main.js', '--help'], { cwd })).toContain('Usage')

  const asNode = (version: string) => {
    const pretend = `data:text/javascript,Object.defineProperty(process.versions, 'node', { value: '${version}' })`
    return run([process.execPath, '--import', pretend, 'dist/src/cli/main.js', '--version'], { cwd })
  }
  const needed = manifest.engines.node.replace('>=', '')
  expect(await asNode(`${needed}.0`)).toMatchObject({ code: 0 })
  expect(await asNode('22.18.0')).toMatchObject({
    code: 2,
    stderr: expect.stringContaining(`needs Node.js ${needed} or later`),
  })
})
