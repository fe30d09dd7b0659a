/** Gives the orders of the move in place. */
import { answerIn, orderText, withDigests } from '../../access/program/order.ts'
import type { Command } from '../../access/ssh/node.ts'
import { outcomeError, scriptWithInput } from '../../access/ssh/run.ts'
import { FailedError } from '../../base/errors.ts'
import { shellFile } from '../../base/shell-file.ts'
import type { World } from '../steps/world.ts'
import { type Answer, type Given, type OrderName, orders } from './orders.ts'

const runProgram = withDigests(shellFile(import.meta.url, './run-program.sh'))
/** How that script ends. */
const hasNoKeeper = 96

/** They do not wait for the node's other commands. */
const urgent: readonly OrderName[] = ['clock', 'measure', 'propose', 'renew', 'ask', 'hold', 'identify']
/** A node without a keeper is as these would leave it. */
const undoing: readonly OrderName[] = ['stand-down', 'release', 'uncommit']

export class NoKeeperError extends FailedError {}

export type Telling = Pick<World, 'nodes'>

export const orderCommand = <Name extends OrderName>(name: Name, given: Given<Name>): Omit<Command, 'timeoutMs'> => ({
  ...scriptWithInput('handover', runProgram, [name], orderText(given)),
  mode: 'write',
  needsProgram: true,
  isUrgent: urgent.includes(name),
})

/** @throws CommandFailedError with what the program says of a failure */
export async function tell<Name extends OrderName>(
  world: Telling,
  node: string,
  name: Name,
  given: Given<Name>,
  timeoutMs: number,
): Promise<Answer<Name>> {
  const command = { ...orderCommand(name, given), timeoutMs }
  const outcome = await world.nodes.get(node).run(command)
  if (outcome.kind === 'exited' && outcome.code === hasNoKeeper) {
    if (undoing.includes(name)) return {} as Answer<Name>
    throw new NoKeeperError(`${node} has no keeper`, { host: node })
  }
  if (outcome.kind !== 'exited' || outcome.code !== 0) throw outcomeError(node, command, outcome)
  return answerIn(node, name, orders[name].answer, outcome.stdout) as Answer<Name>
}
