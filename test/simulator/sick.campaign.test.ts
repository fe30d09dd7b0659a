/** SICK_SEEDS=1000 plays more cases, from SICK_FROM on. */
import { describe, expect, test } from 'vitest'
import { exitCodes } from '../../src/base/errors.ts'
import { seedsOf, variants } from '../support/all-cases.ts'
import { type Case, caseOf, siteOf } from './sick/cases.ts'
import { playCase, type Verdict } from './sick/judge.ts'
import { carriersOf, runningPodFaults } from './sick/new-pods.ts'
import { Story } from './sick/story.ts'

/** The sample has the sicknesses that no fixed case has: a full disk, and an operator who is away. */
const seeds = seedsOf('SICK', [1, 9, 18], 20)

const { done, stopped } = exitCodes
const codesOf = ({ exits }: Verdict) => exits.map(({ code }) => code)

/** Every property must hold. */
async function played(one: Case): Promise<Verdict> {
  const verdict = await playCase(one)
  expect(verdict.broken, verdict.told.join('\n')).toEqual({})
  return verdict
}

test.each(seeds)('case %d: well nodes start pods, and a rollback brings them back to flannel', async (seed) => {
  await played(await caseOf(seed))
})

test.each([
  [
    'the API refuses to delete the Lease',
    'one server',
    'evidence-before',
    ['resume --until cilium-on-the-rest, all-denied at 7th'],
  ],
  [
    'K3s is stopped on a node that the run has hardly changed',
    'three servers',
    'traffic-way-back',
    ['k3s-stopped:s2', 'wait 60s', 'resume, kill at 2th', 'wait 600s'],
  ],
  [
    'K3s is stopped on a node that has pulled the images',
    'one server',
    'canary-healthy',
    ['resume, k3s-stopped:a2 at 2s, kill at 1th', 'wait 600s'],
  ],
  [
    'the API refuses to take our mark off a Service',
    'three servers',
    'finished',
    ['rollback --to before-switch, all-denied at 70th, kill at 5s', 'wait 600s'],
  ],
  [
    "the only server's K3s stops between the restarts of two agents",
    'one server',
    'pods-carried',
    ['rollback --to before-switch, k3s-stopped:s1 at 58th, kill at 168th', 'wait 600s'],
  ],
])('a rollback ends well if %s', async (_what, cluster, from, events) => {
  await played({ cluster, from, events })
})

test.each([
  'k3s-fails:s1 at 1th',
  'down:s1 at flannel:a1',
  ...variants('k3s-fails:s1 at flannel:s1', 'down:s1 at 1th', 'down:s1 at flannel:s1'),
])('a rollback that loses the only server (%s) keeps the agents together, and names it', async (trouble) => {
  const events = [`rollback, ${trouble}`, 'rollback']
  const { exits } = await played({ cluster: 'one server', from: 'pods-carried', events })
  for (const { error } of exits.slice(0, 2)) expect(error).toContain('s1')
})

test.each([
  ['one server', ['down:s1', 'rollback'], ['s1']],
  ['three servers', ['rollback, down:s2 at flannel:s1, down:s3 at flannel:s1'], ['s2', 's3']],
])('a rollback that lacks the API on %s names the servers that are down', async (cluster, events, names) => {
  const { exits } = await played({ cluster, from: 'finished', events })
  for (const name of names) expect(exits[0].error).toContain(name)
})

test.each(['8th', ...variants('5th', '11th')])(
  'a rollback that is killed at its %s write, while it takes the locks, is not mistaken for a take-over',
  async (moment) => {
    const events = [`rollback, kill at ${moment}`, 'down:s1', 'rollback']
    expect(codesOf(await played({ cluster: 'three servers', from: 'trial', events }))).toEqual([
      'killed',
      stopped,
      done,
    ])
  },
)

test('Cilium without a tunnel keeps its routes if the rollback is killed just before the switch', async () => {
  const events = ['all-denied for 178s', 'rollback, kill at flannel:a1', 'wait 600s']
  await played({ cluster: 'three servers and stages', from: 'finished', events })
})

test('a lock that a killed rollback writes late does not block the next rollback', async () => {
  const events = ['rollback, kill at 2th', 'rollback']
  expect(codesOf(await played({ cluster: 'one server', from: 'origin-gone', events }))).toEqual(['killed', done])
})

test('a rollback whose API goes down at its very end is unfinished, and the next one releases the Lease', async () => {
  const events = ['rollback, k3s-fails:s1 at 19th']
  const verdict = await played({ cluster: 'one server', from: 'origin-kept', events })
  expect(codesOf(verdict)).toEqual([stopped, done])
  expect(verdict.exits[0].error).toContain('a lock of this run is left')
})

