import { execFile, spawn as startProcess } from 'node:child_process'
import { mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { afterAll, describe, expect, test, vi } from 'vitest'
import { migrate } from '../../src/cli/root-command.ts'

const main = fileURLToPath(new URL('../../src/cli/main.js', import.meta.url))
const example = fileURLToPath(new URL('../../inventory/example.yaml', import.meta.url))
const folder = mkdtempSync(join(tmpdir(), 'cli-'))
afterAll(() => rmSync(folder, { recursive: true }))

interface Ended {
  code: number
  stdout: string
  stderr: string
}

async function spawn(args: readonly string[], env: Record<string, string> = {}, program = main): Promise<Ended> {
  const { PATH, NODE_COMPILE_CACHE } = process.env
  const options = { cwd: folder, env: { PATH, NODE_COMPILE_CACHE, HOME: folder, TMPDIR: folder, ...env } }
  return await new Promise((resolve) => {
    execFile(process.execPath, [program, ...args], options, (error, stdout, stderr) => {
      resolve({ code: error === null ? 0 : Number(error.code), stdout, stderr })
    })
  })
}

const at = (name: string) => join(folder, name)

function file(name: string, text: string): string {
  writeFileSync(at(name), text, { mode: 0o600 })
  return at(name)
}

const bad = file(
  'bad.yaml',
  'cluster: {name: home}\nnodes:\n  - {name: s1, rol: server, address: 10.0.0.1}\ncilium: {version: 1.18.6}\n',
)
const own = file(
  'own.yaml',
  'cluster: {name: a}\nnodes: [{name: s1, role: server, address: 127.0.0.1}]\ncilium: {version: 1.19.10}\n',
)
const inPlace = file(
  'in-place.yaml',
  `cluster: {name: a}
ssh: {port: 1}
nodes: [{name: s1, role: server, address: 127.0.0.1}]
cilium: {version: 1.19.10, podCidr: keep}
`,
)
const hostile = file('hostile.yaml', 'cluster: {name: "\\e[2J\\a"}\n')

/** Wrong calls and their messages. All exit with 2 and show no stack trace. */
const wrong: [args: string[], said: string][] = [
  [['plan', '--bogus'], "unknown option '--bogus'"],
  [['nonsense'], "unknown command 'nonsense'"],
  [['plan', '--runbook', 'sideways'], 'Allowed choices are k3s-flannel-to-cilium-in-place, k3s-flannel-to-cilium,'],
  [['plan', '--format', 'pdf'], 'Allowed choices are text, markdown, json'],
  [['run', 'a.json', 'b.json'], 'too many arguments'],
  [['status', '-i', at('none.yaml')], 'none.yaml cannot be read: no such file'],
  [['status', '-i', bad], 'bad.yaml:3:16 nodes[0].rol: unknown key. Did you mean "role"?'],
  [['-i', bad, 'status'], 'bad.yaml:3:5 nodes[0].role: missing; expected "server" or "agent"'],
  [['plan', '-i', hostile], 'found "\\u001b[2J\\u0007"'],
  [['run', '-i', example, '--json'], 'with --json, migrate cannot ask questions'],
  [['resume', '--yes', '-i', own, '--state-dir', at('state')], 'a has no unfinished run'],
  [['resume', '--yes', '-i', inPlace, '--state-dir', at('state')], "the cluster can't be read"],
  [['rollback', '--yes', '-i', own, '--state-dir', at('state')], 'that can be rolled back'],
  [['verify', '-i', example, '--state-dir', at('state')], 'there is nothing to compare with'],
  [['plan', '-i', example, '--facts', at('f.json'), '-o', at('f.json')], 'is an input of this command'],
  [['plan', '-i', own, '--facts', at('none.json'), '-o', own], 'is an input of this command'],
  [['plan', '-i', example, '--facts', at('none.json')], 'none.json is not a facts file: ENOENT'],
  [
    ['plan', '-i', example, '--facts', file('f.json', '{"format": 2}')],
    'f.json (format 2) was written by a later release',
  ],
  [
    ['plan', '-i', example, '--facts', 'a', '--save-facts', 'b'],
    "option '--save-facts <file>' cannot be used with option '--facts <file>'",
  ],
]

describe('a wrong call', () => {
  test.each(wrong)('%j', async (args, said) => {
    let all = ''
    const catchText = (text: unknown) => {
      all += String(text)
      return true
    }
    vi.spyOn(process.stdout, 'write').mockImplementation(catchText)
    vi.spyOn(process.stderr, 'write').mockImplementation(catchText)
    const code = await migrate(args).finally(() => vi.restoreAllMocks())
    expect(all).toContain(said)
    expect(code).toBe(2)
    expect(all).not.toMatch(/^\s+at .*:\d+:\d+/m)
    expect(all).not.toMatch(/[\u0000-\u0009\u000b-\u001f\u007f-\u009f]/)
  })

  test('without a terminal, --yes is required', async () => {
    const { code, stdout, stderr } = await spawn(['run', '-i', example])
    expect([code, stdout]).toEqual([2, ''])
    expect(stderr).toBe(
      'error: there is no terminal in which to ask questions, and --yes is missing. Nothing was changed\n' +
        '  next: To run without questions: migrate run --yes\n',
    )
  })
})

test('a closed pipe does not change how the command ends', async () => {
  const child = startProcess(process.execPath, [main, '--help'], { cwd: folder, stdio: ['ignore', 'pipe', 'pipe'] })
  child.stdout.destroy()
  let stderr = ''
  child.stderr.on('data', (part) => {
    stderr += String(part)
  })
  const code = await new Promise((resolve) => child.on('close', resolve))
  expect({ code, stderr }).toEqual({ code: 0, stderr: '' })
})

describe('a correct call', () => {
  test('--version and --help end with 0', async () => {
    expect(await spawn(['--version'])).toMatchObject({ code: 0, stdout: expect.stringMatching(/^\d+\.\d+\.\d+\n$/) })
    const help = await spawn(['--help'])
    expect(help.code).toBe(0)
    for (const command of ['preflight', 'plan', 'run', 'resume', 'rollback', 'verify', 'status', 'lab']) {
      expect(help.stdout).toContain(`\n  ${command} `)
    }
  })

  test('completion knows commands, and choices of options', async () => {
    const { code, stdout } = await spawn(['completion', 'bash'])
    expect([code, stdout]).toEqual([0, expect.stringContaining('migrate complete -- ')])
    // A shell can read it twice, and completes files where nothing else fits.
    expect(stdout).not.toMatch(/^readonly/m)
    expect(stdout).toMatch(/^complete -o default -F/m)
    expect((await spawn(['complete', '--', 'run', 'pl'])).stdout).toBe(':0\n')
    expect((await spawn(['complete', '--', 'ro'])).stdout).toMatch(/^rollback\t/)
    expect((await spawn(['complete', '--', 'lab', 'up', '--scenario', 'heal'])).stdout).toMatch(/^healthy\t/)
  })

  test('installed as cni-migrate, it names itself so, except in JSON', async () => {
    const program = at('cni-migrate')
    symlinkSync(main, program)
    const call = (...args: string[]) => spawn(args, {}, program)
    const help = await call('report', '--help')
    expect(help.stdout).toMatch(/^Usage: cni-migrate report .*newest\)\. cni-migrate status\s+lists them/s)
    expect(help.stdout.split('\n').filter((line) => line.length > 80)).toEqual([])
    expect((await call('completion', 'bash')).stdout).toContain('cni-migrate complete -- ')
    const failed = await call('run', '-i', example, '--json')
    expect(failed.stderr).toContain('next: To run without questions: cni-migrate run --yes')
    expect(JSON.parse(failed.stdout).next).toBe('To run without questions: migrate run --yes')
  })

  test('status of a cluster without runs', async () => {
    const { code, stdout } = await spawn(['status', '-i', example, '--state-dir', 'state'])
    expect([code, stdout]).toEqual([
      0,
      expect.stringMatching(/^home has no run on this machine.*migrate\sresume.*migrate\splan\n$/s),
    ])
  })

  test('MIGRATE_INVENTORY names the inventory, and -i overrides it', async () => {
    expect((await spawn(['status', '--state-dir', 'state'], { MIGRATE_INVENTORY: example })).code).toBe(0)
    expect((await spawn(['status', '-i', bad], { MIGRATE_INVENTORY: example })).code).toBe(2)
  })

  test('--json: everything on stdout is JSON, errors too', async () => {
    const fine = await spawn(['--json', '--state-dir', 'state', '-i', example, 'status'])
    expect(JSON.parse(fine.stdout)).toEqual({ kind: 'status', cluster: 'home', lock: null, runs: [] })
    const failed = await spawn(['status', '--json', '-i', bad])
    expect(JSON.parse(failed.stdout)).toMatchObject({
      kind: 'error',
      exitCode: 2,
      next: expect.stringContaining('bad.yaml'),
    })
    expect(failed.stderr).toContain(`error: ${bad}:3:5`)
  })
})
