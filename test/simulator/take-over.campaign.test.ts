/** P23: the run's folder is lost. */
import { describe, expect, test } from 'vitest'
import { originFile } from '../../src/rollback/take-over/origin.ts'
import { sampleOrAll, variants } from '../support/all-cases.ts'
import { planNow, prepare } from './base.ts'
import { inPlace } from './campaign.ts'
import { adoptingConflist, execWords, putFile, unitFile } from './cluster/k3s.ts'
import { differences, endStateOf } from './end-state.ts'
import { killAt, killInLastRestart, networksOf, settle, whenSent } from './in-place.ts'
import { arrive, runState } from './play.ts'
import { podsUndisturbed } from './promises/pods-undisturbed.ts'
import { quorumKept } from './promises/quorum-kept.ts'
import type { Simulation } from './simulation.ts'
import { takeOver } from './take-over.ts'

const runId = '20260101-200000-abcd'
const prepared = await prepare({ ...inPlace, flags: 'mixed' })
const base = { ...prepared, run: { ...prepared.run, runId } }
const { steps } = base.run.plan
const ids = steps.map(({ stepId }) => stepId)
const changing = steps.filter(({ tasks }) => tasks.length > 0).map(({ stepId }) => stepId)
const underWay = changing.slice(changing.indexOf('origin-kept'), changing.indexOf('origin-gone'))

const moments = new Map<string, Simulation>()
const walking = base.simulation.fork()
for (const stepId of ids.slice(ids.indexOf('needs-tried'))) {
  expect(await arrive(walking, base, 'forward', stepId), stepId).toBe('arrived')
  moments.set(stepId, walking.fork())
}
expect(await arrive(walking, base, 'forward')).toBe('arrived')
await settle(walking)
const at = (stepId: string) => moments.get(stepId).fork()
const ends = { back: endStateOf(base.simulation.state), forward: endStateOf(walking.state) }

const broken = (simulation: Simulation) =>
  [podsUndisturbed, quorumKept].flatMap((one) => one.broken({ base, trace: simulation.trace, simulation }))

async function expectEnd(simulation: Simulation, go, way: 'forward' | 'back', end = ends[way]) {
  expect(await go(simulation, way), way).toBe('arrived')
  await settle(simulation)
  expect(differences(end, endStateOf(simulation.state)), way).toEqual([])
  expect(broken(simulation), way).toEqual([])
}

async function expectBothWays(simulation: Simulation) {
  // A kill can come between the edit of a unit and its reload.
  const { s3 } = simulation.state.nodes
  const words = execWords(s3.files[unitFile(s3)].text)
  if (words.join() !== s3.unit.words.join()) {
    await expect(takeOver(simulation, base)).rejects.toThrow('s3: systemd has not read')
    s3.unit.words = words
  }
  const { go } = await takeOver(simulation, base)
  await expectEnd(simulation.fork(), go, 'forward')
  await expectEnd(simulation, go, 'back')
}

describe('without the folder, another machine finishes the move or rolls it back', () => {
  // In the trial, in the commit, and when only the notes are left.
  const sample = ['switch', 'commit-servers', 'decision-gone']
  test.each(sampleOrAll(sample, underWay))('after %s', (stepId) => expectBothWays(at(stepId)))

  test.each([
    'commit-flags',
    ...variants(
      'keeper',
      'cilium-beside',
      'switch',
      'commit',
      'commit-servers',
      'flannel-files',
      'cilium-alone',
      'keeper-gone',
    ),
  ])('after a kill in %s', async (stepId) => {
    const simulation = at(ids[ids.indexOf(stepId) - 1])
    killAt(simulation, `task.afterApply:${stepId}`)
    expect(await arrive(simulation, base, 'forward')).toBe('killed')
    await settle(simulation)
    await expectBothWays(simulation)
  })

  test.each([
    'switch',
    ...variants(
      'keeper-gone',
      'commit-flags',
      'commit-servers-back',
      'commit',
      'cilium-stop-way-back',
      'adopt',
      'cilium-beside',
    ),
  ])('after a kill in the undo of %s', async (stepId) => {
    const simulation = at('admission-ends')
    killAt(simulation, `task.afterUndo:${stepId}`)
    expect(await arrive(simulation, base, 'back')).toBe('killed')
    await settle(simulation)
    await expectBothWays(simulation)
  })

  test('after a kill between the two sets of values of cilium-alone', async () => {
    const simulation = at('flannel-rules')
    killInLastRestart(simulation)
    expect(await arrive(simulation, base, 'forward')).toBe('killed')
    await settle(simulation)
    await expectBothWays(simulation)
  })

  test('after a kill between two waves of the undo of cilium-alone', async () => {
    const simulation = at('cilium-alone')
    simulation.onInstant = (process) => simulation.state.cilium.agents.a1?.stage === 'trial' && process.die()
    expect(await arrive(simulation, base, 'back', 'proved')).toBe('killed')
    simulation.onInstant = () => undefined
    await settle(simulation)
    await expectBothWays(simulation)
  })

  test('after a kill between the two requests that bring a keeper back', async () => {
    const simulation = at('admission-ends')
    whenSent(simulation, 'stand-by', (process) => process.die())
    expect(await arrive(simulation, base, 'back')).toBe('killed')
    await settle(simulation)
    const { go } = await takeOver(simulation, base)
    expect(await go(simulation, 'back', 'trial')).toBe('arrived')
    expect(Object.values(simulation.state.nodes).filter(({ files }) => !files[adoptingConflist])).toEqual([])
  })

  test('after guards have fired whose step had changed nothing yet', async () => {
    const simulation = at('flannel-rules')
    simulation.onInstant = (process) => simulation.state.nodes.a1.guard?.state === 'armed' && process.die()
    expect(await arrive(simulation, base, 'forward')).toBe('killed')
    // As the guards of 0.20.10 were.
    simulation.state.nodes.a1.guard.always = true
    simulation.onInstant = () => undefined
    await simulation.idle(200_000)
    expect(simulation.state.nodes.a1.agentHeld).toBe(true)
    const { go } = await takeOver(simulation, base)
    await expectEnd(simulation.fork(), go, 'forward')
    expect(await go(simulation, 'back', 'trial')).toBe('arrived')
    expect(simulation.state.nodes.a1.agentHeld).toBe(false)
  })

  test('after it has switched back and forth', async () => {
    const simulation = at('trial')
    const { go } = await takeOver(simulation, base)
    expect(await go(simulation, 'back', 'proved')).toBe('arrived')
    expect(new Set(Object.values(networksOf(simulation)))).toEqual(new Set(['flannel']))
    expect(await go(simulation, 'forward', 'trial')).toBe('arrived')
    await expectBothWays(simulation)
  })

  test("with the release's values, which its inventory lacks", async () => {
    const { inventory } = base.run
    const cilium = { ...inventory.cilium, tunnelPort: 8474, hubble: true, values: { debug: { enabled: true } } }
    const own = { ...inventory, cilium }
    const simulation = base.simulation.fork()
    const run = { ...(await planNow(simulation, own, base.run.plan.runbook, {})), inventory: own, runId }
    expect(await arrive(simulation, { ...base, run }, 'forward', 'trial')).toBe('arrived')
    const first = simulation.fork()
    expect(await arrive(first, { ...base, run }, 'forward')).toBe('arrived')
    const { go } = await takeOver(simulation, base, {
      ...inventory,
      cilium: { ...inventory.cilium, version: '1.20.0' },
    })
    await expectEnd(simulation, go, 'forward', endStateOf(first.state))
  })
})

