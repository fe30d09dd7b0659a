/** Runbook files in a folder without node_modules. No node is contacted: the facts are saved, or the file is refused before. */

import { chmodSync, cpSync, existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { openCluster } from '../../src/index.ts'
import { loadInventory } from '../../src/inventory/load.ts'
import { withPodCidr } from '../../src/inventory/move.ts'
import { fileOfRun } from '../../src/run/chosen-runbook.ts'
import { runJob } from '../../src/run/jobs.ts'
import { choose, planFrom, readPlan } from '../../src/run/planning.ts'
import { typed } from '../stored/samples.ts'
import { someFacts } from '../support/some-facts.ts'

const root = fileURLToPath(new URL('../..', import.meta.url))
let folder: string
const path = (name: string) => join(folder, name)
function put(name: string, text: string) {
  mkdirSync(dirname(path(name)), { recursive: true })
  writeFileSync(path(name), text, { mode: 0o644 })
  return path(name)
}
beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'runbook-file-'))
  const { nodes } = someFacts()
  const listed = Object.values(nodes).map(({ name, address, unit }) => ({ name, address, role: unit.role }))
  const settings = ['cluster: { name: lab }', `nodes: ${JSON.stringify(listed)}`, 'cilium: { version: 1.17.6 }']
  // Even a command that should have been refused stays on this machine.
  put('ssh_config', 'HostName 127.0.0.1\nPort 1\n')
  put('inventory.yaml', [...settings, 'ssh: { configFile: ssh_config }'].join('\n'))
  put('facts.json', JSON.stringify({ ...someFacts(), cluster: 'lab' }))
  put('title.ts', "export const title: string = 'It is up'")
})
afterEach(() => rmSync(folder, { recursive: true }))

const migrate = (...args: string[]) => typed([...args, '-i', path('inventory.yaml')])
const plan = (...args: string[]) => migrate('plan', '--facts', path('facts.json'), ...args)
const inventory = () => loadInventory(path('inventory.yaml'), { checkFiles: false })
const nameInInventory = (name: string) => writeFileSync(path('inventory.yaml'), `\nrunbook: ${name}\n`, { flag: 'a' })

const head = `import { check, runbooks, secret, step, z } from 'cni-migrate'
import { title } from './title.ts'
const base = runbooks['k3s-flannel-to-cilium'], up = (id: string) => check({ id, title, passes: () => true })
`
/** `rest` begins in line 4. */
const ours = (rest = "export default base.insertAfter('pods', up('up'))") => put('ours.ts', `${head}${rest}\n`)

test('steps are inserted where they were asked for, in the order written, and the plan has the digests', async () => {
  const file = ours(
    "export default base.insertAfter('flags', up('a'), up('b')).insertAfter('flags', up('c')).insertBefore('flags', up('d'))",
  )
  const { steps, source } = JSON.parse((await plan('--runbook', file, '--json')).stdout)
  const inPhase = steps.filter(({ phaseId }) => phaseId === 'flags').map(({ stepId }) => stepId)
  expect(inPhase).toEqual(['d', 'flags', 'a', 'b', 'c'])
  expect(source.map((one) => one.path)).toEqual(['ours.ts', 'title.ts'])
})

test('a built-in runbook with inserted steps still refuses a pod range that does not fit it', async () => {
  const kept = { ...inventory(), cilium: { ...inventory().cilium, ...withPodCidr('keep') } }
  await expect(choose(kept, ours(), {})).rejects.toThrow('restarts pods into a new range')
})

