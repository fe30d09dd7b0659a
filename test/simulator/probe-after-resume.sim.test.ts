import { expect, test } from 'vitest'
import { FailedError } from '../../src/base/errors.ts'
import { prepare } from './base.ts'
import { type Alter, play, unaltered } from './play.ts'

test('after a resume, the probe still tries pods that had moved before at their new addresses', async () => {
  const base = await prepare({
    servers: 1,
    agents: 1,
    hostPort: true,
    flags: 'mixed',
    order: 'staged',
    tunnelPort: 8473,
  })
  const simulation = base.simulation.fork()
  const untilOneNodeHasMoved: Alter = (context) => ({
    ...context,
    emit(event) {
      if (event.kind === 'task-done' && event.stepId === 'pods') throw new FailedError('one node has moved')
    },
  })
  expect(await play(simulation, base, 'forward', 'stop', untilOneNodeHasMoved)).toEqual({ error: 'one node has moved' })

  const lastTargets = new Map<string, string>()
  const send = simulation.sendCommand.bind(simulation)
  simulation.sendCommand = (node, command, reply) => {
    if (command.argv.includes('follow-targets')) lastTargets.set(node, command.stdin)
    send(node, command, reply)
  }
  expect(await play(simulation, base, 'forward', 'stop', unaltered)).toBe('finished')
  const tried = [...lastTargets.values()].join('')
  expect(tried).toContain('"10.52.')
  expect(tried).not.toContain('"10.42.')
})
