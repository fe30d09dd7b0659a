/** Gives orders to the nodes' program, and sends it to a node that lacks it. */
import { architectureOf, programDigests } from '../../access/program/builds.ts'
import type { Command } from '../../access/ssh/node.ts'
import { mustWrite, outcomeError, scriptWithInput } from '../../access/ssh/run.ts'
import { FailedError } from '../../base/errors.ts'
import { shellFile } from '../../base/shell-file.ts'
import type { World } from '../steps/world.ts'
import { type Answer, type Given, type OrderName, orders } from './orders.ts'

const runProgram = `digests='${Object.values(programDigests).join(' ')}'\n${shellFile(import.meta.url, './run-program.sh')}`
const putProgram = shellFile(import.meta.url, './put-program.sh')
/** How run-program.sh ends without the program. */
const lacks = { programOnly: 97, keeperToo: 96 }

/** They do not wait for the node's other commands. */
const ofSwitch: readonly OrderName[] = ['clock', 'measure', 'propose', 'renew', 'ask']
const needNoKeeper: readonly OrderName[] = ['stand-by', 'mend-pods']
/** A node without a keeper is as these would leave it. So a disk that had no room for the program bars no rollback. */
const undoing: readonly OrderName[] = ['stand-down', 'release', 'uncommit']

export type Telling = Pick<World, 'nodes' | 'builds'>

/** This machine's clock has fractions of a millisecond. */
const whole = (_key: string, value: unknown): unknown => (typeof value === 'number' ? Math.round(value) : value)

export const orderCommand = <Name extends OrderName>(name: Name, given: Given<Name>): Pick<Command, 'argv' | 'stdin'> =>
  scriptWithInput('handover', runProgram, [name], JSON.stringify(given, whole))

/** @param machine what the node says of its CPU */
async function sendProgram({ nodes, builds }: Telling, node: string, machine: string, timeoutMs: number) {
  const architecture = architectureOf(machine)
  if (architecture === undefined) throw new FailedError(`${node} is neither amd64 nor arm64`, { host: node })
  const command = scriptWithInput('put-program', putProgram, [programDigests[architecture]], await builds(architecture))
  await mustWrite(nodes.get(node), command, timeoutMs)
}

function answerIn<Name extends OrderName>(node: string, name: Name, said: string): Answer<Name> {
  try {
    return orders[name].answer.parse(JSON.parse(said.trimEnd().split('\n').at(-1) ?? '')) as Answer<Name>
  } catch (error) {
    throw new FailedError(`${node} gave the order "${name}" an answer that can't be read`, { host: node }, error)
  }
}

/** @throws CommandFailedError with what the program says of a failure */
export async function tell<Name extends OrderName>(
  world: Telling,
  node: string,
  name: Name,
  given: Given<Name>,
  timeoutMs: number,
): Promise<Answer<Name>> {
  const command = { ...orderCommand(name, given), mode: 'write', timeoutMs, isUrgent: ofSwitch.includes(name) } as const
  let outcome = await world.nodes.get(node).run(command)
  if (outcome.kind === 'exited' && Object.values(lacks).includes(outcome.code)) {
    if (outcome.code === lacks.keeperToo && undoing.includes(name)) return answerIn(node, name, '{}')
    if (outcome.code === lacks.keeperToo && !needNoKeeper.includes(name))
      throw new FailedError(`${node} has no keeper`, { host: node })
    await sendProgram(world, node, outcome.stdout.trim(), timeoutMs)
    outcome = await world.nodes.get(node).run(command)
  }
  if (outcome.kind !== 'exited' || outcome.code !== 0) throw outcomeError(node, command, outcome)
  return answerIn(node, name, outcome.stdout)
}
