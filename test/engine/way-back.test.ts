import { expect, test } from 'vitest'
import { BlockedError, FailedError } from '../../src/base/errors.ts'
import { CLUSTER } from '../../src/engine/model.ts'
import type { Leg } from '../../src/engine/way-back.ts'
import { ToyMachine } from './toy/machine.ts'
import { setStep, toyRunbook } from './toy/runbook.ts'
import { nodes } from './toy/world.ts'

const onCluster = { targets: () => [CLUSTER] }
const goesOn = { whileDown: 'goes-on' } as const
const costs = (targets: readonly string[]) => `without ${targets}`

/** The run is release, values, flags, note. The way back takes the values last. */
const legs: Leg[] = [
  { stepId: 'note', ...goesOn, ifStuck: 'passes' },
  { stepId: 'flags', ...goesOn, ifStuck: 'holds-node', needsOne: true, costs },
  { stepId: 'release', ...goesOn, ifStuck: 'stays', costs },
  { stepId: 'values', after: 'release', isCovered: true },
  { stepId: 'files', ...goesOn, ifStuck: 'holds-node' },
]

async function finished(answer = true) {
  const machine = new ToyMachine(
    toyRunbook([
      setStep('files', 'files', 'on'),
      setStep('release', 'release', 'on', onCluster),
      setStep('values', 'values', 'on', onCluster),
      setStep('flags', 'flags', 'on'),
      setStep('note', 'note', 'on'),
    ]),
  )
  await machine.run()
  const asked: string[] = []
  const operator = Object.assign(machine.operator, {
    async goOnWithout(cost: string) {
      asked.push(cost)
      return answer
    },
  })
  const refuse = (isRefused: (target: string, key: string) => boolean, Kind = FailedError) => {
    machine.world.onWrite = (target, key) => {
      if (isRefused(target, key.replace('.shadow', ''))) throw new Kind(`${key} is refused`)
    }
  }
  const has = (key: string) => [...nodes, CLUSTER].filter((target) => machine.world.of(target).has(key))
  return { machine, asked, refuse, has, back: () => machine.rollback(null, { operator, wayBack: () => legs }) }
}

test('nothing is sent for a step that another one covers, and nobody is asked', async () => {
  const { machine, asked, has, back } = await finished()
  await back()
  expect(['files', 'release', 'values', 'flags'].map(has)).toEqual([[], [], [CLUSTER], []])
  expect([asked, (await machine.state()).finished]).toEqual([[], 'rolled-back'])
})

test('a node that is stuck gets nothing more, the others go on, and the same command finishes', async () => {
  const { machine, asked, refuse, has, back } = await finished()
  refuse((target, key) => target === 'b' && key === 'flags')
  await expect(back()).rejects.toMatchObject({
    exitCode: 4,
    message: 'the rest of the rollback waits for b. Left on b: flags, files\nflags on b: flags.shadow is refused',
    context: { next: 'When that is repaired: migrate rollback' },
  })
  expect([asked, has('flags'), has('files'), has('release')]).toEqual([['without b'], ['b'], ['b'], []])
  refuse(() => false)
  await back()
  expect([has('files'), (await machine.state()).finished]).toEqual([[], 'rolled-back'])
})

test('the operator is asked once, and the journal has every cost', async () => {
  const { machine, asked, refuse, has, back } = await finished()
  refuse((target, key) => (target === 'b' && key === 'flags') || key === 'release')
  await expect(back()).rejects.toThrow('Left on b: flags, files; on the cluster: release\n')
  expect([asked, has('files')]).toEqual([['without b'], ['b']])
  expect((await machine.state()).notes.map(({ message }) => message)).toEqual(['without b', 'without cluster'])
  expect((await machine.state()).steps.get('values')?.tasks.get(CLUSTER)?.status).toBe('done')
})

test('a no stops before the next leg', async () => {
  const { refuse, has, back } = await finished(false)
  refuse((target, key) => target === 'b' && key === 'flags')
  await expect(back()).rejects.toMatchObject({ exitCode: 4, message: 'rollback stopped at flags, as asked' })
  expect(has('release')).toEqual([CLUSTER])
})

test('a convenience that fails is noted, and leaves nothing to do', async () => {
  const { machine, refuse, back } = await finished()
  refuse((target, key) => target === 'a' && key === 'note')
  await back()
  expect((await machine.state()).notes).toMatchObject([{ message: expect.stringContaining('do without note on a') }])
})

test('a leg that needs one target ends the rollback if all are stuck', async () => {
  const { asked, refuse, has, back } = await finished()
  refuse((_target, key) => key === 'flags')
  await expect(back()).rejects.toMatchObject({ exitCode: 1 })
  expect([asked, has('release')]).toEqual([[], [CLUSTER]])
})

test.each([Error, BlockedError])('a bug or a wrong host key ends it, also in a convenience', async (Kind) => {
  const { refuse, has, back } = await finished()
  refuse((target, key) => target === 'a' && key === 'note', Kind)
  await expect(back()).rejects.toThrow('note.shadow is refused')
  expect(has('flags')).toEqual(nodes)
})

test('an undo that fails is tried again only where room was made, and only for a leg that needs it', async () => {
  const { machine, refuse, has } = await finished()
  const [full, asked] = [new Set(['a', 'b']), []]
  refuse((target, key) => (key === 'flags' && full.has(target)) || (key === 'files' && target === 'c'))
  const makeRoom = async (_world, target: string) => asked.push(target) > 0 && target === 'a' && full.delete(target)
  const wayBack = () => legs.map((leg) => (leg.stepId === 'flags' ? { ...leg, needsRoom: true } : leg))
  await expect(machine.rollback(null, { wayBack, makeRoom })).rejects.toThrow('waits for b, c')
  expect([asked.toSorted(), has('flags')]).toEqual([['a', 'b'], ['b']])
})
