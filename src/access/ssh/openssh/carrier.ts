import { randomBytes } from 'node:crypto'
import { connect } from 'node:net'
import { Duplex } from 'node:stream'
import { finished } from 'node:stream/promises'
import { type Streaming, startStreaming } from '../../../base/program.ts'
import { commandLine } from '../../../base/quote.ts'
import type { Carrier, Channel, Output, RawOutcome, Started } from '../carrier.ts'
import { sharingArguments } from './arguments.ts'

/** An ssh that has logged in, and shares its connection on a socket. */
export interface Master {
  program: string
  socket: string
  /** With its last words. */
  ended: Promise<string>
  end(): void
}

/**
 * ssh ends with 255 when it loses the connection, and so may a command. It may also end with the command's code although output was
 * lost. So the node writes a mark when it begins, and one at the end of each output. Only they say that all has come.
 */
const marking = 'printf %s "$0"; "$@"; code=$?; printf %s "$0"; printf "%s%03d" "$0" $code >&2'
const sshFailed = 255
const saidChars = 2_000

/** Each session is an ssh of its own, which uses the master's connection. */
export class OpenSshCarrier implements Carrier {
  private readonly master: Master
  private lose: (reason: string) => void = () => {}

  constructor(master: Master) {
    this.master = master
  }

  watch(lose: (reason: string) => void): void {
    this.lose = lose
    void this.master.ended.then((said) => lose(`the connection was lost: ${said}`))
  }

  destroy(): void {
    this.master.end()
  }

  start(line: string, answer: (started: Started) => void): void {
    const mark = `<${randomBytes(9).toString('base64url')}>`
    const marked = `${commandLine(['sh', '-c', marking, mark])} ${line}`
    const ssh = startStreaming([this.master.program, ...sharingArguments(this.master.socket, '-T'), marked])
    const said = firstWords(ssh)
    const ended = this.endOf(ssh)
    let isAnswered = false
    const once = (started: () => Started) => {
      if (!isAnswered) answer(started())
      isAnswered = true
    }
    ssh.child.stdout.once('data', () => once(() => channelOf(ssh, ended, mark)))
    void ended.then((code) =>
      once(() => {
        // The login shell has refused it.
        if (code !== sshFailed) return channelOf(ssh, ended, mark)
        const isRefused = /^(mux_client_request_session: session request failed|Control socket connect)/.test(said())
        return isRefused ? { refused: firstLine(said()) } : { failed: `ssh failed: ${firstLine(said())}` }
      }),
    )
  }

  forward(host: string, port: number, answer: (opened: Duplex | Error) => void): void {
    // Only with -v does ssh say that the server has connected.
    const ssh = startStreaming(this.forwarding(host, port, '-v'))
    ssh.stderr.resume()
    let isOpen = false
    const said = firstWords(ssh, (text) => {
      if (isOpen || !text.includes('master session id')) return
      isOpen = true
      answer(streamOf(ssh))
    })
    void this.endOf(ssh).then(() => {
      if (!isOpen) answer(new Error(said().trim().split('\n').at(-1)?.trim() || 'ssh gave no reason'))
    })
  }

  /** The command whose stdin and stdout lead to an address as the server sees it. */
  forwarding(host: string, port: number, ...options: string[]): [string, ...string[]] {
    return [this.master.program, ...sharingArguments(this.master.socket, ...options, '-W', `[${host}]:${port}`)]
  }

  /** A session may hear of a lost connection before the master has ended. The next command must not be sent there. */
  private async endOf(ssh: Streaming): Promise<number> {
    const code = await ssh.ended
    if (code === sshFailed && !(await isListening(this.master.socket))) this.lose('the connection was lost')
    return code
  }
}

/** Not `Duplex.from`, which drops what has not been read yet when the program ends. */
function streamOf({ child, stdout, ended }: Streaming): Duplex {
  const stream = new Duplex({
    read: () => stdout.resume(),
    write: (chunk: Buffer, _encoding, done) => child.stdin.write(chunk, () => done()),
    final: (done) => child.stdin.end(() => done()),
    destroy(error, done) {
      child.kill()
      stdout.resume()
      done(error)
    },
  })
  stdout.on('data', (chunk: Buffer) => stream.destroyed || stream.push(chunk) || stdout.pause())
  stdout.on('end', () => stream.push(null))
  return stream.on('end', () => void ended.then(() => stream.destroy()))
}

function channelOf(ssh: Streaming, ended: Promise<number>, mark: string): Channel {
  let code = sshFailed
  const closed = Promise.allSettled([
    ended.then((exitCode) => {
      code = exitCode
    }),
    finished(ssh.stdout),
    finished(ssh.stderr),
  ])
  return {
    stdin: ssh.child.stdin,
    stdout: ssh.stdout,
    stderr: ssh.stderr,
    close: () => ssh.child.kill(),
    onError: () => {},
    onClose: (listener) => void closed.then(listener),
    outcome: (output) => outcomeOf(output, mark, code),
  }
}

function outcomeOf({ stdout, stderr }: Output, mark: string, sshCode: number): RawOutcome | null {
  const begin = stdout.indexOf(mark)
  if (begin < 0) return sshCode < sshFailed ? { kind: 'exited', code: sshCode, stdout, stderr } : null
  const [end, status] = [stdout.lastIndexOf(mark), stderr.lastIndexOf(mark)]
  const afterStatus = status + mark.length + 3
  const code = stderr.toString('latin1', status + mark.length, afterStatus)
  if (end === begin || status < 0 || !/^\d{3}$/.test(code)) return null
  // What the command has left in the background may write after the marks.
  return {
    kind: 'exited',
    code: Number(code),
    stdout: Buffer.concat([stdout.subarray(begin + mark.length, end), stdout.subarray(end + mark.length)]),
    stderr: Buffer.concat([stderr.subarray(0, status), stderr.subarray(afterStatus)]),
  }
}

/** The beginning of stderr, where ssh's own words are. */
function firstWords(ssh: Streaming, hear?: (text: string) => void): () => string {
  let text = ''
  ssh.child.stderr.on('data', (chunk: Buffer) => {
    if (text.length < saidChars) text += chunk.toString('utf8', 0, saidChars)
    hear?.(text)
  })
  return () => text
}

const firstLine = (text: string): string => text.trim().split('\n')[0]?.trim() || 'it gave no reason'

const isListening = (path: string): Promise<boolean> =>
  new Promise((resolve) => {
    const socket = connect(path, () => {
      socket.destroy()
      resolve(true)
    })
    socket.on('error', () => resolve(false))
  })
