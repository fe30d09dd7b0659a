/** A job against a cluster that only tells what it was asked. The drills have the real library. */
import { expect, test } from 'vitest'
import { UnreachableError } from '../../src/access/ssh/errors.ts'
import { BlockedError, FailedError } from '../../src/base/errors.ts'
import { NotYet, work } from '../../src/fleet/work.ts'

const steps = ['images', 'stop-servers', 'flags', 'start-servers']
const aRun = (more = {}) => ({
  runId: 'r',
  planId: 'p',
  checkpoints: ['images'],
  stands: 'unfinished',
  hasChanges: true,
  changedAt: 'now',
  finished: null,
  direction: 'forward',
  next: ['resume', 'rollback'],
  notes: [],
  ...more,
})

async function job({
  action = 'move',
  runs = [aRun()],
  known = 'earlier',
  from = 0,
  restsFrom = 0,
  error,
  silent = [],
  made = 1,
  worker = 'w1',
}) {
  const did = []
  const go = async ({ confirm }) => {
    if (error) throw error
    for (const stepId of steps.slice(from)) {
      if (confirm({ stepId }) === 'stop') break
      did.push(stepId)
    }
  }
  const cluster = {
    status: async () => ({ runs, lock: null }),
    describe: () => ({ dir: '/none' }),
    unreachable: async () => silent,
    resume: go,
    rollback: async () => did.push('rollback') && { end: 'rolled-back' },
  }
  const member = {
    name: 'a',
    worker,
    plan: { id: 'p', file: 'p', rests: steps.slice(0, 2), hasTrial: true },
    run: { changedAt: known, hasChanges: true },
  }
  const site = { name: 'w1', cluster, planning: {}, mustRest: () => did.length >= restsFrom }
  return { ...(await work({ action, member, settings: { trialMs: 1 } }, site, { made, most: 5 })), did }
}

test('a pause stops a run before its outage, and never in it', async () => {
  expect((await job({ restsFrom: 1 })).did).toEqual(['images'])
  expect((await job({ restsFrom: 2 })).did).toEqual(steps)
})

test('in a pause, a run that was killed in its outage is brought out of it; one that rests stays', async () => {
  expect((await job({ from: 1 })).did).toEqual(steps.slice(1))
  expect((await job({ from: 1, known: 'now' })).did).toEqual([])
})

test('a move that is done twice does not commit', async () => {
  const runs = [aRun({ checkpoints: ['trial'] })]
  expect(await job({ runs, restsFrom: 9 })).toMatchObject({ state: 'trial', did: [] })
  expect((await job({ runs, restsFrom: 9, action: 'commit' })).did).toEqual(steps)
})

test("a rollback undoes no run but the fleet's", async () => {
  const other = aRun({ runId: 'other', planId: 'q', finished: 'done' })
  expect(await job({ action: 'rollback', runs: [aRun({ hasChanges: false }), other] })).toMatchObject({ did: [] })
  expect(await job({ action: 'rollback', runs: [other, aRun({ finished: 'done' })] })).toMatchObject({
    state: 'held',
    did: [],
  })
  expect(await job({ action: 'rollback', runs: [aRun(), other] })).toMatchObject({
    state: 'rolled-back',
    did: ['rollback'],
  })
})

test('a lost connection is tried again, a failed step is not, and a node is lost only at the last try', async () => {
  const error = new FailedError('a step failed', {}, new UnreachableError('no answer'))
  await expect(job({ error })).rejects.toThrow(NotYet)
  expect(await job({ error, silent: ['a1'], made: 5 })).toMatchObject({ cause: 'lost-node' })
  const failed = await job({ error: new FailedError('it said \0\x1b[2J --token=K10abc::server:hunter2') })
  expect(failed).toMatchObject({ cause: 'failed', run: { id: 'r' } })
  expect(failed.reason).not.toMatch(/hunter2|[\0\x1b]/)
})

test('a step is given up when the guard of one node has fired twice in it', async () => {
  const error = new FailedError('the step was given up', { step: 'flags' }, new UnreachableError('no answer'))
  const fired = (...notes) => [aRun({ notes: notes.map(([stepId, key]) => ({ stepId, key })) })]
  const once = ['flags', 'guard s1 1']
  for (const other of [
    ['flags', 'guard a1 2'],
    ['images', 'guard s1 2'],
  ])
    await expect(job({ error, runs: fired(once, other) })).rejects.toThrow(NotYet)
  expect(await job({ error, runs: fired(once, ['flags', 'guard s1 2']) })).toMatchObject({ cause: 'failed' })
})

test('an heir that lacks the run says that the cluster may be half moved', async () => {
  expect((await job({ runs: [] })).reason).toMatch(/^this worker lacks/)
  expect((await job({ runs: [], worker: 'gone' })).reason).toMatch(
    /^this cluster may be half moved: the worker gone was moving it/,
  )
})

test('a lock is known by its code, whatever the texts say', async () => {
  for (const code of ['locked', 'lock-left']) {
    const error = new BlockedError('no', { code })
    await expect(job({ error })).rejects.toThrow(NotYet)
    expect(await job({ error, made: 5 })).toMatchObject({ cause: 'locked' })
  }
  const error = new FailedError('no', { next: 'Try --break-lock', nextCommand: 'migrate resume' })
  expect(await job({ error })).toMatchObject({ cause: 'failed', reason: 'no\nTo do: Try --break-lock' })
})
