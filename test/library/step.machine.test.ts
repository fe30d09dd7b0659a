import { existsSync, writeFileSync } from 'node:fs'
import { describe, expect, test, vi } from 'vitest'
import { execute, resume } from '../../src/engine/execute.ts'
import { rollback } from '../../src/engine/rollback.ts'
import { check, secret, step } from '../../src/index.ts'
import { summarise } from '../../src/report/plan-summary.ts'
import { rollbackEffects } from '../../src/report/rollback-effects.ts'
import { localRun } from './local-run.ts'

/** Writes a file named `value`. Without it, the state is "none". */
const write = (wanted: string, more = {}) =>
  step({
    id: 'write',
    title: 'Write the value',
    on: ['s1'],
    read: ({ $ }) => $`cat value 2>/dev/null || printf none`.text(),
    isDone: (value) => value === wanted,
    apply: ({ $ }) => $`printf %s ${wanted} > value`,
    undo: ({ $ }, before) => $`printf %s ${before} > value`,
    ...more,
  })

describe('a step', () => {
  test('is planned by reading, run on its nodes, and undone with the state from before', async () => {
    const odd = `it's $(touch pwned) "a"\n; b`
    const { plan, context, sent, text, path } = await localRun([write(odd, { on: 'servers' })])
    expect(plan.steps[0].tasks.map(({ target, change }) => [target, change.before])).toEqual([
      ['s1', 'none'],
      ['s2', 'none'],
      ['s3', 'none'],
    ])
    expect(sent.map(({ mode }) => mode)).toEqual(['read', 'read', 'read'])
    expect(await execute(await context())).toBe('finished')
    expect([text('s3/value'), existsSync(path('s3/pwned'))]).toEqual([odd, false])
    expect(sent.filter(({ mode }) => mode === 'write')).toHaveLength(3)
    await rollback(await context(), null)
    expect(text('s3/value')).toBe('none')
  })

  test('that failed half-way is resumed, and rolled back to the state before its first attempt', async () => {
    const apply = ({ $ }, before) => (before === 'none' ? $`printf half > value; exit 3` : $`printf new > value`)
    const { context, text } = await localRun([write('new', { apply })])
    await expect(execute(await context())).rejects.toThrow(
      'failed on s1: s1: [printf half > value; exit 3]: exit code 3',
    )
    await resume(await context())
    expect(text('s1/value')).toBe('new')
    await rollback(await context(), null)
    expect(text('s1/value')).toBe('none')
  })

  test.each([
    ['apply', 'waiting for isDone to be true: read returns "none"'],
    ['undo', 'waiting for isDone to be false after the undo: read returns "new"'],
  ])('whose %s changes nothing does not count as done', async (key, said) => {
    const { context } = await localRun([write('new', { [key]: () => {}, timeoutMs: 4000 })])
    await expect(execute(await context()).then(async () => rollback(await context(), null))).rejects.toThrow(said)
  })

  test('with a guard has it armed around apply and undo, and its undo is still checked', async () => {
    const tables = ['ip-nft filter']
    const apply = ({ $ }) => $`printf %s ${guards.armed.has('s1')} > value`
    const { plan, context, guards } = await localRun([
      write('true', { guard: { tables }, apply, undo: () => {}, timeoutMs: 4000 }),
    ])
    const arm = vi.spyOn(guards, 'arm')
    expect(plan.steps[0].guard).toMatchObject({ targets: ['s1'], does: expect.stringContaining(tables[0]) })
    await execute(await context())
    await expect(rollback(await context(), null)).rejects.toThrow('waiting for isDone to be false after the undo')
    expect(guards.acts()).toEqual(['arm s1', 'disarm s1', 'arm s1', 'disarm s1'])
    expect(arm.mock.calls[0][2]).toEqual({ agent: false, tables, always: true })
    expect(() => write('new', { guard: { tables: ['filter'] } })).toThrow('step: guard: expected true, or tables')
  })

  test('that fails leaves its guard to fire', async () => {
    const { context, guards } = await localRun([write('new', { guard: true, apply: ({ $ }) => $`false` })])
    await expect(execute(await context())).rejects.toThrow('exit code 1')
    expect(guards.acts()).toEqual(['arm s1'])
  })

  test('has its outage announced by the plan and before the rollback', async () => {
    const outage = { what: 'the shop', expectedMs: 30_000 }
    const { plan } = await localRun([write('new', { outage })])
    expect(summarise(plan).outages).toEqual([outage])
    const undone = [{ stepId: 'write', intents: [{ target: 's1' }] }]
    expect(rollbackEffects(plan, { steps: new Map() }, undone).outages).toEqual([outage])
  })

  test('that only an earlier step makes necessary is announced, and runs', async () => {
    const { plan, context, text } = await localRun([write('new'), write('none', { id: 'back' })])
    expect(plan.steps[1]).toMatchObject({ tasks: [], unread: ['s1'] })
    await execute(await context())
    expect(text('s1/value')).toBe('none')
  })

  test('that was not needed when it was planned, and is now, is drift', async () => {
    const { context, path } = await localRun([write('none')])
    writeFileSync(path('s1/value'), 'changed')
    await expect(execute(await context())).rejects.toThrow('s1 has changed since the plan was made')
  })

  test('fails with a command that it forgot to await', async () => {
    const apply = ({ $ }) => {
      $`printf new > value; false | true`
    }
    const { context } = await localRun([write('new', { apply })])
    await expect(execute(await context())).rejects.toThrow('exit code 1')
  })

  test('can send nothing once it has ended', async () => {
    const kept = []
    const { sent } = await localRun([write('new', { read: (context) => kept.push(context) })])
    await expect(kept[0].$`true`.text()).rejects.toThrow('aborted')
    expect(sent).toEqual([])
  })

  test('keeps a secret out of arguments, the log, the journal and the error', async () => {
    const word = secret("hun'ter2 two")
    const apply = ({ $ }) => $({ input: word })`cat > got; echo refused ${word} >&2; exit 1`
    const { context, sent, text, journal } = await localRun([write('new', { apply })])
    const error = await execute(await context()).catch((thrown) => thrown)
    expect(error.message).toContain('refused ***')
    expect(text('s1/got')).toBe(word)
    const kept = [
      error.message,
      error.context.command,
      text('log/s1.log'),
      journal(),
      ...sent.flatMap(({ argv }) => argv),
    ]
    expect(kept.join()).not.toContain('ter2')
  })

  test.each([
    [
      { read: ({ kube }) => kube.delete({ apiVersion: 'v1', kind: 'Pod' }, 'a') },
      'kube.delete is refused while reading',
    ],
    [{ read: ({ $ }) => $`true` }, 'read returned something that is not JSON'],
    [{ read: () => 'token: abc' }, 'read returned what looks like a secret'],
    [{ read: () => 'x'.repeat(70_000) }, 'the limit is 65536'],
    [{ read: ({ $ }) => $`cat missing` }, 'write: read failed: s1: [cat missing]: exit code 1'],
    [{ read: ({ $ }) => $`ls ${undefined}` }, 'a value in a command is undefined'],
    [{ read: ({ $ }) => $('ls') }, '$ takes a template'],
    [{ isDone: async () => false }, 'isDone must return true or false'],
    [{ on: ['s9'] }, 'the inventory has no node "s9"'],
  ])('with a mistake is not planned: %#', async (more, message) => {
    await expect(localRun([write('new', more)])).rejects.toThrow(message)
  })
})

