import { connect, isIP } from 'node:net'
import { run } from '../base/program.ts'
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

const knockOnce = shellFile(import.meta.url, './knock-once.sh')

/** With a knock where this machine can: see knock.sh. */
export const tryTcp: Connect = async (address, port, isWary) => {
  if (process.platform === 'linux' && isIP(address) !== 0) {
    const { stdout } = await run(['bash', '-c', knockOnce, 'knock-once', address, `${port}`, `${attemptMs / 1000}`])
    const outcome = (['ok', 'refused', 'unreachable', 'timeout'] as const).find((one) => stdout === `${one}\n`)
    if (outcome !== undefined) return outcome === 'ok' ? 'open' : outcome
  }
  return isWary ? 'other' : connectTcp(address, port)
}
