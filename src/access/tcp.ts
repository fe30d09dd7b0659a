import { connect } from 'node:net'

type Outcome = 'open' | 'refused' | 'unreachable' | 'timeout'

/** Opens a TCP connection and closes it. */
export type Connect = (address: string, port: number) => Promise<Outcome>

const attemptMs = 2_000

export const connectTcp: Connect = (address, port) =>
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
