/** Facts, and the next action that they must give. The cluster has the servers s1 to s3, and the agent a1. */

import { expect, test } from 'vitest'
import { CLUSTER, type Plan, type PlannedStep } from '../../../src/engine/model.ts'
import type { JournalEntry } from '../../../src/engine/records.ts'
import { foldState } from '../../../src/engine/state.ts'
import { traitsOf } from '../../../src/library/builtin.ts'
import type { NodeFacts } from '../../../src/model/facts/facts.ts'
import { decide, survey } from '../../../src/rollback/rounds/decide.ts'
import { goalOf } from '../../../src/rollback/rounds/goal.ts'
import type { Observed } from '../../../src/rollback/rounds/observed.ts'
import { openQuestion } from '../../../src/rollback/rounds/questions.ts'
import { someFacts, someNode } from '../../support/some-facts.ts'

const servers = ['s1', 's2', 's3']
const names = [...servers, 'a1']

/** A move and one stage, with only the steps that the rows need: id, operation, targets. */
const steps: [string, string, string[]][] = [
  ['decision', 'handover.decision', [CLUSTER]],
  ['keeper', 'handover.standing-by', names],
  ['cilium-stop-way-back', 'cilium.stop-way-back', [CLUSTER]],
  ['cilium-beside', 'cilium.installed', [CLUSTER]],
  ['switch', 'handover.switched', [CLUSTER]],
  ['mine', 'own.mine', names],
  ['commit', 'handover.committed', names],
  ['cordon-left-behind', 'nodes.left-behind', [CLUSTER]],
  ['commit-agents-back', 'k3s.restart-way-back', ['a1']],
  ['commit-servers-back', 'k3s.restart-way-back', servers],
  ['commit-flags', 'k3s.flags', servers],
  ['commit-agents', 'k3s.restarted', ['a1']],
  ['cilium-alone', 'cilium.values-set', [CLUSTER]],
  ['move', 'none', []],
  ['services-agents-back', 'stage.agents-way-back', [CLUSTER]],
  ['services-values', 'cilium.values-set', [CLUSTER]],
]
const planned = steps.map(([stepId, operation]) => ({
  stepId,
  operation,
  phaseId: stepId.startsWith('services-') ? 'services' : 'move',
  ...(stepId.startsWith('services-') && { stage: {} }),
  undo: ['k3s.restarted', 'none'].includes(operation) ? { notNeeded: '' } : { how: '' },
}))
const plan = { steps: planned as PlannedStep[] } as Plan

type Condition = 'on Cilium' | 'restarted' | 'ready' | 'on flannel' | 'stopped' | 'starting' | 'silent'

interface Row {
  /** The last step that the run has done. */
  reached: string
  /** What is undone on the nodes that answer, and on the cluster. */
  undone?: string[]
  /** Of all nodes, and of those that differ. */
  nodes: [Condition, Record<string, Condition>?]
  noApi?: true
  to?: string
  /** The steps whose tries are used up. */
  failed?: string[]
  isAgreed?: true
}

function nodeIn(name: string, condition: Condition): NodeFacts {
  const node = someNode(name, names.indexOf(name), servers.includes(name) ? 'server' : 'agent')
  const hasFlannel = ['restarted', 'ready', 'on flannel'].includes(condition)
  const [activeState, subState] = { stopped: ['inactive', 'dead'], starting: ['activating', 'start'] }[condition] ?? [
    'active',
    'running',
  ]
  const runs = activeState === 'active'
  return {
    ...node,
    unit: { ...node.unit, activeState, subState },
    k3s: hasFlannel ? node.k3s : { ...node.k3s, cni: { confDir: '/etc/cni/net.d', binDir: '/opt/cni/bin' } },
    etcd: servers.includes(name)
      ? { ...node.etcd, initialized: true, hasLeader: runs, isLearner: false, activePeers: 0, members: null }
      : null,
    handover: {
      network: condition === 'on flannel' ? 'flannel' : 'cilium',
      bridged: [],
      committed: !['ready', 'on flannel'].includes(condition),
      uncommitted: ['ready', 'on flannel'].includes(condition),
    },
  } as NodeFacts
}

function next({
  reached,
  undone = [],
  nodes: [usual, others = {}],
  noApi,
  to = null,
  failed = [],
  isAgreed,
}: Row): string {
  const conditionOf = (name: string): Condition => others[name] ?? usual
  const silent = names.filter((name) => conditionOf(name) === 'silent')
  const records = []
  for (const [stepId, , targets] of steps.slice(0, steps.findIndex(([id]) => id === reached) + 1))
    for (const target of targets) {
      const intent = records.length
      records.push({ kind: 'intent', stepId, target, undo: { how: '' } })
      if (undone.includes(stepId) && !silent.includes(target)) records.push({ kind: 'undone', intent })
    }
  const state = foldState(records.map((record, seq) => ({ ...record, seq }) as JournalEntry))
  const { kube } = someFacts()
  const observed: Observed = {
    nowMs: 0,
    pace: 1,
    nodes: names.filter((name) => !silent.includes(name)).map((name) => nodeIn(name, conditionOf(name))),
    silent: new Map(silent.map((name) => [name, 'no answer'])),
    lastSeen: new Map(),
    servers,
    kube: noApi ? null : { ...kube, nodes: names.map((name) => ({ ...kube.nodes[0], name })) },
    recovering: names.filter((name) => conditionOf(name) === 'starting'),
    allStartPods: true,
    noRestart: new Map(),
    givenUp: [],
  }
  const work = [
    ...survey(goalOf(plan, to, traitsOf), observed, state, { mayTry: (stepId) => !failed.includes(stepId) }),
  ]
  const decision = decide(work, (one) => (isAgreed ? undefined : openQuestion(one, [], [])))
  if (decision === null) return 'nothing'
  if (decision.kind !== 'act') return `${decision.kind}: ${Object(decision).text}`
  const without = (down: readonly string[]) => (down.length > 0 ? ` without ${down.join(' ')}` : '')
  return decision.actions
    .map(({ stepId, targets, down }) => `${stepId} on ${targets.join(' ')}${without(down)}`)
    .join('; ')
}

