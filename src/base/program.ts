import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process'
import { constants } from 'node:os'
import { Duplex, PassThrough, type Readable } from 'node:stream'
import { $, type Options, type ProcessPromise } from 'zx'
import { FailedError } from './errors.ts'
import { quote, readableCommand } from './quote.ts'

/** How every program of this machine is started. Commands on a node: src/access/ssh/run.ts. */

type Argv = readonly [program: string, ...args: string[]]

export interface Ended {
  /** As a shell gives it: 127 if there is no such program, 128 + the signal's number if a signal ended it. */
  code: number
  stdout: string
  stderr: string
}

export interface ProgramOptions {
  stdin?: string | Uint8Array
  /** Variables on top of this process's own; undefined removes one. */
  env?: NodeJS.ProcessEnv
  cwd?: string
  /** Aborting it ends the program. */
  signal?: AbortSignal
  /** Ctrl-C in this terminal does not reach the program. */
  detached?: boolean
}

function start(argv: Argv, options: Partial<Options>, env?: NodeJS.ProcessEnv): ProcessPromise {
  const program = $({
    quote,
    shell: '/bin/sh',
    // The program takes the shell's place, so signals and exit codes are its own.
    prefix: 'exec ',
    postfix: '',
    quiet: true,
    nothrow: true,
    env: { ...process.env, ...env },
    ...options,
  })`${argv}`
  // A program may end without reading its input. Without this, that would end our process too.
  program.stdin?.on('error', () => {})
  return program
}

async function endOf(program: ProcessPromise): Promise<Ended> {
  const { exitCode, signal, stdout, stderr } = await program
  return { code: exitCode ?? 128 + (signal ? constants.signals[signal] : 0), stdout, stderr }
}

/** Runs a program to its end, whatever its exit code. */
export const run = (argv: Argv, { stdin = '', env, ...options }: ProgramOptions = {}): Promise<Ended> =>
  // Bytes, because zx does not close stdin after an empty string.
  endOf(start(argv, { ...options, input: Buffer.from(stdin) }, env))

/** Runs a program that must end with 0, and returns its output. */
export async function mustRun(argv: Argv, options: ProgramOptions = {}): Promise<string> {
  const { code, stdout, stderr } = await run(argv, options)
  if (code === 0) return stdout
  const said = (stderr.trim() || stdout.trim()).split('\n').slice(-5).join('\n')
  throw new FailedError(`${readableCommand(argv.slice(0, 6))} exited with ${code}: ${said || 'no message'}`)
}

/** Runs a program in this terminal, and returns its exit code. Ctrl-C is the program's to answer. */
export async function runInTerminal(argv: Argv, env?: NodeJS.ProcessEnv): Promise<number> {
  const ignore = () => {}
  process.on('SIGINT', ignore)
  const { code } = await endOf(start(argv, { stdio: 'inherit' }, env))
  process.off('SIGINT', ignore)
  return code
}

/**
 * A shell command whose stdin and stdout are a connection, such as ssh's ProxyCommand. Destroying the stream ends it. Not by zx,
 * which would keep everything that ever came through.
 */
export function commandAsConnection(command: string): Duplex {
  const child = spawn(process.env.SHELL ?? '/bin/sh', ['-c', `exec ${command}`], { stdio: ['pipe', 'pipe', 'inherit'] })
  // @ts-expect-error Node.js documents a pair of its own streams here, which its types lack.
  const stream = Duplex.from({ readable: child.stdout, writable: child.stdin })
  child.on('error', (error) => stream.destroy(error))
  stream.on('close', () => child.kill())
  return stream
}

/** A program that is talked to while it runs. */
export interface Streaming {
  /** Its descriptor 3 is a pipe too, which ends when this process does. */
  child: ChildProcessWithoutNullStreams
  /** Unlike the child's own, these keep what comes until it is read. */
  stdout: Readable
  stderr: Readable
  /** With its exit code, after its last output. */
  ended: Promise<number>
}

/** Starts a program without a terminal, so that Ctrl-C does not reach it. */
export function startStreaming(argv: Argv, env?: NodeJS.ProcessEnv): Streaming {
  // zx would keep everything that ever came through.
  const nothing = Object.assign([], { push: () => 0 })
  const store = { stdout: nothing, stderr: nothing, stdall: nothing }
  const program = start(argv, { detached: true, stdio: ['pipe', 'pipe', 'pipe', 'pipe'], store }, env)
  const child = program.child as ChildProcessWithoutNullStreams | undefined
  if (!child?.stdout)
    throw new FailedError(`${argv[0]} could not be started: this machine may be out of processes or open files`)
  child.stdio[3]?.on('error', () => {})
  child.once('exit', () => child.stdio[3]?.destroy())
  const [stdout, stderr] = [child.stdout.pipe(new PassThrough()), child.stderr.pipe(new PassThrough())]
  return { child, stdout, stderr, ended: endOf(program).then(({ code }) => code) }
}

/** Starts a program that may outlive this process. Its output goes to an open file. */
export function startInBackground(argv: Argv, output: number): Promise<Ended> {
  const program = start(argv, { detached: true, stdio: ['ignore', output, output] })
  program.child?.unref()
  return endOf(program)
}