test('--until stops at a checkpoint, also at one that is passed already', async () => {
  const { context, text } = await localRun([write('one'), write('two', { id: 'second' })])
  await expect(execute(await context(), 'write')).rejects.toMatchObject({ exitCode: 4 })
  await expect(resume(await context(), 'write')).rejects.toMatchObject({ exitCode: 4 })
  expect(text('s1/value')).toBe('one')
  expect(await resume(await context())).toBe('finished')
  expect(text('s1/value')).toBe('two')
})

describe('a check', () => {
  const checking = (passes, more = {}) => check({ id: 'up', title: 'It is up', passes, timeoutMs: 5000, ...more })

  test('is not tried by the plan, and is tried again until it passes', async () => {
    let tries = 0
    const { context } = await localRun([checking(() => ++tries === 2, { timeoutMs: 60_000 })])
    expect(tries).toBe(0)
    expect([await execute(await context()), tries]).toEqual(['finished', 2])
  })

  test('that never passes blocks the steps behind it', async () => {
    const { context, path } = await localRun([checking(() => false), write('new')])
    await expect(execute(await context())).rejects.toMatchObject({ exitCode: 3 })
    expect(existsSync(path('s1/value'))).toBe(false)
  })

  test.each([
    [({ $ }) => $`true`, 'fine', 'the check passed'],
    [({ $ }) => $`exit 7`.nothrow(), 'blocks', 'exit code 7'],
    [() => new Response('', { status: 503 }), 'blocks', 'HTTP status 503'],
    [
      () => Promise.reject(new Error('fetch failed', { cause: new Error('refused') })),
      'blocks',
      'fetch failed: refused',
    ],
    [() => {}, 'blocks', 'the function passes returned neither true nor false'],
  ])('of pre-flight is a finding of the plan: %#', async (passes, level, detail) => {
    const { plan } = await localRun([checking(passes, { preflight: true })])
    expect(plan.findings).toMatchObject([{ title: 'It is up', level, detail }])
  })
})
