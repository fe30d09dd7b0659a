import { readableCommand } from '../../base/quote.ts'
import { CommandFailedError, ReconnectedError, UnknownOutcomeError } from './errors.ts'
import type { Awaited, Command, Node, Outcome } from './node.ts'
import { maskKnownPatterns, withoutDigests } from './secrets.ts'

/** How commands are run on a node. Programs of this machine: src/base/program.ts. */

export const succeeded = (outcome: Outcome): boolean => outcome.kind === 'exited' && outcome.code === 0

/** The same node, whose commands go through `run`. */
export const withRun = (node: Node, run: Node['run']): Node => ({
  name: node.name,
  connect: (host, port) => node.connect(host, port),
  reconnect: () => node.reconnect(),
  run,
})

/**
 * Runs a command that must end with 0.
 * @throws CommandFailedError, UnknownOutcomeError
 */
export async function mustRun(node: Node, command: Command): Promise<Outcome> {
  const outcome = await node.run(command)
  if (succeeded(outcome)) return outcome
  throw outcomeError(node.name, command, outcome)
}

/** `mustRun` for a program or a script that changes the node. */
export const mustWrite = (
  node: Node,
  what: Command['argv'] | Pick<Command, 'argv' | 'stdin'>,
  timeoutMs: number,
): ReturnType<typeof mustRun> =>
  mustRun(node, { ...('argv' in what ? what : { argv: what }), mode: 'write', timeoutMs })

/**
 * Runs a command that removes something which the kubelet or the kernel may remove at the same moment. Its failure counts
 * only if something is left.
 * @throws as mustRun
 */
export async function mustRemove(node: Node, command: Command, isLeft: () => Promise<boolean>): Promise<void> {
  try {
    await mustRun(node, command)
  } catch (error) {
    if (!(error instanceof CommandFailedError) || (await isLeft())) throw error
  }
}

/** The error for an outcome that is not a success. */
export function outcomeError(
  host: string,
  command: Pick<Command, 'argv' | 'stdin'>,
  outcome: Outcome,
): CommandFailedError | UnknownOutcomeError {
  const shown = describeCommand(command)
  const context = { host, command: shown }
  if (outcome.kind === 'unknown')
    return new (outcome.isClosedByUs ? ReconnectedError : UnknownOutcomeError)(
      `${host}: it is not known whether this command finished: ${shown}: ${outcome.reason}`,
      context,
    )
  const how = outcome.kind === 'exited' ? `exit code ${outcome.code}` : `killed by ${outcome.signal}`
  const said = lastLines(maskKnownPatterns(outcome.stderr.trim() || withoutDigests(outcome.stdout.trim())))
  const code = outcome.kind === 'exited' ? outcome.code : null
  return new CommandFailedError(
    `${host}: ${shown}: ${how}${said === '' ? '' : `: ${said}`}`,
    code,
    outcome.stderr,
    context,
  )
}

/** Programs say at the end what went wrong. */
function lastLines(text: string): string {
  const lines = text.split('\n').slice(-5).join('\n')
  return lines.length > 600 ? `...${lines.slice(-600)}` : lines
}

/**
 * A script that is sent on stdin, with its arguments as $1, $2 and so on. The braces make the shell read all of it before it
 * runs any of it: a connection that is cut while the text is sent runs nothing. They also keep the script's own commands from
 * reading the text.
 */
export function script(
  name: string,
  text: string,
  args: readonly string[],
  shell: 'sh' | 'bash' = 'sh',
): Pick<Command, 'argv' | 'stdin'> {
  return { argv: [shell, '-s', '--', ...args], stdin: `# ${name}\n{\n${text}\nexit\n} </dev/null\n` }
}

/** A script that reads data from stdin. Its text is an argument, so it must be a constant. */
export function scriptWithInput(
  name: string,
  text: string,
  args: readonly string[],
  input: string | Uint8Array,
): Pick<Command, 'argv' | 'stdin'> {
  return { argv: ['sh', '-c', `${text}\n`, name, ...args], stdin: input }
}

export const awaitedText = ({ node, what, waitedMs }: Awaited): string =>
  `waiting for ${node}, ${Math.round(waitedMs / 1000)} s so far: ${what}`

const ofScript = (name: string, args: readonly string[]): string =>
  maskKnownPatterns(`[${name}] ${readableCommand(args.map(withoutDigests))}`.trimEnd())

/** A command for people to read: scripts by their name and without digests, secrets masked. Never run it. */
export function describeCommand(command: Pick<Command, 'argv' | 'stdin'>): string {
  const [shell, option, text, ...rest] = command.argv
  if ((shell === 'sh' || shell === 'bash') && option === '-s') {
    const name = /^# (.+)\n/.exec(String(command.stdin).slice(0, 1000))?.[1] ?? 'script'
    return ofScript(name, rest)
  }
  if ((shell === 'sh' || shell === 'bash') && option === '-c' && text?.includes('\n'))
    return ofScript(rest[0] ?? 'script', rest.slice(1))
  return maskKnownPatterns(readableCommand(command.argv))
}
