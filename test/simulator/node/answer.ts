import type { z } from 'zod'
import type { Requests } from '../../../src/access/program/request.ts'
import { unlessThrown } from '../../../src/base/errors.ts'
import type { ClusterState, NodeState } from '../cluster/state.ts'

/** How a simulated command ended. */
export interface Ended {
  code: number
  stdout: string
  stderr: string
  /** Besides the way there and back. */
  tookMs: number
}

export const said = (stdout: string, tookMs = 5): Ended => ({ code: 0, stdout, stderr: '', tookMs })
export const failed = (stderr: string, code = 1): Ended => ({ code, stdout: '', stderr, tookMs: 5 })
export const noSpace = failed('No space left on device')
/** systemd keeps transient units in /run. */
export const noUnit = failed('Failed to start transient service unit: No space left on device')

/** One command of the node: what it does to the cluster, and what it says. */
export type Handler = (
  state: ClusterState,
  node: NodeState,
  call: { args: readonly string[]; input: string; text: string },
) => Ended

export const answered = (answer: object, tookMs?: number): Ended => said(`${JSON.stringify(answer)}\n`, tookMs)

type CarryOut<Given> = (state: ClusterState, node: NodeState, given: Given) => Ended

/** Requests of the nodes' program, as scripts of their names. A simulated node has the program, as it has SSH. */
export const carryingOut = <All extends Requests>(
  requests: All,
  handlers: { [Name in keyof All]?: CarryOut<z.output<All[Name]['given']>> },
): Record<string, Handler> =>
  Object.fromEntries(
    Object.entries(handlers).map(([name, carryOut]) => [
      name,
      (state, node, { input }) => {
        const whole = unlessThrown(() => JSON.parse(input))
        if (whole === undefined) return failed("the request can't be read")
        return carryOut(state, node, requests[name].given.parse(whole))
      },
    ]),
  )
