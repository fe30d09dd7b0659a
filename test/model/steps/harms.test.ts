import { expect, test } from 'vitest'
import { isBlocking } from '../../../src/engine/model.ts'
import { inventorySchema } from '../../../src/inventory/schema.ts'
import { checkOf, withAccepted } from '../../../src/model/steps/finding.ts'
import { findingsText } from '../../../src/report/findings-text.ts'

const check = checkOf('other', 'the files stay')
const harm = check.harms(['reset:a.yaml', 'reset:b.yaml'], 'two files are reset', 'copy them')
const shown = (...findings) => findingsText(findings, { colour: false, width: 200, verbose: false }).join('\n')

test('a harm blocks until each of its names is accepted, and prints those that are missing', () => {
  expect(withAccepted(harm, []).fix).toMatch(/^copy them.* accept in the inventory: "reset:a.yaml", "reset:b.yaml"$/)
  const half = withAccepted(harm, ['reset:a.yaml', 'reset', 'reset:*', '*', 'reset:c.yaml'])
  expect(half).toMatchObject({
    level: 'blocks',
    accept: ['reset:b.yaml'],
    fix: expect.stringMatching(/: "reset:b.yaml"$/),
  })
  const accepted = withAccepted(harm, ['reset:b.yaml', 'reset:a.yaml'])
  expect(isBlocking(accepted)).toBe(false)
  expect(shown(accepted)).toContain('Accepted in the inventory (2)\n  - two files are reset')
})

test('no name accepts a plain blocker, or a harm without names', () => {
  for (const finding of [check.blocks('no', 'mend it'), check.harms([], 'no', 'mend it')])
    expect(isBlocking(withAccepted(finding, ['other']))).toBe(true)
})

test('the names of nodes are not folded into one', () => {
  const on = (node) => withAccepted(check.on(node).harms([`reset:${node}`], 'it is reset', 'copy it'), [])
  expect(shown(on('s1'), on('s2'))).toMatch(/"reset:s1".*"reset:s2"/s)
})

test.each([
  ['policies-off', true],
  ['reset:a b.yaml', true],
  ['* -> shop/db:5432/tcp', true],
  ['*', false],
  ['all of it', false],
])('the inventory takes the name %s: %s', (name, isTaken) => {
  expect(inventorySchema.shape.accept.safeParse([name]).success).toBe(isTaken)
})
