import { z } from 'zod'
import type { Inventory } from '../../inventory/schema.ts'
import { apisToTry } from '../probes/node-paths.ts'
import type { GateBody } from '../steps/step.ts'

/** What a run is for. A check looks only at what that needs, so that nothing else stands in its way. */
export const goals = z.enum(['cilium', 'flannel', 'routing', 'services', 'purge', 'recovery', 'stuck'])
export type Goal = z.output<typeof goals>
export const goal = goals.default('cilium')

/** A recovery is checked only when every node answers. Until then nothing may delay removing Cilium's agents. */
export const timed = (goal: Goal, gate: GateBody): GateBody =>
  goal === 'recovery' ? { ...gate, preflight: false } : gate

/** What `localApi` reads: every node tries an API address that is not on loopback, which takes a while. */
export const apiPaths = ({ cilium }: Inventory): string[] => (apisToTry(cilium).length === 0 ? [] : ['paths'])
