/** One way to flannel: from the stages, from a later run, from another machine, and past what only looks like an obstacle. */
import { describe, expect, test } from 'vitest'
import { exitCodes } from '../../src/base/errors.ts'
import { screenOf } from '../docs/excerpts/screen.ts'
import { variants } from '../support/all-cases.ts'
import { endPod } from './cluster/workloads.ts'
import { runState } from './play.ts'
import { type Case, siteOf } from './sick/cases.ts'
import { playCase } from './sick/judge.ts'
import { leftovers } from './sick/leftovers.ts'
import { carriersOf } from './sick/new-pods.ts'
import { anotherMachine, Story } from './sick/story.ts'
import { shopAtEnd } from './verdict/shop.ts'

const { done, stopped, blocked } = exitCodes

async function storyOf(cluster: Case['cluster'], from: string, ...events: string[]): Promise<Story> {
  const story = new Story(await siteOf({ cluster, from, events: [] }))
  for (const event of events) await story.play(event)
  return story
}

/** Every property of the judge must hold. */
async function codesOf(one: Case) {
  const { broken, told, exits } = await playCase(one)
  expect(broken, told.join('\n')).toEqual({})
  return exits.map(({ code }) => code)
}

const nodesOf = ({ site }: Story) => Object.values(site.state.nodes)
const cordoned = (story: Story) => nodesOf(story).flatMap(({ name, unschedulable }) => (unschedulable ? name : []))
const screen = async (story: Story, line: string) => (await screenOf(story, line, 80)).text.replaceAll(/[ \n]+/g, ' ')

test('from the end of the stages, K3s restarts once on each node, and it takes at most 1.5 times as long as from the move', async () => {
  const [ofStages, ofMove] = [
    await storyOf('three servers and stages', 'finished'),
    await storyOf('three servers', 'finished'),
  ]
  const starts = nodesOf(ofStages).map(({ unit }) => unit.starts)
  const [long, short] = [await ofStages.play('rollback'), await ofMove.play('rollback')]
  expect([long.code, short.code]).toEqual([done, done])
  expect(nodesOf(ofStages).map(({ unit }) => unit.starts - 1)).toEqual(starts)
  expect(long.tookMs).toBeLessThanOrEqual(1.5 * short.tookMs)
})

describe('after a later run has applied the values', () => {
  const states = ({ site }: Story) => Promise.all(site.runs.map(async (run) => (await runState(run)).finished))

  test('a plain rollback undoes only that run. A second changes nothing, and the command that it offers goes on to flannel', async () => {
    const story = await storyOf('later values', 'finished')
    expect(await story.play('rollback')).toMatchObject({ code: done })
    expect(nodesOf(story).flatMap(carriersOf)).toEqual(['cilium', 'cilium', 'cilium'])
    expect(await states(story)).toEqual(['rolled-back', 'done'])

    expect(await story.play('rollback')).toMatchObject({ code: done })
    expect(await states(story)).toEqual(['rolled-back', 'done'])
    const [{ command }] = story.site.nothingToUndo.further
    for (const _ of ['once', 'again'])
      expect(await story.play(command.slice('migrate '.length))).toMatchObject({ code: done })
    expect(story.site.nothingToUndo).toMatchObject({ further: [] })
    expect(nodesOf(story).flatMap(carriersOf)).toEqual(['flannel', 'flannel', 'flannel'])
  })

  test('with all agents crashing, its last screen offers flannel, and that command undoes both runs', async () => {
    const story = await storyOf('later values', 'finished', 'agent-crashes:all', 'wait 60s')
    const text = await screen(story, 'rollback --yes')
    expect(text.slice(0, text.indexOf('resuming run'))).toContain('migrate rollback --to flannel')
    expect(text).toContain('To go back to flannel instead, run: migrate rollback --to flannel')
    expect(await story.play('rollback --to flannel')).toMatchObject({ code: done })
    expect(await states(story)).toEqual(['rolled-back', 'rolled-back'])
    await story.site.simulation.idle(60_000)
    expect(leftovers(story.site.simulation)).toEqual([])
  })

  test.each(['rollback', 'resume'])(
    '%s continues a rollback to flannel that was killed, with both runs',
    async (command) => {
      const story = await storyOf('later values', 'services', 'rollback --to flannel, kill at flannel:s1')
      expect(await story.play(command)).toMatchObject({ code: done })
      expect(await states(story)).toEqual(['rolled-back', 'rolled-back'])
      await story.site.simulation.idle(60_000)
      expect(leftovers(story.site.simulation)).toEqual([])
    },
  )
})

