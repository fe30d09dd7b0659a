import { CommandFailedError } from '../../access/ssh/errors.ts'
import { mustRun, script } from '../../access/ssh/run.ts'
import { commandLine } from '../../base/quote.ts'
import { shellFile } from '../../base/shell-file.ts'
import { sha256 } from '../../engine/json.ts'
import type { World } from '../steps/world.ts'

export const program = shellFile(import.meta.url, './node/main.sh')
/** As a node keeps it. */
export const programFile = `#!/bin/sh\n${program}\n`
export const programSum = sha256(programFile)

const runCopy = `sum=${programSum}\n${shellFile(import.meta.url, './run-copy.sh')}`
const noCopy = 97

/** Runs a command of node/main.sh. @returns the last line that it printed */
type Tell = (
  world: Pick<World, 'nodes'>,
  node: string,
  command: readonly string[],
  timeoutMs: number,
) => Promise<string>

/** Linux takes 128 KiB for the line that sshd gives the login shell. The routes of 450 nodes are more. */
const longestLineBytes = 32 * 1024

function withCommand(text: string, command: readonly string[]): ReturnType<typeof script> {
  const line = commandLine(command)
  return line.length > longestLineBytes
    ? script('handover', `set -- ${line}\n${text}`, command.slice(0, 1))
    : script('handover', text, command)
}

const tellWith =
  (text: string, isUrgent: boolean): Tell =>
  async ({ nodes }, node, command, timeoutMs) => {
    const sent = { ...withCommand(text, command), mode: 'write', timeoutMs, isUrgent } as const
    const { stdout } = await mustRun(nodes.get(node), sent)
    return stdout.trimEnd().split('\n').at(-1) ?? ''
  }

export const tell = tellWith(program, false)

const [tellByCopy, tellUrgently] = [tellWith(runCopy, true), tellWith(program, true)]

/** For the commands of a switch: they do not wait for others, and the program is sent only to a node that lacks it. */
export const tellCopy: Tell = (...order) =>
  tellByCopy(...order).catch((error: unknown) => {
    if (error instanceof CommandFailedError && error.status === noCopy) return tellUrgently(...order)
    throw error
  })
