import { expect, test } from 'vitest'
import { KubeError, KubeUnreachableError } from '../../../src/access/kube/errors.ts'
import { joinerKey, untaintJoiners } from '../../../src/moves/in-place/joiner-taint.ts'
import { ToyClock } from '../../engine/toy/clock.ts'
import { noting } from '../../support/fake-guards.ts'

const theirs = { key: 'gpu', effect: 'NoSchedule' }
const joiner = { metadata: { name: 'a9' }, spec: { taints: [theirs, { key: joinerKey, effect: 'NoSchedule' }] } }

async function notesOf(kube: object, isLastTry = true) {
  const notes = new Map()
  const world = { clock: new ToyClock(), kube: { list: async () => [joiner], ...kube } }
  await untaintJoiners(world, noting(notes), isLastTry)
  return [...notes]
}

test("after a conflict it removes our taint, and leaves the owner's", async () => {
  const sent = []
  const patch = async (...given) => sent.push(given[3].spec) > 1 || Promise.reject(new KubeError(409, 'changed'))
  expect([await notesOf({ patch }), sent.at(-1)]).toEqual([[], { taints: [theirs] }])
})

test('a refusal names the node, the reason and the command, and the last one is left to do', async () => {
  const patch = () => Promise.reject(new KubeError(403, 'denied'))
  const message = `a9 still has the taint ${joinerKey}, and gets no new pods (denied). Remove it: kubectl taint node a9 ${joinerKey}-`
  expect(await notesOf({ patch })).toEqual([['to do taint of a9', message]])
  expect(await notesOf({ patch }, false)).toEqual([['taint of a9', message]])
})

test('without the API, the command finds the nodes by their label', async () => {
  const [[, message]] = await notesOf({ list: () => Promise.reject(new KubeUnreachableError('down')) })
  expect(message).toContain(`(down). Remove it: kubectl taint node -l ${joinerKey} ${joinerKey}-`)
})
