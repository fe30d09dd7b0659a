import { describe, expect, test } from 'vitest'
import { runbooks } from '../../runbooks/runbooks.ts'
import type { Plan } from '../../src/engine/model.ts'
import { plan as makePlan } from '../../src/engine/planner.ts'
import { withPodCidr } from '../../src/inventory/move.ts'
import type { Facts } from '../../src/model/facts/facts.ts'
import { planMarkdown } from '../../src/report/plan-markdown.ts'
import { listedSteps, mayChange } from '../../src/report/plan-summary.ts'
import { changesText, planText } from '../../src/report/plan-text.ts'
import { runbookOf } from '../../src/run/chosen-runbook.ts'
import { keptFacts } from '../support/kept-facts.ts'
import { routedFacts } from '../support/routed-facts.ts'
import { someFacts, someInventory } from '../support/some-facts.ts'
import { onSqlite } from '../support/sqlite.ts'

const meta = { id: 'p', createdAt: '2026-11-21T10:00:00Z', toolVersion: '0', cluster: 'lab', inventoryDigest: 'd' }
const screen = { colour: false, width: 200, verbose: true, maxDiffLines: Number.POSITIVE_INFINITY }

const ways: [string, object, () => Facts][] = [
  ['k3s-flannel-to-cilium-in-place', {}, someFacts],
  ['k3s-flannel-to-cilium', { order: 'staged' }, someFacts],
  ['k3s-flannel-to-cilium', { order: 'flannel-first' }, someFacts],
  ['k3s-flannel-to-cilium-live', { policies: 'open' }, someFacts],
  ['k3s-flannel-to-cilium-live', { policies: 'closed' }, someFacts],
  ['your-cilium', {}, someFacts],
  ['after-update', {}, () => withoutFlannel(keptFacts())],
  ['kube-router-purge', {}, someFacts],
  ['stuck-pods', {}, someFacts],
  ['cilium-to-flannel', {}, () => withoutFlannel(routedFacts('tunnel'))],
  ['cilium-crashloop-recovery', {}, () => withoutFlannel(routedFacts('tunnel'))],
  ['routing-mode-change', { to: 'native' }, () => routedFacts('tunnel')],
  ['kube-proxy-replacement', {}, () => routedFacts('tunnel')],
  ['cilium-revert-to-vxlan', {}, () => routedFacts('native')],
]

function withoutFlannel(facts: Facts): Facts {
  for (const { k3s } of Object.values(facts.nodes)) {
    k3s.flags['flannel-backend'] = { value: 'none', from: 'config.yaml' }
    k3s.cni.confDir = '/etc/cni/net.d'
  }
  return facts
}

function planOf(names: string[], runbook: string, params: object, facts: Facts): Plan {
  const isThere = ({ name }: { name: string }) => names.includes(name)
  const { kube } = facts
  facts.nodes = Object.fromEntries(Object.entries(facts.nodes).filter(([name]) => names.includes(name)))
  facts.paths = facts.paths?.filter(({ from, to }) => names.includes(from) && names.includes(to)) ?? []
  kube.nodes = kube.nodes.filter(isThere)
  kube.pods = kube.pods.filter(({ node }) => names.includes(node ?? ''))
  kube.cilium.agents = kube.cilium.agents.filter(({ node }) => names.includes(node))
  const nodes = someInventory.nodes.filter(isThere)
  const cilium = { ...someInventory.cilium, ...(runbook.endsWith('in-place') && { ...withPodCidr('keep') }) }
  const inventory = { ...someInventory, cilium, nodes, lifeboat: 's1', canary: names.at(-1) ?? '' }
  return makePlan(runbookOf(runbook, inventory), params, facts, meta)
}

/** Lines with one of these words. The ids of steps are the same on every cluster, so they do not count. */
function linesWith(words: RegExp, plan: Plan): string[] {
  const steps = plan.steps.map((step, index) => ({ ...step, stepId: `step-${index}` }))
  const shown = { ...plan, steps }
  const text = planText(shown, screen) + changesText(shown, steps.filter(mayChange), screen) + planMarkdown(shown)
  // Like those of steps, the ids of rules are the same for all clusters.
  return text.split('\n').filter((line) => words.test(line.replace(/rules\.md#\S+/, '')))
}

test('every runbook is tried here', () => {
  expect(new Set(ways.map(([name]) => name))).toEqual(new Set(Object.keys(runbooks)))
})

describe.each(ways)('%s %j', (runbook, params, facts) => {
  test('one node has no canary and no lifeboat, and no step that does nothing', () => {
    expect(
      linesWith(
        /canary|lifeboat|quorum|leader|no change needed|on the agents/i,
        planOf(['s1'], runbook, params, facts()),
      ),
    ).toEqual([])
  })

  test.each([[['s1']], [['s1', 'a1']]])('%j with SQLite has no etcd', (names) => {
    expect(linesWith(/etcd|lifeboat|quorum|leader/i, planOf(names, runbook, params, onSqlite(facts())))).toEqual([])
  })

  test('a server with an agent has no lifeboat', () => {
    expect(
      linesWith(/lifeboat|quorum|leader|no change needed/i, planOf(['s1', 'a1'], runbook, params, facts())),
    ).toEqual([])
  })
})

test.each([
  [['s1'], 'staged', ['cilium-carries-nothing']],
  [['s1'], 'flannel-first', ['canary-healthy']],
  [['s1', 'a1'], 'staged', ['canary-healthy', 'cilium-carries-nothing']],
  [['s1', 's2', 'a1'], 'staged', ['canary-healthy', 'rest-healthy', 'cilium-carries-nothing']],
])('%j, %s: no gate repeats the one before it', (names, order, gates) => {
  const { steps } = planOf(names, 'k3s-flannel-to-cilium', { order }, someFacts())
  expect(steps.filter(({ title }) => title.startsWith('Cilium is healthy')).map(({ stepId }) => stepId)).toEqual(gates)
})

test('a step with nothing to do is not listed, and keeps its targets for the run to read again', () => {
  const plan = planOf(['s1'], 'kube-proxy-replacement', {}, routedFacts('tunnel'))
  expect(plan.steps.find(({ stepId }) => stepId === 'kube-proxy-rules')).toMatchObject({ tasks: [], targets: ['s1'] })
  expect(listedSteps(plan).map(({ stepId }) => stepId)).not.toContain('kube-proxy-rules')
})
