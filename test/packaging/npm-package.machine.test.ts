import { cpSync, globSync, mkdirSync, mkdtempSync, rmSync, statSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { beforeAll, expect, onTestFinished, test } from 'vitest'
import manifest from '../../package.json' with { type: 'json' }
import { mustRun, run } from '../../src/base/program.ts'
import { nodeFamilies } from '../../src/collect/families.ts'
import { clusterFamilies } from '../../src/model/facts/facts.ts'

const cwd = fileURLToPath(new URL('../..', import.meta.url))
const changedMs = (path: string) => statSync(join(cwd, path), { throwIfNoEntry: false })?.mtimeMs ?? 0

// `npm ci` and `npm pack` build too. The man page is the last file of a build.
beforeAll(async () => {
  const sources = globSync(['{src,runbooks,packaging}/**', '{package,package-lock,tsconfig*}.json'], { cwd })
  if (Math.max(...sources.map(changedMs)) >= changedMs('dist/cni-migrate.1'))
    await mustRun(['npm', 'run', 'build'], { cwd })
})

test("the package's types fit the examples, and have every family of facts", async () => {
  const project = mkdtempSync(join(tmpdir(), 'runbook-'))
  onTestFinished(() => rmSync(project, { recursive: true }))
  mkdirSync(join(project, 'node_modules'))
  symlinkSync(cwd, join(project, 'node_modules/cni-migrate'))
  const reads = [
    ...nodeFamilies.map((name) => `facts.nodes.s1?.${name}`),
    ...clusterFamilies.map((name) => `facts.${name}`),
  ]
  writeFileSync(
    join(project, 'runbook.mts'),
    `import type { RunbookContext } from 'cni-migrate'
    export const read = ({ facts }: RunbookContext) => [${reads}]
    // @ts-expect-error
    export const misspelt = ({ facts }: RunbookContext) => facts.nodes.s1?.kernal`,
  )
  cpSync(join(cwd, 'examples'), join(project, 'examples'), { recursive: true })
  symlinkSync(join(cwd, 'node_modules/@types'), join(project, 'node_modules/@types'))
  writeFileSync(join(project, 'package.json'), '{ "type": "module" }')
  const files = ['runbook.mts', ...globSync('examples/*.ts', { cwd: project })]
  const options = '--noEmit --strict --skipLibCheck --module nodenext --allowImportingTsExtensions --types node'
  const checked = await run([join(cwd, 'node_modules/.bin/tsc'), ...options.split(' '), ...files], { cwd: project })
  expect(checked).toMatchObject({ code: 0, stdout: '' })
})

test('the command of the npm package starts, and tells a Node that is too old which one it needs', async () => {
  expect(await mustRun([process.execPath, 'dist/src/cli/main.js', '--help'], { cwd })).toContain('Usage')

  const asNode = (version: string) => {
    const pretend = `data:text/javascript,Object.defineProperty(process.versions, 'node', { value: '${version}' })`
    return run([process.execPath, '--import', pretend, 'dist/src/cli/main.js', '--version'], { cwd })
  }
  const needed = manifest.engines.node.replace('>=', '')
  expect(await asNode(`${needed}.0.0`)).toMatchObject({ code: 0 })
  expect(await asNode('25.9.0')).toMatchObject({
    code: 2,
    stderr: expect.stringContaining(`needs Node.js ${needed} or later`),
  })
})
