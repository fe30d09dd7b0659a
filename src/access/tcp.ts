import { spawn } from 'node:child_process'
import { connect, isIP } from 'node:net'
import { createInterface } from 'node:readline'
import { setImmediate } from 'node:timers/promises'
import { shellFile } from '../base/shell-file.ts'

/** `other`: nothing is known. */
type Outcome = 'open' | 'refused' | 'unreachable' | 'timeout' | 'other'

/** Tries a TCP port. @param isWary its server counts connections that end without a login, so it gets none */
export type Connect = (address: string, port: number, isWary: boolean) => Promise<Outcome>

const attemptMs = 2_000

/** Opens a TCP connection and closes it. */
export const connectTcp = (address: string, port: number): Promise<Outcome> =>
  new Promise((resolve) => {
    const socket = connect({ host: address, port, timeout: attemptMs })
    const end = (outcome: Outcome) => {
      socket.destroy()
      resolve(outcome)
    }
    socket.once('connect', () => end('open'))
    socket.once('timeout', () => end('timeout'))
    socket.once('error', (error: NodeJS.ErrnoException) => {
      if (error.code === 'ETIMEDOUT') end('timeout')
      else end(error.code === 'ECONNREFUSED' ? 'refused' : 'unreachable')
    })
  })

const knocker = shellFile(import.meta.url, './knock.sh')

function outcomeOf(said: string): Outcome {
  if (said === 'ok') return 'open'
  if (said.includes('refused')) return 'refused'
  return /unreachable|No route/.test(said) ? 'unreachable' : 'other'
}

/** One outcome for each `ADDRESS PORT`. null: this machine can't knock. */
async function knockAll(targets: readonly string[]): Promise<Outcome[] | null> {
  const child = spawn('/bin/sh', ['-c', knocker], { stdio: ['pipe', 'pipe', 'ignore'] })
  child.on('error', (error) => child.stdout.destroy(error))
  child.stdin.on('error', () => {}).end(targets.map((one, ticket) => `${ticket} ${one}\n`).join(''))
  const outcomes = targets.map((): Outcome => 'timeout')
  let timer: NodeJS.Timeout | undefined
  for await (const line of createInterface(child.stdout)) {
    const [ticket, ...said] = line.split(' ')
    if (line === 'ready') timer = setTimeout(() => child.kill(), attemptMs)
    else outcomes[Number(ticket)] = outcomeOf(said.join(' '))
  }
  clearTimeout(timer)
  return timer === undefined ? null : outcomes
}

/** Attempts that begin together share one process: starting a hundred would hold up the renewal of a switch's lease. */
let together: { targets: string[]; outcomes: Promise<Outcome[] | null> } | undefined

async function knock(address: string, port: number): Promise<Outcome | undefined> {
  if (together === undefined) {
    const targets: string[] = []
    const outcomes = setImmediate().then(() => {
      together = undefined
      return knockAll(targets)
    })
    together = { targets, outcomes }
  }
  const ticket = together.targets.push(`${address} ${port}`) - 1
  return (await together.outcomes)?.[ticket]
}

/** With a knock where this machine can: see knock.sh. */
export const tryTcp: Connect = async (address, port, isWary) => {
  const knocked = process.platform === 'linux' && isIP(address) !== 0 ? await knock(address, port) : undefined
  return knocked ?? (isWary ? 'other' : connectTcp(address, port))
}
