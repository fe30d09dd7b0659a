import { randomBytes } from 'node:crypto'
import { FailedError } from '../../base/errors.ts'
import { commandLine } from '../../base/quote.ts'
import { shellFile } from '../../base/shell-file.ts'
import type { RawOutcome } from './carrier.ts'
import type { Secrets } from './secrets.ts'
import { bytesOf } from './text.ts'

// A password that sudo does not read becomes the input of the command. So it is sent only after sudo has asked for one.

/** How a command gets root rights: logged in as root, sudo without a password, or sudo with one. */
export type Elevation = { kind: 'none' } | { kind: 'sudo' } | { kind: 'password'; password: string }

/**
 * Writes a mark to both outputs, then runs its arguments. Output of login shells, banners and sudo comes before the mark
 * and is cut off. No mark: the command did not start. It is one line, because some login shells allow no other.
 */
const launcher = [
  'printf %s "$0"; printf %s "$0" >&2',
  ...shellFile(import.meta.url, './path.sh').split('\n'),
  'exec "$@"',
].join('; ')

/** First skips stdin up to the mark, so that a password that sudo did not read never reaches the command. */
const launcherAfterPassword = `while IFS= read -r line && [ "$line" != "$0" ]; do :; done; ${launcher}`

interface RootCommand {
  line: string
  stdin: Uint8Array | undefined
  mark: string
}

/** A command as the line for the login shell that runs it as root. */
export function asRoot(
  argv: readonly string[],
  stdin: string | Uint8Array | undefined,
  elevation: Elevation,
): RootCommand {
  const mark = `<${randomBytes(9).toString('base64url')}>`
  const input = typeof stdin === 'string' ? bytesOf(stdin) : stdin
  if (elevation.kind !== 'password') {
    const sudo = elevation.kind === 'sudo' ? ['env', 'LC_ALL=C', 'sudo', '-n', '--'] : []
    return { line: commandLine([...sudo, 'sh', '-c', launcher, mark, ...argv]), stdin: input, mark }
  }
  // -k makes sudo always read the password, so that the first line of stdin is always sudo's.
  const sudo = ['env', 'LC_ALL=C', 'sudo', '-k', '-S', '-p', '', '--']
  const line = commandLine([...sudo, 'sh', '-c', launcherAfterPassword, mark, ...argv])
  const prefix = Buffer.from(`${elevation.password}\n${mark}\n`)
  return { line, stdin: input ? Buffer.concat([prefix, input]) : prefix, mark }
}

/** The command's own output, from the mark on. If the command did not start: all output, because it says why. */
export function outputAfter(
  mark: string,
  raw: Pick<RawOutcome, 'stdout' | 'stderr'>,
): { started: boolean; stdout: Buffer; stderr: Buffer } {
  const started = raw.stdout.includes(mark) || raw.stderr.includes(mark)
  const after = (bytes: Buffer) => {
    const index = bytes.indexOf(mark)
    return index < 0 ? (started ? Buffer.alloc(0) : bytes) : bytes.subarray(index + Buffer.byteLength(mark))
  }
  return { started, stdout: after(raw.stdout), stderr: after(raw.stderr) }
}

const maxAttempts = 3

interface Entry {
  password: Promise<string>
  /** A node that accepted it. */
  acceptedBy: string | null
}

/** The sudo passwords of this run, one for each user. Each is asked for once, for all nodes, and kept in memory. */
export class SudoPasswords {
  private readonly secrets: Secrets
  private readonly entries = new Map<string, { current: Entry; asked: number }>()

  constructor(secrets: Secrets) {
    this.secrets = secrets
  }

  /**
   * The password that `check` accepts. Asks up to three times for each user.
   * @throws FailedError when all were wrong, or when one node accepts the password and another refuses it
   */
  async obtain(user: string, node: string, check: (password: string) => Promise<boolean>): Promise<string> {
    const state = this.entries.getOrInsertComputed(user, () => ({
      current: this.newEntry(`sudo password of ${user} for ${node} and every other node that asks`),
      asked: 1,
    }))
    for (;;) {
      const entry = state.current
      const password = await entry.password
      if (await check(password)) {
        entry.acceptedBy = node
        return password
      }
      if (entry.acceptedBy !== null)
        throw new FailedError(`${node}: sudo refuses the password of ${user} that ${entry.acceptedBy} accepted`, {
          host: node,
          next: `give ${user} the same password on all nodes, or NOPASSWD in sudoers until the migration is done`,
        })
      // Another node may have asked again already.
      if (state.current !== entry) continue
      if (state.asked >= maxAttempts)
        throw new FailedError(`${node}: sudo refused ${maxAttempts} passwords of ${user}`, {
          host: node,
          next: `try: ssh ${user}@${node} sudo -v`,
        })
      state.asked++
      state.current = this.newEntry(`${node} refused that password. sudo password of ${user} for every node that asks`)
    }
  }

  private newEntry(prompt: string): Entry {
    return { password: this.ask(prompt), acceptedBy: null }
  }

  private async ask(prompt: string): Promise<string> {
    const password = await this.secrets.ask(prompt)
    if (/[\n\r\0]/.test(password)) throw new FailedError('a password cannot have a line break')
    return password
  }
}
