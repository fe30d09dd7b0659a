import { expect, test } from 'vitest'
import { prepare } from './base.ts'
import { scenarios } from './campaign.ts'
import { reconcile } from './cluster/evolve.ts'
import { type Alter, play, unaltered } from './play.ts'

test('P16: a run after which pods reach no node does not finish, until they do', async () => {
  const base = await prepare(scenarios[0])
  const simulation = base.simulation.fork()
  simulation.state.cilium.dropsToNodes = true
  expect(await play(simulation, base, 'forward', 'stop', unaltered)).toEqual({
    error: expect.stringMatching(/pods reach the nodes\n +Found: .*kubelet of s1 .*timeout/),
  })
  delete simulation.state.cilium.dropsToNodes
  expect(await play(simulation, base, 'forward', 'stop', unaltered)).toBe('finished')
})

test('P16: every recorded pair is tried again, although pods have started since', async () => {
  const base = await prepare(scenarios[0])
  const simulation = base.simulation.fork()
  const ids: string[] = []
  const startingPods: Alter = (context) => ({
    ...context,
    emit(event) {
      if (event.kind === 'gate-passed') ids.push(...event.findings.map(({ id }) => id))
      if (event.kind !== 'step-started' || event.step.stepId !== 'measure') return
      const { pods } = simulation.state
      const unready = { ready: false, status: { ip: null, ready: false } }
      pods.push(...pods.map((pod) => structuredClone({ ...pod, ...unready, namespace: 'added' })))
      reconcile(simulation.state)
    },
  })
  expect(await play(simulation, base, 'forward', 'stop', startingPods)).toBe('finished')
  expect(ids).toContain('pairs-kept')
  expect(ids).not.toContain('pairs-tried')
})