describe('another machine', () => {
  const missed = ['agents dial s2', 'down:s1', 'wait 60s']

  test.each([
    ['three servers and stages', 'rollback'],
    ...variants(['three servers', 'rollback'], ['three servers and later values', 'rollback --to flannel']),
  ] as const)(
    '%s: finishes a rollback that a server has missed, when the release is gone',
    async (cluster, command) => {
      const story = await storyOf(cluster, 'finished', ...missed, command)
      expect(story.site.state.cilium.release).toBeNull()
      expect(await codesOf({ cluster, from: 'finished', events: [...missed, command], isTakenOver: true })).toEqual([
        stopped,
        done,
      ])
    },
  )

  test('does not resume a move whose rollback has begun', async () => {
    const story = await storyOf('three servers', 'finished', ...missed, 'rollback', 'heal', 'wait 120s', anotherMachine)
    expect(await story.play('resume')).toMatchObject({
      code: blocked,
      error: expect.stringContaining('only a whole rollback'),
    })
  })

  test('cleans an agent that has missed the rollback, and has booted with flannel since', async () => {
    const one: Case = { cluster: 'stages', from: 'services', events: ['down:a2', 'rollback'], isTakenOver: true }
    expect(await codesOf(one)).toEqual([stopped, done])
  })

  test('does not mistake the keepers of a rollback that reached no server for strays', async () => {
    const story = await storyOf('stages', 'services', 'no-ssh:s1', 'rollback', 'heal', anotherMachine)
    expect(await story.play('rollback')).toMatchObject({ code: done })
    expect(nodesOf(story).flatMap(carriersOf)).toEqual(['flannel', 'flannel', 'flannel'])
  })

  test('resumes the CronJobs that a stage has suspended', async () => {
    const events = ['writes-denied', 'rollback']
    expect(await codesOf({ cluster: 'stages', from: 'services', events, isTakenOver: true })).toEqual([stopped, done])
  })

  describe('after a rollback that was killed', () => {
    const killedAt = (point: string) => storyOf('stages', 'finished', `rollback, kill at ${point}`, anotherMachine)
    const afterSwitch = 'task.beforeUndo:cilium-stop-way-back'

    test.each([
      ['task.beforeUndo:switch', true],
      [afterSwitch, false],
    ])('at %s, the preview announces the switch and its gaps: %s', async (point, isAnnounced) => {
      const text = await screen(await killedAt(point), 'rollback --yes')
      const preview = text.slice(0, text.indexOf('resuming run'))
      expect(preview).toContain('Remove Cilium.')
      for (const part of ['Switch the pods to flannel', 'packets between nodes', 'open connections'])
        expect(preview.includes(part), preview).toBe(isAnnounced)
    })

    test('ends with 0 if no pod could ask the cluster DNS, and says so', async () => {
      const story = await killedAt(afterSwitch)
      const { state } = story.site
      for (const pod of state.pods) if (!pod.hostNetwork && !pod.name.startsWith('coredns')) endPod(state, pod)
      for (const [key, { kind }] of Object.entries(state.objects)) if (kind === 'Pod') delete state.objects[key]
      const { text, exitCode } = await screenOf(story, 'rollback --yes')
      expect(exitCode, text).toBe(done)
      expect(text).toContain('DNS was not tested, because the cluster has no pod that could ask it')
    })
  })
})

