import { z } from 'zod'
import type { Inventory } from '../../inventory/schema.ts'
import type { GateBody } from '../../model/steps/step.ts'
import { apisToTry } from '../../traffic/probes/node-paths.ts'

export const goals = z
  .enum(['cilium', 'flannel', 'routing', 'services', 'purge', 'recovery', 'stuck'])
  .describe(
    "What the run is for. The check looks only at what that goal needs. `cilium` and `flannel`: a move to that network. `routing`: a change of Cilium's routing mode. `services`: replacing kube-proxy, or changing other values of a running Cilium. `purge`: removing kube-router's rules. `recovery`: removing a Cilium that crashes. `stuck`: freeing stuck pods.",
  )
export type Goal = z.output<typeof goals>
export const goal = goals.default('cilium')

/** The option `goal` of a check that knows only some of the goals. */
export const goalAmong = <const Some extends readonly Goal[]>(some: Some) =>
  goals.extract(some).describe(goals.description ?? '')

/** A recovery is checked only when every node answers. Until then nothing may delay removing Cilium's agents. */
export const timed = (goal: Goal, gate: GateBody): GateBody =>
  goal === 'recovery' ? { ...gate, preflight: false } : gate

/** What `localApi` reads: every node tries an API address that is not on loopback, which takes a while. */
export const apiPaths = ({ cilium }: Inventory): string[] => (apisToTry(cilium).length === 0 ? [] : ['paths'])
