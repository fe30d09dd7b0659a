import { type ChangeStep, CLUSTER, type GateStep, type RecordStep } from '../../engine/model.ts'
import type { Facts } from '../facts/facts.ts'
import type { Traits } from './traits.ts'
import type { World } from './world.ts'

/** The only stage of a run that makes one change to the installed release. The inventory's values then do not count. */
export interface Preset {
  id: string
  title: string
  before: Record<string, unknown>
  values: Record<string, unknown>
  isTested: boolean
}

export type Change = ChangeStep<Facts, World> & { preset?: Preset }
export type Gate = GateStep<Facts>
export type Recording = RecordStep<Facts>

/** A step without the id, which is its key in a table of steps. */
export type ChangeBody = Omit<Change, 'id'> & Traits
export type GateBody = Omit<Gate, 'id'>

export const all = (facts: Facts): string[] => Object.keys(facts.nodes)

/** A change that is made once, through the API. */
export const onCluster = { kind: 'change', targets: () => [CLUSTER], order: 'serial' } as const
/** A change that is made on all of these nodes at once. */
export const onNodes = (targets: Change['targets']) => ({ kind: 'change', targets, order: 'parallel' }) as const
export const onEveryNode = onNodes(all)

export const minutes = (count: number): number => count * 60_000

/** Names of the nodes with a role, in the inventory's order. The lifeboat comes last, so it is stopped last. */
export function nodesOfRole(facts: Facts, role: 'server' | 'agent', lifeboat?: string): string[] {
  const names = Object.values(facts.nodes)
    .filter((node) => node.unit.role === role)
    .map((node) => node.name)
  return [...names.filter((name) => name !== lifeboat), ...names.filter((name) => name === lifeboat)]
}

/** A gate that is checked when planning (`migrate preflight` shows it), and again just before the first change. */
export const preflightGate = (gate: Pick<Gate, 'title' | 'why' | 'reads' | 'check'>): GateBody => ({
  kind: 'gate',
  ...gate,
  timeoutMs: minutes(1),
  preflight: true,
})

/** Whether a plan would find nothing to do for any of these steps. */
export const isDone = (facts: Facts, steps: readonly ChangeBody[]): boolean =>
  steps.every((step) => step.targets(facts).every((target) => step.operation.diff(facts, target) === null))
