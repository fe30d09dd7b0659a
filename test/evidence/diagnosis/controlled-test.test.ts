import { beforeEach, expect, test } from 'vitest'
import type { Command, Node } from '../../../src/access/ssh/node.ts'
import { FailedError } from '../../../src/base/errors.ts'
import {
  type ControlledTestOptions,
  controlledTest,
  type TestStage,
} from '../../../src/evidence/diagnosis/controlled-test.ts'
import { aJob, CronJobsApi } from '../../support/cronjobs-api.ts'
import { someEvidence } from '../baseline/some-evidence.ts'

const cronJobs = ['infra/often', 'infra/seldom']
let api: CronJobsApi
let stop: AbortController
/** Each reported stage, and which CronJobs ran while the cluster was watched. */
let events: string[]
/** What the server's timer was timer to do. */
let timer: string[]
let nowMs: number
beforeEach(() => {
  api = new CronJobsApi()
  stop = new AbortController()
  events = []
  timer = []
  nowMs = 0
})

const server = {
  name: 's1',
  async run({ stdin }: Command) {
    timer.push(String(stdin).includes('systemd-run') ? 'arm' : 'disarm')
    return { kind: 'exited', code: 0, stdout: '', stderr: '', durationMs: 1 }
  },
} as unknown as Node

function options(over: Partial<ControlledTestOptions> = {}): ControlledTestOptions {
  return {
    kube: api.kube,
    servers: [server],
    cronJobs,
    forMs: 60_000,
    clock: {
      nowMs: () => nowMs,
      sleep: async (ms) => {
        nowMs += ms
      },
    },
    async watch(again) {
      events.push(`${again ? 'watched again' : 'watched'} with ${api.running().join(' and ') || 'none'} running`)
      return { evidence: someEvidence([]), early: false }
    },
    stop: stop.signal,
    onStage: ({ stage, names }: TestStage) => events.push(`${stage} ${names.join(' ')}`),
    ...over,
  }
}

test('the cluster is watched with the CronJobs, then without them, and then they are resumed', async () => {
  api.runningJobs = [aJob('infra', 'often-1', 'often', 1)]
  const result = await controlledTest(
    options({
      clock: {
        nowMs: () => nowMs,
        sleep: async () => {
          api.runningJobs = []
        },
      },
    }),
  )
  expect(result.cronJobs).toEqual(cronJobs)
  expect(events).toEqual([
    'watching infra/often infra/seldom',
    'watched with infra/often and infra/seldom running',
    'suspended infra/often infra/seldom',
    'waiting infra/often-1',
    'watched again with none running',
    'resumed infra/often infra/seldom',
  ])
  expect(timer).toEqual(['disarm', 'arm', 'disarm'])
})

test('after Ctrl-C in the first part, no CronJob is suspended', async () => {
  const watch = async () => ({ evidence: someEvidence([]), early: true })
  await expect(controlledTest(options({ watch }))).rejects.toThrow('test stopped; no CronJob was suspended')
  expect(api.patches).toBe(0)
  expect(timer).toEqual(['disarm'])
})

test('after Ctrl-C while it waits for Jobs, the CronJobs are resumed and the test ends', async () => {
  api.runningJobs = [aJob('infra', 'often-1', 'often', 1)]
  const sleep = async () => stop.abort()
  const ended = controlledTest(options({ clock: { nowMs: () => nowMs, sleep } }))
  await expect(ended).rejects.toThrow('the test stopped before it had measured anything with the CronJobs suspended')
  expect(events.at(-1)).toBe('resumed infra/often infra/seldom')
  expect(api.running()).toEqual(cronJobs)
  expect(timer.at(-1)).toBe('disarm')
})

test('if anything ends the second part, the CronJobs are resumed', async () => {
  const watch: ControlledTestOptions['watch'] = async (again) => {
    if (again) throw new FailedError('a second Ctrl-C')
    return { evidence: someEvidence([]), early: false }
  }
  await expect(controlledTest(options({ watch }))).rejects.toThrow('a second Ctrl-C')
  expect(events.at(-1)).toBe('resumed infra/often infra/seldom')
  expect(api.running()).toEqual(cronJobs)
})

test('it waits at most two minutes for Jobs, and then reports them', async () => {
  api.runningJobs = [aJob('infra', 'often-1', 'often', 1)]
  await controlledTest(options())
  expect(events).toContain('not-waited-for infra/often-1')
  expect(nowMs).toBe(120_000)
})

test('if the API does not answer at the end, the error says how to resume, and the timers stay', async () => {
  api.diesAfter = cronJobs.length
  await expect(controlledTest(options())).rejects.toMatchObject({
    message: expect.stringContaining('the CronJobs are still suspended: connection refused'),
    context: { next: expect.stringContaining('migrate diagnose --restore') },
  })
  expect(timer).toEqual(['disarm', 'arm'])
})

test('if no server can set a timer, no CronJob is suspended', async () => {
  const deaf = { ...server, run: () => Promise.reject(new FailedError('s1: no route')) }
  await expect(controlledTest(options({ servers: [deaf] }))).rejects.toThrow('no server could set a timer')
  expect(api.patches).toBe(0)
})
