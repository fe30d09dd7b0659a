import { closeSync, mkdirSync, openSync, writeSync } from 'node:fs'
import { join } from 'node:path'
import { FailedError, messageOf } from '../../base/errors.ts'
import { visibleLines } from '../../base/visible.ts'
import type { Node, Outcome } from './node.ts'
import { describeCommand } from './run.ts'
import { type Redactor, withoutDigests } from './secrets.ts'

const headLines = 40
const headChars = 4_000
/** More is not looked through: outputs can have many megabytes. */
const mostChars = 256 * 1024

const base64Line = String.raw`[A-Za-z0-9+/]+={0,2}(?![^\n])`
/** Lines of base64, as `base64` writes them: all have 76 characters but the last. A single line must be more than a word. */
const base64Block = new RegExp(String.raw`(?<![^\n])(?=.{16})(?:(?=.{76}\n)${base64Line}\n)*${base64Line}`, 'g')

const withoutBase64 = (text: string): string =>
  text.replace(base64Block, (block) => `[${block.replaceAll('\n', '').length} characters in base64]`)

/** `runs/<id>/log/<node>.log`: every command, how it ended and the beginning of its output. Secrets are masked. */
export class CommandLog {
  private readonly folder: string
  private readonly redactor: Redactor
  private readonly files = new Map<string, number>()

  /** Creates the folder, with mode 0700. Files have mode 0600, and a resumed run appends to them. */
  constructor(folder: string, redactor: Redactor) {
    mkdirSync(folder, { recursive: true, mode: 0o700 })
    this.folder = folder
    this.redactor = redactor
  }

  /** @throws FailedError when the log cannot be written, so that no command runs without a record */
  write(node: string, text: string): void {
    try {
      const file = this.files.get(node) ?? openSync(join(this.folder, `${node}.log`), 'a', 0o600)
      this.files.set(node, file)
      // Masked first, because visibleLines changes some characters. Continued lines are indented.
      const shown = visibleLines(this.redactor.mask(text)).replaceAll('\n', '\n  ')
      writeSync(file, `${new Date().toISOString()} ${shown}\n`)
    } catch (error) {
      throw new FailedError(`cannot write the log in ${this.folder}: ${String(error)}`, {
        host: node,
        next: `look at free space and permissions on this machine: df -h ${this.folder}`,
      })
    }
  }

  /**
   * The beginning of an output. Masked before it is cut, because half a secret is not recognised. Files arrive in base64, in
   * which no secret is recognised at all.
   */
  head(text: string): string {
    // Cut between two lines, so that no secret is cut.
    const beginning = text.length > mostChars ? text.slice(0, text.lastIndexOf('\n', mostChars) + 1) : text
    const masked = withoutDigests(this.redactor.mask(withoutBase64(beginning))).trimEnd()
    const lines = masked.slice(0, headChars).split('\n')
    const shown = lines.slice(0, headLines)
    const isCut = shown.length < lines.length || masked.length > headChars || beginning.length < text.length
    const cut = isCut ? [`[${text.length} characters in total]`] : []
    return [...shown, ...cut].map((line) => `  ${line}`).join('\n')
  }

  close(): void {
    for (const file of this.files.values()) closeSync(file)
    this.files.clear()
  }
}

/** The same node, with each command logged before it is sent and when it has ended. */
export function logged(node: Node, log: CommandLog): Node {
  let number = 0
  return {
    name: node.name,
    async run(command) {
      const id = ++number
      log.write(node.name, `#${id} ${command.mode} ${describeCommand(command)}`)
      try {
        const outcome = await node.run(command)
        logOutcome(node.name, log, id, outcome)
        return outcome
      } catch (error) {
        log.write(node.name, `#${id} error: ${messageOf(error)}`)
        throw error
      }
    },
    async connect(host, port) {
      log.write(node.name, `connect to ${host}:${port}`)
      return node.connect(host, port)
    },
    async reconnect() {
      log.write(node.name, 'reconnect')
      await node.reconnect()
    },
  }
}

/** A full disk must not hide the outcome of a command that ran. The next command is refused instead. */
function logOutcome(name: string, log: CommandLog, id: number, outcome: Outcome): void {
  const how =
    outcome.kind === 'exited'
      ? `exit ${outcome.code}`
      : outcome.kind === 'signalled'
        ? `killed by ${outcome.signal}`
        : `outcome unknown: ${outcome.reason}`
  const parts = [`#${id} ${how} after ${outcome.durationMs} ms`]
  for (const stream of ['stdout', 'stderr'] as const) {
    const text = outcome[stream]
    if (text === '') continue
    parts.push(`${stream}${!text.isWellFormed() ? ' (with bytes that are not UTF-8)' : ''}:`, log.head(text))
  }
  try {
    log.write(name, parts.join('\n'))
  } catch {
    // The next write reports it.
  }
}