describe('options come from the schema', () => {
  const withOptions = (shape: string) => ours(`export default base.withOptions(z.object({ ${shape} }))`)

  test('with their types, also when the inventory names the file', async () => {
    withOptions('appUrl: z.url(), count: z.int(), wait: z.boolean().default(true), to: z.array(z.string())')
    nameInInventory('./ours.ts')
    const args = ['--app-url', 'http://a/', '--count', '3', '--no-wait', '--to', 'x', '--to', 'y', '--json']
    const { params } = JSON.parse((await plan(...args)).stdout)
    expect(params).toEqual({ order: 'staged', appUrl: 'http://a/', count: 3, wait: false, to: ['x', 'y'] })
  })

  test('and stand in the help', async () => {
    const file = withOptions("appUrl: z.url().describe('where it answers')")
    expect((await plan('--runbook', file, '--help')).stdout).toMatch(/--app-url <value> +where it answers/)
  })

  test.each([
    ['count: z.int()', ['--count', 'many'], 'needs a valid --count'],
    ['count: z.int()', [], 'needs a valid --count'],
    ['token: z.string()', ['--token', 'abc'], "--token's value looks like a secret"],
    ['output: z.string()', [], 'its option output is also an option of migrate plan'],
    ['order: z.string()', [], 'already has an option'],
    [
      'name: z.string().transform((name) => name + name)',
      ['--name', 'a'],
      'changes the values of its options each time',
    ],
  ])('and are refused: %s %j', async (shape, args, message) => {
    const refused = await plan('--runbook', withOptions(shape), ...args)
    expect(refused).toMatchObject({ code: 2, stderr: expect.stringContaining(message) })
  })
})

test.each([
  ['const a = = 1', 'ours.ts:4: '],
  ['enum A { b }', 'ours.ts:4: TypeScript enum is not supported'],
  ['nothing.here()', 'ours.ts:4: nothing is not defined'],
  ["import { stpe } from 'cni-migrate'", /ours\.ts:4: .*'stpe'/],
  ["import './gone.ts'", /ours\.ts:4: .*gone\.ts cannot be read/],
  ["import './title'", /ours\.ts:4: .*is not a \.ts/],
  ["import 'not-installed'", "ours.ts:4: Cannot find package 'not-installed'"],
  ['export default {}', 'ours.ts: its default export is not a runbook'],
  ["step({ id: 'a', title, on: 'nodes', read() {}, isDone() {}, apply() {} })", 'ours.ts:4: step: undo: expected a'],
  ["check({ id: 'a', title, pases() {} })", 'ours.ts:4: check: Unrecognized key: "pases"'],
  ['secret(process.env.NOT_SET_ANYWHERE)', 'ours.ts:4: the secret is missing'],
  ["export default base.insertBefore('flag', up('a'))", /ours\.ts:4: .* no step "flag" .*\n.*Name one of its steps/],
  ["export default base.insertBefore('pods', up('flags'))", /ours\.ts:3: .* two steps with the id "flags"/],
  ["export default base.remove('backup')", "ours.ts:4: backup can't be removed or replaced"],
  ["export default base.insertBefore('pods', undefined)", 'ours.ts:4: expected a step, but found undefined'],
  ["export default base.insertBefore('pods', ({ facts }) => facts.no.where)", 'ours.ts:4: Cannot read properties'],
])('a wrong runbook gets one error with its line: %s', async (rest, message) => {
  const { code, stderr } = await plan('--runbook', ours(rest))
  expect(stderr).toMatch(message)
  expect([code, stderr.match(/^error: /gm).length]).toEqual([2, 1])
})

test.each(['ours.ts', 'title.ts'])('%s is refused when others can change it, before any of it runs', async (name) => {
  const file = ours(`process.getBuiltinModule('fs').writeFileSync('${path('ran')}', '')`)
  chmodSync(path(name), 0o646)
  expect((await plan('--runbook', file)).stderr).toContain(`${name} can be written by other users`)
  expect(existsSync(path('ran'))).toBe(false)
})

test('a local file that is imported after the digests were made is refused', async () => {
  put('late.ts', '')
  await plan('--runbook', ours("globalThis.importLate = () => import('./late.ts')\nexport default base"))
  await expect(globalThis.importLate()).rejects.toThrow('imported after the runbook has loaded')
})

