import { expect, test } from 'vitest'
import { plan } from '../../../src/engine/planner.ts'
import { movedFamily, movedPodsAlike } from '../../../src/moves/in-place/moved-pods.ts'
import { runbookOf } from '../../../src/run/chosen-runbook.ts'
import { about, answered } from '../../collect/sections.ts'
import { keepInventory, keptFacts, trialFacts } from '../../support/kept-facts.ts'
import { someFacts } from '../../support/some-facts.ts'

const meta = { id: 'p', createdAt: '2026-11-21T10:00:00Z', toolVersion: '0', cluster: 'lab', inventoryDigest: 'd' }
const repairedOn = (facts) =>
  plan(runbookOf('after-update', keepInventory), {}, facts, meta)
    .steps.find(({ stepId }) => stepId === 'pods-mended')
    ?.tasks.filter(({ change }) => change !== null)
    .map(({ target }) => target)

function withMoved(facts, byNode) {
  for (const node of Object.values(facts.nodes))
    node.moved = node.name in byNode ? byNode[node.name] : { like: [], unlike: [] }
  return facts
}
const unlike = { like: ['shop/db'], unlike: ['shop/web'] }

test('a node whose program fails is not taken for one without moved pods', async () => {
  const parsed = (answer) => movedFamily.parse(answered({ 'moved.any': answer }), about)
  expect([parsed({ code: 1 }), parsed('')]).toEqual([{ like: [], unlike: [] }, null])
  const asked = (code, stdout) => movedFamily.ask({ run: async () => ({ kind: 'exited', code, stdout, stderr: '' }) })
  expect([await asked(0, JSON.stringify(unlike)), await asked(1, '')]).toEqual([unlike, null])
})

test("a pod with flannel's MTU blocks, with the command that repairs it in the trial and after it", () => {
  const found = (facts) => movedPodsAlike(withMoved(facts, { s2: unlike, s3: null, a1: { like: ['a/b'], unlike: [] } }))
  expect(found(keptFacts())).toMatchObject([
    { target: 's2', level: 'blocks', detail: expect.stringContaining('shop/web') },
    { target: 's3', level: 'unknown' },
    { target: 'a1', level: 'fine' },
  ])
  expect(found(keptFacts())[0].fix).toMatch(/migrate run --runbook after-update$/)
  expect(found(trialFacts())[0].fix).toMatch(/migrate resume --until trial$/)
})

test('after-update repairs the nodes that have such pods, and those of which it is not known', () => {
  expect(repairedOn(withMoved(keptFacts(), { s2: unlike, a1: null }))).toEqual(['s2', 'a1'])
  expect(repairedOn(keptFacts())).toEqual(['s1', 's2', 's3', 'a1'])
  expect(repairedOn(someFacts())).toBeUndefined()
})
