/** What a stage is. features.ts has the smallest ones, and stages.ts has their order. */

import { z } from 'zod'
import { isNative } from '../../cluster/values/ends.ts'
import { isOn, type Values } from '../../cluster/values/paths.ts'
import type { Effect, Outage } from '../../engine/model.ts'
import { isPlannedWithoutWaves } from '../../model/earlier-releases/waves.ts'
import type { PlanningContext, Wave } from '../../model/steps/declare.ts'
import { numberedWaves, waveRule, waves } from '../../model/steps/waves.ts'
import { firstNode } from './first-node.ts'

export interface Stage {
  /** Also the id of its last step, which `--until` and `rollback --to` take. */
  id: string
  title: string
  /** All values of the chart before the stage. */
  before: Values
  /** All values of the chart when the stage is done. */
  values: Values
  /** Of a preset: the same as YAML, because the release keeps its comments and their order. */
  presetText?: string
  /** Whether the gate has passed with it, this series of Cilium and this network. Of a definition: whether it has a usual form. */
  isTested: boolean
  /** It has a usual form, and is not tested only because no gate has passed with it here. */
  lacksReleaseTest?: true
  /** Nodes with and without it do not reach each other's pods, so all agents but the first restart at once. */
  isAtOnce?: true
  /** What it interrupts when the agents restart. A definition leaves out what cuts.ts finds. */
  outage?: Outage
  /** Whose LoadBalancer addresses Cilium takes over, once it has the values. */
  takesOver?: 'MetalLB' | 'ServiceLB'
  /** The earlier stage whose values and restart bring its change along. It then has no steps for its values. */
  sharesWith?: string
}

export interface StageContext extends PlanningContext {
  /** The chart's values before the first stage. */
  start: Values
  /** After the stages before this one. */
  now: Values
  /** After the last stage. */
  end: Values
}

interface PlannedStage extends Omit<Stage, 'id' | 'before' | 'sharesWith'> {
  /**
   * It works beside any mix of old and new agents and programs, so it can share the restart of the stage before.
   * A function says that of the restart which it would share.
   */
  canShare?: boolean | ((restart: Stage) => boolean)
}

export interface StageDefinition {
  /** The ids of its steps begin with it. The step STAGE-NAME is declared as `stage-NAME`. */
  id: string
  /** Pure. null: the stage is not needed. */
  plan(context: StageContext): PlannedStage | null
  /** Of the step that writes its values. Rules are about them. */
  effects?: readonly Effect[]
  /** What the warning adds, if the stage is not tested. */
  notTried?: string
}

export const stage = z
  .custom<Stage>((given) => typeof Object(given).id === 'string', 'one of stagesOf(context)')
  .describe(
    "One of `stagesOf(context)`. The stage's id replaces the word `stage` in the step's id: `stage-values` becomes `hubble-values`.",
  )

/** Those that change the release's values, and restart the agents. */
export const withOwnRestart = (stages: readonly Stage[]): Stage[] => stages.filter((one) => !one.sharesWith)

/** The nodes in the order in which their agents restart. */
export function wavesOf(context: PlanningContext, { isAtOnce }: Stage): Wave[] {
  if (isAtOnce) return [{ number: 1, nodes: context.inventory.nodes.map(({ name }) => name) }]
  if (isPlannedWithoutWaves(context)) return waves(context)
  return numberedWaves({ ...waveRule(context.inventory), canary: firstNode(context) })
}

/** Of the changes that come with one restart. */
export function allOutages(...given: (Outage | undefined)[]): Pick<Stage, 'outage'> {
  const all = given.filter((one) => one !== undefined)
  const expectedMs = Math.max(...all.map((one) => one.expectedMs))
  return all.length === 0 ? {} : { outage: { what: all.map(({ what }) => what).join('; '), expectedMs } }
}

export const podsApart: Outage = { what: 'pods on different nodes', expectedMs: 30_000 }

/** The pods of the first node are apart from the others until the last agent has restarted. */
export const atOnce = { isAtOnce: true, outage: { ...podsApart, expectedMs: 2 * podsApart.expectedMs } } as const

export { masquerades, routesInBpf, servesServices } from '../../cluster/values/datapath.ts'

export const routesDirectly = (values: Values): boolean => isNative(values) && isOn(values, 'autoDirectNodeRoutes')