test('before the move and after it, there is none to take over', async () => {
  expect([await takeOver(base.simulation.fork(), base), await takeOver(walking.fork(), base)]).toEqual([null, null])
})

describe('the first machine returns', () => {
  const writes = ({ trace }: Simulation, from: number) =>
    trace
      .slice(from)
      .flatMap((entry) => (entry.kind === 'sent' && !/lock|"cni-migrate"/.test(entry.what) ? entry.what : []))

  test.each(['forward', 'back'] as const)(
    'after the move has finished, and goes %s: it changes nothing',
    async (way) => {
      const simulation = at('trial')
      const { disk } = simulation
      const { go } = await takeOver(simulation, base)
      await expectEnd(simulation, go, 'forward')
      simulation.disk = disk
      const from = simulation.trace.length
      expect(await arrive(simulation, base, way)).toMatch('was taken over from another machine')
      expect(writes(simulation, from)).toEqual([])
      expect((await runState(simulation)).next).toEqual([])
      expect(differences(ends.forward, endStateOf(simulation.state))).toEqual([])
    },
  )

  test('to a question that has waited: it changes nothing', async () => {
    const simulation = at('trial-holds')
    const breakLock = async () => {
      for (const { files } of Object.values(simulation.state.nodes)) {
        const owner = files['/var/lib/cni-migrate/lock/owner']
        owner.text = JSON.stringify({ ...JSON.parse(owner.text), nonce: 'other', runId: 'other', succeeds: runId })
      }
      return 'go' as const
    }
    const from = simulation.trace.length
    const waiting = (context) => ({ ...context, operator: { ...context.operator, confirm: breakLock } })
    expect(await arrive(simulation, base, 'forward', undefined, waiting)).toMatch(`run ${runId} was taken over`)
    expect(writes(simulation, from)).toEqual([])
  })
})

describe('a server whose note was made hostile', () => {
  const hostile = (change: (origin) => object) => {
    const simulation = at('commit-agents')
    const { s1 } = simulation.state.nodes
    putFile(s1, originFile, JSON.stringify(change(JSON.parse(s1.files[originFile].text))), 0o600)
    return simulation
  }

  test.each([
    { lackedImages: ['--all'] },
    { sysctls: { 'net.ipv4.conf.all.rp_filter': '1; reboot' } },
    { cni: { confDir: '/etc', binDir: '/opt/../root' } },
    { flags: { 'flannel-backend': { value: 'vxlan\nwrite-kubeconfig: /etc/shadow', from: 'default' } } },
  ])('is refused: %j', async (planted) => {
    await expect(
      takeOver(
        hostile((origin) => ({ ...origin, ...planted })),
        base,
      ),
    ).rejects.toThrow(`s1: ${originFile} was not written by migrate: ${Object.keys(planted)[0]}`)
  })

  test('gets none of its words to another node', async () => {
    const simulation = hostile((origin) => ({
      ...origin,
      runId: '../planted',
      sysctls: { 'planted.all.rp_filter': '1' },
      cniFiles: ['/etc/planted'],
      lackedImages: ['planted'],
      cni: { confDir: '/planted', binDir: '/planted' },
    }))
    const { go, planned } = await takeOver(simulation, base)
    await go(simulation, 'back')
    const tasks = planned.plan.steps.flatMap((step) => step.tasks)
    const reached = [
      ...tasks.filter(({ change }) => JSON.stringify(change).includes('planted')).map(({ target }) => target),
      ...simulation.trace.flatMap((one) => (one.kind === 'sent' && one.words.join().includes('planted') ? one.to : [])),
    ]
    expect(new Set(reached)).toEqual(new Set(['s1']))
  })
})
