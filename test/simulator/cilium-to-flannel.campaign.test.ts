import { expect, test } from 'vitest'
import { variants } from '../support/all-cases.ts'
import { type Base, planNow } from './base.ts'
import { afterMove, scenarios } from './campaign.ts'
import { differences, type EndState, endStateOf } from './end-state.ts'
import { expectKilledAnywhere } from './killed-anywhere.ts'
import { emptyDisk } from './operator/disk.ts'
import { play, unaltered } from './play.ts'
import type { Simulation } from './simulation.ts'

interface Moved {
  origin: EndState
  simulation: Simulation
  back: Base
}

/** A cluster that was moved, and whose run is lost: somebody with an empty disk plans this runbook. */
async function moved(at: number): Promise<Moved> {
  const scenario = scenarios[at]
  if (scenario === undefined) throw new Error('no such scenario')
  const { base, simulation } = await afterMove(scenario)
  const origin = endStateOf(base.simulation.state)
  simulation.disk = emptyDisk()
  const planned = await planNow(simulation, base.run.inventory, 'cilium-to-flannel', {})
  return { origin, simulation, back: { ...base, simulation, run: { ...base.run, ...planned, runId: 'back' } } }
}

/** What a cluster keeps of Cilium, as nobody can tell whose it is or it is of use once more. */
const isKept = (line: string): boolean =>
  /: \+ (quay\.io\/cilium\/|.*-busybox:|cilium(networkpolicies|nodeconfigs)$)/.test(line)
/** Flags are set where they win, and not taken away: what they were before nobody knows. */
const isFlags = (line: string): boolean => / files: [-+] .*\/etc\/(rancher\/k3s\/|systemd\/system\/k3s)/.test(line)

test.each([0, ...variants(1, 2, 3)])(
  'scenario %d: moves back to flannel without the run that moved to Cilium',
  async (at) => {
    const { origin, simulation, back } = await moved(at)
    expect(back.run.plan.findings.filter(({ level }) => level === 'blocks')).toEqual([])
    expect(await play(simulation, back, 'forward', 'stop', unaltered)).toBe('finished')
    await simulation.idle(60_000)
    const end = endStateOf(simulation.state)
    expect(differences(origin, end).filter((line) => !isKept(line) && !isFlags(line))).toEqual([])
    expect(end.reach).toEqual(origin.reach)
    const again = await planNow(simulation, back.run.inventory, 'cilium-to-flannel', {})
    expect(again.plan.steps).toEqual([])
  },
)

test('killed anywhere and resumed, it ends in the same state', async () => {
  const { simulation, back } = await moved(1)
  await expectKilledAnywhere(simulation, back)
})

test('a rollback works until Cilium is uninstalled; afterwards it is refused before anything is undone', async () => {
  const { simulation, back } = await moved(1)
  const origin = endStateOf(simulation.state)
  const stopBefore = async (step: string) => {
    const one = simulation.fork()
    const confirm = async ({ stepId }: { stepId: string }) => (stepId === step ? ('stop' as const) : ('go' as const))
    await play(one, back, 'forward', 'stop', (context) => ({ ...context, operator: { ...context.operator, confirm } }))
    return one
  }
  const before = await stopBefore('cilium-uninstalled')
  expect(await play(before, back, 'back', 'stop', unaltered)).toBe('rolled-back')
  await before.idle(60_000)
  expect(differences(origin, endStateOf(before.state))).toEqual([])

  const after = await stopBefore('cilium-leftovers')
  const state = endStateOf(after.state)
  expect(await play(after, back, 'back', 'stop', unaltered)).toMatchObject({
    error: expect.stringMatching(
      /Uninstall Cilium \(cluster\) can't be rolled back: .*use the runbook k3s-flannel-to-cilium/,
    ),
  })
  const isLock = (line: string) => line.includes('/var/lib/cni-migrate/lock/')
  expect(differences(state, endStateOf(after.state)).filter((line) => !isLock(line))).toEqual([])
})
