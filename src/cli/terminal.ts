import { closeSync, constants, openSync, readSync } from 'node:fs'
import type { Secrets } from '../access/ssh/secrets.ts'
import { hasErrno, InputError } from '../base/errors.ts'
import { visible } from '../base/visible.ts'
import type { Ask } from '../report/prompts.ts'
import type { Person } from '../run/connections.ts'

/** What the terminal can do. */
export interface Terminal {
  /** Questions can be asked. */
  interactive: boolean
  /** Lines may be redrawn: a terminal without CI and NO_COLOR. */
  live: boolean
  colour: boolean
  /** Characters in a line. 120 without a terminal. */
  width: number
}

interface Streams {
  stdin: { isTTY?: boolean }
  stdout: { isTTY?: boolean; columns?: number }
}

/** @param wantsColour false for `--no-color` */
export function terminalOf(streams: Streams, env: NodeJS.ProcessEnv, wantsColour: boolean): Terminal {
  const isTty = streams.stdout.isTTY === true
  const set = (name: string) => env[name] !== undefined && env[name] !== ''
  const plain = !wantsColour || set('NO_COLOR') || env.TERM === 'dumb'
  return {
    interactive: isTty && streams.stdin.isTTY === true,
    live: isTty && !plain && !set('CI'),
    colour: isTty && !plain,
    width: isTty ? Math.max(60, streams.stdout.columns ?? 120) : 120,
  }
}

/** Lets the process go on when the reader of its output has ended, as in `| head`. */
export function ignoreClosedPipe(stream: NodeJS.WriteStream): void {
  stream.on('error', (error) => {
    if (!hasErrno(error, 'EPIPE')) throw error
  })
}

/** Most commands ask nothing, and start sooner without it. */
const prompts = () => import('@inquirer/prompts')

/** For `catch`: the prompt was left with Ctrl-C, or ended by our signal. */
const nullIfLeft = (error: unknown): null | Promise<never> =>
  error instanceof Error && ['ExitPromptError', 'AbortPromptError'].includes(error.name) ? null : Promise.reject(error)

/** An Enter pressed during the last step must not answer the next question. */
function discardTypedAhead(): void {
  if (!process.stdin.isTTY) return
  process.stdin.setRawMode(true)
  const tty = openSync('/dev/tty', constants.O_RDONLY | constants.O_NONBLOCK)
  try {
    while (readSync(tty, Buffer.alloc(4096)) > 0);
  } catch (error) {
    // EAGAIN: nothing more to read.
    if (!hasErrno(error, 'EAGAIN')) throw error
  } finally {
    closeSync(tty)
    process.stdin.setRawMode(false)
  }
}

/** @param signal ends an open question, like Ctrl-C */
export function promptAsk(signal: AbortSignal = new AbortController().signal): Ask {
  return {
    async select(message, choices) {
      const { select } = await prompts()
      discardTypedAhead()
      return await select({ message, choices }, { signal }).catch(nullIfLeft)
    },
  }
}

/** Passwords and passphrases are typed at the terminal. They never come from an argument or a variable. */
export function promptSecrets(terminal: Terminal): Secrets {
  return {
    async ask(prompt) {
      if (!terminal.interactive) {
        throw new InputError(`${visible(prompt)} is needed, and there is no terminal to ask for it`, {
          next: 'For runs without a terminal, load the key into an SSH agent (ssh-add) and let sudo work without a password (NOPASSWD).',
        })
      }
      const { password } = await prompts()
      const typed = await password({ message: visible(prompt), mask: false }).catch(nullIfLeft)
      if (typed !== null) return typed
      throw new InputError(`${visible(prompt)} was not entered`, { next: 'Run the same command again.' })
    },
  }
}

export function printNote(message: string): void {
  process.stderr.write(`note: ${visible(message)}\n`)
}

export const personAt = (terminal: Terminal): Person => ({ secrets: promptSecrets(terminal), note: printNote })
