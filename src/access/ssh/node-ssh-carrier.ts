import { Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import type { Client, ClientChannel } from 'ssh2'
import { type Carrier, type Channel, keepaliveMs, keepalivesUnanswered } from './carrier.ts'
import type { Ending } from './node.ts'

/** @param client logged in already, over `socket` */
export function nodeSshCarrier(client: Client, socket: Duplex): Carrier {
  let silence: NodeJS.Timeout | undefined
  return {
    watch(lose) {
      // This listener stays: without one, a reset of an idle connection ends the process.
      client.on('error', (error: Error) => lose(`the connection was lost: ${error.message}`))
      client.on('end', () => lose('the server closed the connection'))
      client.on('close', () => lose('the connection was closed'))
      // Any byte is a sign of life. ssh2 counts only the answer to a keepalive, which may wait behind a large output.
      const silenceMs = keepaliveMs * (keepalivesUnanswered + 1)
      silence = setInterval(() => lose('the connection was lost: Keepalive timeout'), silenceMs)
      socket.on('data', () => silence?.refresh())
    },
    start(line, answer) {
      client.exec(line, (error, channel) => {
        if (!error) return answer(channelOf(closingAtOnce(channel)))
        // With a `reason`, the session was refused and the command was not sent. Without one, it may have been.
        if ('reason' in error) return answer({ refused: error.message })
        answer({ failed: `the server did not accept the command: ${error.message}` })
      })
    },
    forward(host, port, answer) {
      client.forwardOut('127.0.0.1', 0, host, port, (error, channel) =>
        answer(error ? new Error(error.message.replace('(SSH) Channel open failure: ', '')) : closingAtOnce(channel)),
      )
    },
    destroy() {
      clearInterval(silence)
      silence = undefined
      // Otherwise the kernel goes on sending what it still holds: after a network stall, a command could arrive when the
      // operator has already resumed or rolled back.
      if (socket instanceof Socket) socket.resetAndDestroy()
      else socket.destroy()
    },
  }
}

/**
 * ssh2 2.1.0 puts off the close of a channel until it has sent the input that waits in `_chunk` (lib/Channel.js). A command that
 * was abandoned would keep its session, and could get all of its input later.
 */
function closingAtOnce(channel: ClientChannel): ClientChannel {
  const close = channel.close.bind(channel)
  channel.close = () => {
    Object.assign(channel, { _chunk: undefined })
    close()
  }
  return channel
}

function channelOf(channel: ClientChannel): Channel {
  let ending: Ending | null = null
  channel.on('exit', (code: number | null, signal?: string) => {
    if (typeof code === 'number') ending = { kind: 'exited', code }
    else if (signal !== undefined) ending = { kind: 'signalled', signal }
  })
  return {
    stdin: channel,
    stdout: channel,
    stderr: channel.stderr,
    close: () => channel.close(),
    onError: (listener) => channel.on('error', listener),
    onClose: (listener) => channel.once('close', listener),
    outcome: (output) => ending && { ...ending, ...output },
  }
}