const end = 'services-values'
const flags = ['commit-flags']
const restarts = [...flags, 'commit-servers-back', 'commit-agents-back']
const readied = [...restarts, 'commit']
const switched = [...readied, 'switch', 'mine']

const table: [string, Row, string | RegExp][] = [
  ['the way to flannel skips the stages', { reached: end, nodes: ['on Cilium'] }, 'commit-flags on s1 s2 s3'],
  [
    'the way to a stage undoes them',
    { reached: end, nodes: ['on Cilium'], to: 'move' },
    'services-values on cluster; services-agents-back on cluster',
  ],
  ['a stage needs every node', { reached: end, nodes: ['on Cilium', { a1: 'silent' }], to: 'move' }, 'nothing'],
  [
    'servers restart before agents',
    { reached: end, undone: flags, nodes: ['on Cilium'] },
    'commit-servers-back on s1 s2 s3',
  ],
  [
    'an agent restarts once a server has flannel',
    { reached: end, undone: flags, nodes: ['restarted', { a1: 'on Cilium' }] },
    'commit-agents-back on a1',
  ],
  [
    'an agent that has lost flannel restarts again, whatever the journal says',
    { reached: end, undone: restarts, nodes: ['restarted', { a1: 'on Cilium' }] },
    'commit-agents-back on a1',
  ],
  [
    'a stopped server starts before a healthy one restarts',
    { reached: end, undone: flags, nodes: ['on Cilium', { s2: 'stopped' }] },
    'commit-servers-back on s2',
  ],
  [
    'a server that is starting is waited for',
    { reached: end, undone: flags, nodes: ['on Cilium', { s2: 'starting' }] },
    'wait: K3s and etcd to work on s2',
  ],
  [
    'a restart below the quorum needs a yes',
    { reached: end, undone: flags, nodes: ['on Cilium', { s1: 'silent' }] },
    /^ask: Without s1, each restart of a server takes etcd below its quorum/,
  ],
  [
    'without the API, one server restarts at a time',
    { reached: end, undone: flags, nodes: ['on Cilium'], noApi: true },
    'commit-servers-back on s1 without cluster',
  ],
  [
    'flannel gets ready on every node',
    { reached: end, undone: restarts, nodes: ['restarted'] },
    'commit on s1 s2 s3 a1',
  ],
  ['then the pods switch', { reached: end, undone: readied, nodes: ['ready'] }, 'switch on cluster'],
  [
    "no node switches while a healthy one can't get flannel",
    { reached: end, undone: readied, nodes: ['ready', { a1: 'on Cilium' }], failed: ['commit-agents-back'] },
    'nothing',
  ],
  [
    'leaving a node behind needs a yes',
    { reached: end, undone: readied, nodes: ['ready', { a1: 'silent' }] },
    /^ask: Unless a1 recovers first/,
  ],
  [
    'after that yes, the others switch',
    { reached: end, undone: readied, nodes: ['ready', { a1: 'silent' }], isAgreed: true },
    'switch on cluster without a1',
  ],
  [
    'a silent node whose K3s has lost flannel is cordoned',
    { reached: end, undone: switched, nodes: ['on flannel', { a1: 'silent' }] },
    'cordon-left-behind on cluster without a1',
  ],
  [
    'a silent node whose K3s still has flannel is not',
    { reached: 'commit-flags', undone: switched, nodes: ['on flannel', { a1: 'silent' }] },
    'cilium-stop-way-back on cluster without a1',
  ],
  [
    "the switch comes before a user's own step",
    { reached: 'mine', nodes: ['ready', { a1: 'silent' }], isAgreed: true },
    'switch on cluster without a1',
  ],
  [
    "a user's own step that fails holds nothing back",
    { reached: 'mine', undone: ['switch'], nodes: ['on flannel'], failed: ['mine'] },
    'cilium-stop-way-back on cluster',
  ],
  ['without the API, Cilium stays', { reached: end, undone: switched, nodes: ['on flannel'], noApi: true }, 'nothing'],
  [
    "a rollback that keeps Cilium gives it the trial's values in one step",
    { reached: end, undone: switched, nodes: ['on flannel'], to: 'cilium-beside' },
    'cilium-alone on cluster',
  ],
]

test.each(table)('%s', (_what, row, action) => {
  expect(next(row)).toEqual(typeof action === 'string' ? action : expect.stringMatching(action))
})
