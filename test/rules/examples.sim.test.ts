/** Every example of every rule. To run those of one rule: -t ITS-ID */
import { describe, expect, test } from 'vitest'
import { nodeFamilies } from '../../src/collect/families.ts'
import { factsSchema } from '../../src/collect/schema.ts'
import { isBlocking } from '../../src/engine/model.ts'
import { rules } from '../../src/library/rule-steps.ts'
import { clusterFamilies } from '../../src/model/facts/facts.ts'
import { judge, readsOf, rulesFor } from '../../src/model/rules/judge.ts'
import { edited } from './edit.ts'
import { scenes } from './scenes.ts'

/** What the owner must decide on. */
const speaks = ({ level, kind }) => level !== 'fine' && kind !== 'note'

/** Each other family is a trap, because a run would have it as it was when the plan was made. A copy takes the traps along. */
function withOnly(facts, families) {
  const trap = (family) =>
    new Proxy(
      {},
      {
        get: () => expect.fail(`the rule looks at ${family}, which is not in its reads`),
        ownKeys: () => expect.fail(`the rule looks at ${family}, which is not in its reads`),
      },
    )
  const trapped = (object, all) => ({
    ...object,
    ...Object.fromEntries(all.filter((one) => object[one] && !families.includes(one)).map((one) => [one, trap(one)])),
  })
  const nodes = Object.entries(facts.nodes).map(([name, node]) => [name, trapped(node, nodeFamilies)])
  // Each look finds out whether the API answers.
  const { reachable, error, ...objects } = facts.kube
  const kube = { ...(families.includes('kube') ? objects : trapped(objects, Object.keys(objects))), reachable, error }
  return { ...trapped(facts, clusterFamilies), kube, nodes: Object.fromEntries(nodes) }
}

test('no two rules have one id', () => {
  expect(rules.map(({ checks }) => checks[0].id).filter((id, at, ids) => ids.indexOf(id) < at)).toEqual([])
})

describe.each(rules.map((rule) => [rule.checks[0].id, rule]))('%s', (_, rule) => {
  test('rests on something', () => expect(Object.keys(rule.restsOn)).not.toEqual([]))

  test.each(rule.examples.map((example, at) => [at + 1, example]))('example %d', async (_, example) => {
    const scene = await scenes[example.in ?? 'move']()
    function look(...edits) {
      const cluster = edited(scene, ...edits)
      expect(factsSchema.safeParse(cluster.facts).error?.issues).toBeUndefined()
      const run = scene.situationOf(cluster)
      const due = rulesFor(rules, run)
      const by = (some) => judge(some, cluster.facts, run)
      return { ...cluster, run, own: by(due.filter((one) => one === rule)).filter(speaks), all: () => by(due) }
    }
    const said = (findings) => findings.map(({ id, detail }) => `${id}: ${detail}`)

    const fired = look(example.fires)
    expect(said(look().own), 'before the edit').not.toEqual(said(fired.own))
    expect(said(fired.own), 'fires').not.toEqual([])
    const harms = rules.flatMap(({ accepts = {} }) => Object.keys(accepts).map((form) => form.split(':')[0]))
    const named = fired.own.flatMap(({ id, accept = [] }) =>
      accept.filter((name) => !name.includes(' -> ') && !name.startsWith(id)),
    )
    expect(harms, 'the manual has each name').toEqual(expect.arrayContaining(named.map((name) => name.split(':')[0])))

    expect(
      said(judge([rule], withOnly(fired.facts, readsOf([rule], fired.run)), fired.run).filter(speaks)),
      'reads',
    ).toEqual(said(fired.own))

    const remedied = example.remedy === 'undo' ? look() : look(example.fires, example.remedy)
    // What is untried depends on the record of the tests, which is empty between two releases.
    const untried = look().own.filter(({ kind }) => kind === 'untried')
    expect(said(remedied.own), 'after the remedy').toEqual(said(untried))
    const blocked = new Set(
      fired
        .all()
        .filter(isBlocking)
        .map(({ id }) => id),
    )
    expect(
      said(remedied.all().filter((one) => isBlocking(one) && !blocked.has(one.id))),
      'blocks since the remedy',
    ).toEqual([])

    if (example.silent) expect(said(look(example.fires, example.silent).own), 'silent').toEqual([])
  })
})