describe('after a finished move on three servers', () => {
  const finished = (...events: string[]): Case => ({ cluster: 'three servers', from: 'finished', events })

  test('an agent that got "no flannel" from a server that missed the rollback is repaired by the next', async () => {
    const events = ['agents dial s1', 'down:s1', 'wait 60s', 'rollback']
    const afterHealing = ['down:a1 for 20s', 'wait 120s']
    const story = new Story(await siteOf(finished()))
    for (const event of [...events, 'heal', 'wait 120s', ...afterHealing]) await story.play(event)
    // So it was on a real cluster.
    const { s1, a1 } = story.site.state.nodes
    expect(s1).toMatchObject({ nodeReady: true, runs: { flannel: false } })
    expect(a1).toMatchObject({ nodeReady: false, runs: { flannel: false } })
    expect(codesOf(await played({ ...finished(...events), afterHealing }))).toEqual([stopped, done])
  })

  test.each(['flannel:s2', ...variants('10s', 'flannel:s3')])(
    'a server that boots at %s is taken along',
    async (moment) => {
      const one = finished('agents dial s1', 'down:s1', 'wait 60s', `rollback, heal down:s1 at ${moment}`)
      expect(codesOf(await played(one))).toEqual([done])
    },
  )

  // For 40 s the API still calls the node Ready.
  test.each([['s1', '1s'], ...variants(['s1', '60s'], ['s2', '1s'], ['s3', '1s'])])(
    'the etcd member of %s was cut off %s ago: the others get flannel',
    async (name, time) => {
      const verdict = await played(finished(`etcd-cut-off:${name}`, `wait ${time}`, 'rollback'))
      expect(codesOf(verdict)).toEqual([stopped, done])
      expect(verdict.exits[0].error).toContain(name)
    },
  )

  // In any order of restarts, one dies after its own, one in it, and one before it.
  test.each(['s1', ...variants('s2', 's3')])(
    '%s dies when two servers have flannel: the others get it',
    async (name) => {
      const verdict = await played(finished(`rollback, down:${name} at flannel:2`))
      expect(codesOf(verdict)).toEqual([stopped, done])
      expect(verdict.exits[0].error).toContain(name)
    },
  )

  test.each([
    'answer-lost:s2 at flannel:s2',
    'write-unanswered:a1 at flannel:a1',
    ...variants('answer-lost:a1 at 1th', 'write-unanswered:s2 at 10th', 'write-unanswered:a1 at flannel:s1'),
  ])('%s costs no node', async (trouble) => {
    expect(codesOf(await played(finished(`rollback, ${trouble}`)))).toEqual([done])
  })

  test.each([[['rollback, down:s3 at 10th']], ...variants([['down:s2', 'wait 60s', 'rollback']])])(
    'with %j, a question names the quorum',
    async (events) => {
      expect((await played(finished(...events))).questions.join('\n')).toContain('quorum')
    },
  )

  test('an API that hangs does not hold up the restarts', async () => {
    expect(codesOf(await played(finished('rollback, api-hangs at 18th, kill at 11s', 'rollback')))).toContain(stopped)
  })

  test('an operator who refuses the loss of the quorum keeps it, and all stay on Cilium', async () => {
    const story = new Story(await siteOf(finished()))
    const goOnWithout = async (text: string) => !text.includes('quorum')
    story.alter = (context) => ({ ...context, operator: { ...context.operator, goOnWithout } })
    await story.play('down:s2')
    expect(await story.play('rollback')).toMatchObject({ code: stopped })
    const { state } = story.site
    const { s1, s3, a1 } = state.nodes
    expect(state.quorumLosses ?? []).toEqual([])
    expect([s1, s3, a1].map(carriersOf)).toEqual([['cilium'], ['cilium'], ['cilium']])
    expect(runningPodFaults(state, [s1, s3, a1])).toEqual([])
  })

  test.each(['s1', ...variants('s2')])('s1 has no SSH, and the agent dials %s', async (name) => {
    const verdict = await played(finished(`agents dial ${name}`, 'no-ssh:s1', 'rollback'))
    expect(codesOf(verdict)).toEqual([stopped, done])
    expect(verdict.exits[0].error).toContain('s1')
  })
})

describe.each([
  ['one server', 'trial', 'a2'],
  ['three servers', 'finished', 's2'],
  ...variants(['one server', 'finished', 'a2'], ['three servers', 'trial', 's2']),
])('%s, from %s, and %s is gone for good', (cluster, from, name) => {
  const [dies, isDeleted] = [
    [`down:${name}`, 'wait 60s'],
    [`gone:${name}`, 'wait 60s'],
  ]

  test('a rollback that has waited for it finishes', async () => {
    const events = [...dies, 'rollback', ...isDeleted]
    expect(codesOf(await played({ cluster, from, events }))).toEqual([stopped, done])
  })

  test('a rollback that begins without it finishes', async () => {
    expect(codesOf(await played({ cluster, from, events: [...dies, ...isDeleted] }))).toEqual([done])
  })
})
