import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { afterAll, expect, test } from 'vitest'
import { run } from '../../src/base/program.ts'

const folder = mkdtempSync(join(tmpdir(), 'alone-'))
afterAll(() => rmSync(folder, { recursive: true }))

const tell = `import { registerHooks } from 'node:module'
registerHooks({ resolve(...args) { const found = args[2](args[0], args[1]); console.error(found.url); return found } })`

async function loadedBy(...args: string[]): Promise<string[]> {
  const { stderr } = await run([
    process.execPath,
    '--import',
    `data:text/javascript,${encodeURIComponent(tell)}`,
    ...args,
  ])
  const ofProject = stderr.replaceAll(pathToFileURL(process.cwd()).pathname, '').split('\n')
  expect(ofProject).toContain('file:///src/base/errors.ts')
  return ofProject.filter((url) => /fleet|dbos|node_modules\/pg/.test(url))
}

test('one cluster loads nothing of the fleet', async () => {
  const inventory = join(folder, 'inventory.yaml')
  writeFileSync(
    inventory,
    'cluster: {name: a}\nnodes: [{name: s1, role: server, address: 127.0.0.1}]\ncilium: {version: 1.19.10}\n',
  )
  const resume = ['resume', '--yes', '-i', inventory, '--state-dir', folder]
  expect(await loadedBy('src/cli/main.js', ...resume)).toEqual([])
  expect(await loadedBy('src/index.ts')).toEqual([])
  expect(await loadedBy('src/cli/main.js', 'fleet', '--help')).toEqual(['file:///src/cli/fleet.ts'])
})
