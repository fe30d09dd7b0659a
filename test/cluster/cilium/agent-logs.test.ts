import { expect, test } from 'vitest'
import { endedOf, pod } from '../../../src/access/kube/objects.ts'
import { waitForAgents } from '../../../src/changes/release/wait-for-agents.ts'
import { failingAgents, lastErrors } from '../../../src/cluster/cilium/agent-logs.ts'
import { CLUSTER } from '../../../src/engine/model.ts'
import type { Facts } from '../../../src/model/facts/facts.ts'
import type { World } from '../../../src/model/steps/world.ts'
import { ciliumAgentsRemoved } from '../../../src/rollback/recovery/forced-removal.ts'
import { recoverySteps } from '../../../src/rollback/recovery/steps.ts'
import { ToyClock } from '../../engine/toy/clock.ts'
import { noting } from '../../support/fake-guards.ts'
import { someFacts } from '../../support/some-facts.ts'

const log = `== kube-system_cilium-abcde_1/cilium-agent/2.log
2026-12-18T10:00:00.1Z stderr F time=2026-12-18T10:00:00Z level=info msg="Starting"
2026-12-18T10:00:01.1Z stderr F time=2026-12-18T10:00:01Z level=error msg="Start failed" error="invalid tunnel protocol"
2026-12-18T10:00:01.2Z stderr F time=2026-12-18T10:00:01Z level=info msg="Stopped"
`

test('the last errors of a log, else its last line', () => {
  expect(lastErrors(log)).toEqual([
    'time=2026-12-18T10:00:01Z level=error msg="Start failed" error="invalid tunnel protocol"',
  ])
  expect(lastErrors('2026 stdout F cp: no space\n')).toEqual(['cp: no space'])
  expect(lastErrors('2026 stderr F last\n2026 stderr F \n')).toEqual(['last'])
  const refusal = '2026 stderr F Error: unknown flag: --a\n'
  expect(lastErrors(`${refusal}${refusal}2026 stderr F Usage:\n`)).toEqual(['Error: unknown flag: --a'])
  expect(lastErrors('== a.log\n')).toEqual([])
})

const agentPod = (restartCount: number, terminated: object) =>
  pod.parse({
    metadata: { name: 'cilium-abcde', namespace: 'kube-system', uid: 'u' },
    spec: { containers: [] },
    status: {
      containerStatuses: [
        {
          name: 'cilium-agent',
          restartCount,
          state: { waiting: { reason: 'CrashLoopBackOff' } },
          lastState: { terminated },
        },
      ],
    },
  })

test('the reason of an end is the same text each time', () => {
  const message = (id: string) => `runc: cannot create ${id.repeat(64)}: can't get final child's PID from pipe`
  const ended = ['a', 'b'].map((id) =>
    endedOf(agentPod(1, { exitCode: 128, reason: 'StartError', message: message(id) })),
  )
  expect(ended[0]).toBe(
    "cilium-agent: StartError, exit code 128: runc: cannot create ID: can't get final child's PID from pipe",
  )
  expect(ended[1]).toBe(ended[0])
  // The message is the end of its log, with times.
  expect(endedOf(agentPod(1, { exitCode: 1, reason: 'Error', message: '10:00:01 fatal' }))).toBe(
    'cilium-agent: Error, exit code 1',
  )
})

function withAgent(restarts: number, ended: string | null, reachable = true): Facts {
  const facts = someFacts()
  const agent = { name: 'cilium-abcde', node: 's1', ready: false, startedMs: 0, waiting: ended, annotations: {} }
  const cilium = { ...facts.kube.cilium, agents: [{ ...agent, restarts, ended }] }
  return { ...facts, kube: { ...facts.kube, reachable, cilium } }
}
const none = (): Facts => ({ ...someFacts() })

test('an agent fails when it has ended three times for the same reason', () => {
  const failing = failingAgents()
  const seen = [none(), withAgent(0, 'a'), withAgent(0, 'a'), withAgent(1, null), withAgent(1, 'a'), withAgent(2, 'a')]
  expect(seen.map((facts) => failing(facts)?.name)).toEqual([...seen.slice(1).map(() => undefined), 'cilium-abcde'])
})

test.each([
  [
    'for another reason each time',
    [none(), withAgent(0, 'a'), withAgent(1, 'b'), withAgent(2, 'a'), withAgent(3, 'b')],
  ],
  ['before the wait began', [withAgent(7, 'a'), withAgent(7, 'a'), withAgent(8, 'a'), withAgent(9, 'a')]],
  [
    'while the API was away',
    [none(), withAgent(1, 'a'), withAgent(1, 'a', false), withAgent(5, 'a'), withAgent(6, 'a')],
  ],
])('an agent that ended %s may still start', (_when, seen) => {
  const failing = failingAgents()
  expect(seen.map((facts) => failing(facts))).toEqual(seen.map(() => null))
})

/** A cluster whose node s1 has this log. Says in which order the log is read and objects are deleted. */
function clusterWithLog(look: () => Promise<Facts>) {
  const did: string[] = []
  const kept = new Map<string, string>()
  const run = async () => {
    did.push('read log')
    return { kind: 'exited', code: 0, stdout: log, stderr: '', durationMs: 1 }
  }
  const world = {
    look,
    clock: new ToyClock(),
    nodes: { names: ['s1'], get: () => ({ name: 's1', run }) },
    backups: { put: async (node: string, name: string, bytes: Buffer) => void kept.set(`${node}/${name}`, `${bytes}`) },
    kube: {
      get: async () => null,
      list: async () => [],
      raw: async () => ({ status: 404, body: '' }),
      delete: async () => void did.push('delete'),
    },
  } as unknown as World
  return { world, did, kept }
}

test('in a rollback, waiting ends with the reason and the last lines of the log, which is kept', async () => {
  let restarts = -2
  const { world, kept } = clusterWithLog(async () =>
    ++restarts < 0 ? none() : withAgent(restarts, 'Error, exit code 1'),
  )
  const waiting = waitForAgents(
    world,
    { ...noting(new Map()), isRollback: true },
    'Cilium',
    ['kube'],
    () => 'not ready',
  )
  await expect(waiting).rejects.toMatchObject({
    message: expect.stringMatching(
      /^cilium-abcde on s1 can't start.*Error, exit code 1.*invalid tunnel protocol.*backups\/s1\/cilium-agent.log/,
    ),
    context: { host: 's1', next: 'repair the cause' },
  })
  expect(restarts).toBe(2)
  expect(kept.get('s1/cilium-agent.log')).toBe(log)
})

test('recovery keeps the logs before it deletes the agents, and says at the end how they ended', async () => {
  const { world, did, kept } = clusterWithLog(async () => someFacts())
  const notes = new Map<string, string>()
  await ciliumAgentsRemoved.apply(world, CLUSTER, { limitMinutes: 1, silent: [] }, noting(notes))
  expect(did.slice(0, 2)).toEqual(['read log', 'delete'])
  expect([...kept.keys()]).toContain('s1/cilium-agent.log')
  const [finding] = recoverySteps['what-next'].check(someFacts(), {}, Object.fromEntries(notes))
  expect(finding?.detail).toContain('invalid tunnel protocol')
})