describe('cordons', () => {
  test.each([
    ['after it has got flannel back', 'finished', ['rollback, no-ssh:a1 at task.afterUndo:switch']],
    ['before its K3s has lost flannel', 'commit-servers', ['no-ssh:a1', 'rollback']],
  ])('a node that loses only SSH %s gets none', async (_when, from, events) => {
    const story = await storyOf('three servers', from, ...events)
    expect(story.site.thrown).toMatchObject({ exitCode: stopped })
    expect(cordoned(story)).toEqual([])
  })

  test('the last screen names each cordon and each deleted pod', async () => {
    const story = await storyOf('three servers', 'finished')
    const { name, node } = story.site.state.pods.find(({ labels }) => labels['k8s-app'] === 'kube-dns')
    await story.play(`down:${node}`)
    const last = (text: string) => text.slice(text.lastIndexOf('next:'))
    expect(last(await screen(story, 'rollback --yes'))).toContain(
      `Cordoned ${node}, which has no pod network. Deleted the pod kube-system/${name} on ${node}`,
    )
    expect(last(await screen(story, 'rollback --yes'))).toContain(`${node} stays cordoned until it is back on flannel.`)
    for (const event of ['heal', 'wait 120s']) await story.play(event)
    expect(await screen(story, 'rollback --yes')).toContain(`Uncordoned ${node}. node network`)
  })
})

describe('in the trial, the healthy nodes switch back and stay', () => {
  const networks = (story: Story) =>
    nodesOf(story)
      .filter(({ powered }) => powered)
      .flatMap(carriersOf)

  test('although a node is down and the API answers no write', async () => {
    const story = await storyOf('three servers', 'trial', 'down:a1', 'writes-hang', 'rollback', 'wait 600s')
    expect(networks(story)).toEqual(['flannel', 'flannel', 'flannel'])
  })

  test.each(['down:a1', 'writes-denied'])("although %s keeps a user's own step from being undone", async (sick) => {
    const story = await storyOf('three servers and own steps', 'own-tried-on-nodes', sick)
    expect(await story.play('rollback')).toMatchObject({ code: stopped })
    await story.play('wait 600s')
    expect(new Set(networks(story))).toEqual(new Set(['flannel']))
  })
})

test("after the commit, the rollback asks before it passes a user's own step that it can't undo", async () => {
  const one: Case = { cluster: 'three servers and own steps', from: 'finished', events: ['writes-denied', 'rollback'] }
  const { broken, told, questions } = await playCase(one)
  expect(broken, told.join('\n')).toEqual({})
  expect(questions.join('\n')).toContain('"Mark own-committed" can\'t be undone now')
})

test('with a dead etcd member, the rollback asks before the first restart of a server', async () => {
  const { broken, told, questions } = await playCase({
    cluster: 'three servers',
    from: 'finished',
    events: ['dead-member', 'rollback'],
  })
  expect(broken, told.join('\n')).toEqual({})
  expect(questions.join('\n')).toContain("etcd's dead member old")
})

test("ServiceLB returns only when Cilium's agents are gone, and the preview says how long the addresses are away", async () => {
  const story = new Story(await shopAtEnd())
  const { state } = story.site
  const hasServiceLb = () => state.pods.some(({ name, deleted }) => name.startsWith('svclb-') && !deleted)
  let wasBesideCilium = false
  story.look = () => {
    wasBesideCilium ||= hasServiceLb() && Object.keys(state.cilium.agents).length > 0
  }
  const { text, exitCode } = await screenOf(story, 'rollback --yes', 200)
  expect(exitCode, text).toBe(done)
  expect(text).toMatch(/LoadBalancer Services.*: \d+ min/)
  expect(text).not.toContain('was changed after the run')
  expect([hasServiceLb(), wasBesideCilium]).toEqual([true, false])
  expect(
    nodesOf(story).flatMap(({ files }) => Object.keys(files).filter((path) => path.endsWith('cni-migrate.yaml'))),
  ).toEqual([])
})
