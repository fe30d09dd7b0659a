import type { Command, Node } from '../access/ssh/node.ts'
import { outcomeError, script } from '../access/ssh/run.ts'
import { createRedactor } from '../access/ssh/secrets.ts'
import { quote as posixQuote } from '../base/quote.ts'
import { allEnded } from '../engine/all-ended.ts'
import { seeManual } from './definition.ts'
import { mistake, placeOf } from './place.ts'

/** How a command ended: zx's ProcessOutput. */
export interface Output {
  readonly exitCode: number | null
  /** The exit code is 0. */
  readonly ok: boolean
  readonly stdout: string
  readonly stderr: string
  /** stdout, then stderr. */
  text(): string
  lines(): string[]
  json<Value = unknown>(): Value
}

/** A command on its way. It rejects when the exit code is not 0. */
export interface Running extends Promise<Output> {
  /** Resolves with any exit code. A lost connection still rejects. */
  nothrow(): Running
  text(): Promise<string>
  lines(): Promise<string[]>
  json<Value = unknown>(): Promise<Value>
}

interface ShellOptions {
  nothrow?: boolean
  /** The command's stdin. It is never logged. */
  input?: string
}

type Word = string | number | boolean | Output

/** zx's `$`, on a node: bash with `set -euo pipefail`, as root. Each `${value}` is one word, and a list is many. */
export interface Shell {
  (pieces: TemplateStringsArray, ...values: (Word | readonly Word[])[]): Running
  (options: ShellOptions): Shell
}

interface Limits {
  mode: Command['mode']
  /** Once it is aborted, no further command is sent. */
  signal: AbortSignal
  remainingMs(): number
}

/** @returns with `$`, a function that waits for the commands that nobody awaited, and throws what they threw */
export function shellOn(node: Node, limits: Limits): { $: Shell; settle(): Promise<unknown> } {
  const forgotten = new Set<Promise<Output>>()
  const shell = (options: ShellOptions): Shell =>
    ((first: TemplateStringsArray | ShellOptions, ...values: unknown[]) => {
      if (!('raw' in Object(first))) return shell({ ...options, ...checked(first) })
      const words = values.map((value) => (Array.isArray(value) ? value : [value]).map(wordOf))
      const chosen = { ...options }
      const ended = send(node, limits, first as TemplateStringsArray, words, chosen)
      forgotten.add(ended)
      ended.catch(() => undefined)
      const awaited = (): Promise<Output> => {
        forgotten.delete(ended)
        return ended
      }
      const running: Running = {
        [Symbol.toStringTag]: 'Running',
        // biome-ignore lint/suspicious/noThenProperty: it must be known whether the command was awaited
        then: (resolved, rejected) => awaited().then(resolved, rejected),
        catch: (rejected) => awaited().catch(rejected),
        finally: (always) => awaited().finally(always),
        nothrow() {
          chosen.nothrow = true
          return running
        },
        text: async () => (await awaited()).text(),
        lines: async () => (await awaited()).lines(),
        json: async () => (await awaited()).json(),
      }
      return running
    }) as Shell
  return { $: shell({}), settle: () => allEnded(forgotten) }
}

function checked(options: unknown): ShellOptions {
  const isObject = typeof options === 'object' && options !== null
  if (isObject && Object.keys(options).every((key) => ['nothrow', 'input'].includes(key))) return options
  throw mistake(placeOf(), '$ takes a template, as in $`uptime`, or the options nothrow and input', seeManual)
}

/** zx would send `undefined` and `[object Object]` as words. As root, that can hit the wrong thing. */
function wordOf(value: unknown): string {
  if (['string', 'number', 'boolean'].includes(typeof value)) return String(value)
  const { stdout, then } = Object(value)
  if (typeof stdout === 'string') return stdout.replace(/\n$/, '')
  const found = typeof then === 'function' ? 'a promise: await it' : value == null ? String(value) : 'an object'
  throw mistake(placeOf(), `a value in a command is ${found}`, 'Give $ strings, numbers, or lists of them')
}

async function send(
  node: Node,
  { mode, signal, remainingMs }: Limits,
  pieces: readonly string[],
  words: readonly (readonly string[])[],
  options: ShellOptions,
): Promise<Output> {
  const { ProcessOutput, quote } = await import('zx')
  signal.throwIfAborted()
  const { mask } = createRedactor()
  const line = (shown: (word: string) => string): string =>
    pieces.map((piece, at) => `${piece}${(words[at] ?? []).map((word) => quote(shown(word))).join(' ')}`).join('')
  // All of it travels on stdin: the node's process list and sudo's log show neither the command nor its input.
  const input = options.input === undefined ? '' : ` < <(printf %s \\\n${posixQuote(options.input)})`
  const name = mask(line(mask))
    .trim()
    .replaceAll(/\s*[\n\r\u2028\u2029]\s*/g, ' ')
  const text = `set -euo pipefail\n{\n${line(String)}\n}${input}`
  const command = script(name.length > 900 ? `${name.slice(0, 900)}...` : name, text, [], 'bash')
  const outcome = await node.run({ ...command, mode, timeoutMs: Math.max(1, remainingMs()) })
  if (outcome.kind !== 'exited' || (outcome.code !== 0 && options.nothrow !== true))
    throw outcomeError(node.name, command, { ...outcome, stdout: mask(outcome.stdout), stderr: mask(outcome.stderr) })
  const { code, stdout, stderr, durationMs } = outcome
  return new ProcessOutput(code, null, stdout, stderr, stdout + stderr, '', durationMs)
}
