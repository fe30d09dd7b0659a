/** Sends the requests of the move in place. */
import { answerIn, requestText, withDigests } from '../../access/program/request.ts'
import type { Command } from '../../access/ssh/node.ts'
import { outcomeError, scriptWithInput, succeeded } from '../../access/ssh/run.ts'
import { FailedError } from '../../base/errors.ts'
import { shellFile } from '../../base/shell-file.ts'
import type { World } from '../../model/steps/world.ts'
import { type Answer, type Given, type RequestName, requests } from './requests.ts'

const runProgram = withDigests(shellFile(import.meta.url, './run-program.sh'))
/** How that script ends. */
const hasNoKeeper = 96

/** They do not wait for the node's other commands. */
const urgent: readonly RequestName[] = ['clock', 'measure', 'propose', 'renew', 'stay', 'ask', 'hold', 'identify']
/** A node without a keeper is as these would leave it. */
const undoing: readonly RequestName[] = ['stand-down', 'release', 'uncommit']

export class NoKeeperError extends FailedError {}

export type Telling = Pick<World, 'nodes'>

export const requestCommand = <Name extends RequestName>(
  name: Name,
  given: Given<Name>,
): Omit<Command, 'timeoutMs'> => ({
  ...scriptWithInput('handover', runProgram, [name], requestText(given)),
  mode: 'write',
  needsProgram: true,
  isUrgent: urgent.includes(name),
})

/** @throws CommandFailedError with what the program says of a failure */
export async function tell<Name extends RequestName>(
  world: Telling,
  node: string,
  name: Name,
  given: Given<Name>,
  timeoutMs: number,
): Promise<Answer<Name>> {
  const command = { ...requestCommand(name, given), timeoutMs }
  const outcome = await world.nodes.get(node).run(command)
  if (outcome.kind === 'exited' && outcome.code === hasNoKeeper) {
    if (undoing.includes(name)) return {} as Answer<Name>
    throw new NoKeeperError(`${node} has no keeper: it lacks migrate's service cni-migrate-handover`, { host: node })
  }
  if (!succeeded(outcome)) throw outcomeError(node, command, outcome)
  return answerIn(node, name, requests[name].answer, outcome.stdout) as Answer<Name>
}