describe('a saved plan', () => {
  const show = (...args: string[]) => migrate('plan', '--show', path('plan.json'), ...args)

  test.each(['ours.ts', 'title.ts'])('is refused after a change of %s', async (name) => {
    const file = ours()
    expect((await plan('--runbook', file, '-o', path('plan.json'))).stderr).toContain(`plan.json --runbook ${file}`)
    expect((await show('--runbook', file)).code).toBe(0)
    writeFileSync(path(name), '\n// changed\n', { flag: 'a' })
    expect(await show('--runbook', file)).toMatchObject({ code: 2, stderr: expect.stringContaining(`${name} differs`) })
  })

  test('loads no file that the person did not name', async () => {
    await plan('--runbook', ours(), '-o', path('plan.json'))
    ours(`process.getBuiltinModule('fs').writeFileSync('${path('ran')}', '')`)
    expect(await show()).toMatchObject({ code: 2, stderr: expect.stringContaining('add --runbook FILE') })
    expect(existsSync(path('ran'))).toBe(false)
  })

  test('of a built-in runbook stays that, whatever the inventory names', async () => {
    await plan('-o', path('plan.json'))
    nameInInventory(ours())
    expect((await show()).code).toBe(0)
    expect((await show('--runbook', ours())).stderr).toContain('was not made with the runbook')
  })

  test('is not run with other options, or up to a step that it lacks', async () => {
    await plan('-o', path('plan.json'))
    const run = (...args: string[]) => migrate('run', path('plan.json'), '--yes', ...args)
    expect((await run('--order', 'flannel-first')).stderr).toContain('was made with other options')
    expect((await run('--until', 'flag')).stderr).toContain('--until flag: the plan has no step with this id')
    const refused = openCluster(path('inventory.yaml')).run(path('plan.json'), { until: 'flag' })
    await expect(refused).rejects.toMatchObject({ exitCode: 2, context: { next: expect.stringContaining('flags') } })
    expect((await openCluster(path('inventory.yaml')).status()).runs).toEqual([])
  })

  test('is never written over the runbook', async () => {
    expect((await plan('--runbook', ours(), '-o', path('title.ts'))).stderr).toContain('is an input of this command')
  })
})

describe('a run', () => {
  const begun = async () => {
    await plan('--runbook', ours(), '-o', path('plan.json'))
    const { run, file } = await runJob(inventory(), await readPlan(path('plan.json'), inventory(), ours()), undefined)
    const notes: string[] = []
    return { run, notes, reopen: (named?: string) => fileOfRun(run, file.plan, named, (note) => notes.push(note)) }
  }

  test('continues with its own copy when the files are broken or gone, and says so', async () => {
    const { reopen, notes } = await begun()
    const { texts } = await reopen()
    expect(notes).toEqual([])
    // Replaces what this process has loaded.
    await plan('--runbook', ours('export default base'))
    ours('throw new Error()')
    expect((await reopen()).texts).toEqual(texts)
    await plan('--runbook', ours('export default base'))
    for (const name of ['ours.ts', 'title.ts']) rmSync(path(name))
    expect((await reopen()).texts).toEqual(texts)
    expect(notes[1]).toContain('continues with its own copy')
  })

  test('refuses a copy that was changed, and takes a corrected file that is named', async () => {
    const { run, reopen, notes } = await begun()
    const copy = join(run.dir, 'runbook.json')
    writeFileSync(copy, readFileSync(copy, 'utf8').replace('It is up', 'It is on'))
    await expect(reopen()).rejects.toThrow('was changed after it was written')
    expect((await reopen(ours('export default base // corrected'))).texts['ours.ts']).toContain('corrected')
    expect(notes).toEqual([expect.stringContaining('Only this command uses it')])
  })
})

test.each([
  ['sysctl.ts', {}, 'keepalive'],
  ['longhorn.ts', { appUrl: 'http://127.0.0.1/' }, 'longhorn-down'],
])(
  'the example %s loads from under node_modules, and is not planned from facts of another runbook',
  async (name, options, id) => {
    cpSync(join(root, 'examples'), path('node_modules/examples'), { recursive: true })
    cpSync(join(root, 'inventory/example.yaml'), path('inventory.yaml'))
    const choice = await choose(inventory(), path(`node_modules/examples/${name}`), options)
    expect(() => planFrom(someFacts(), inventory(), choice)).toThrow(`they lack what the step ${id} reads`)
  },
)
