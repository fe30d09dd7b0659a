/** The program of a pod, a node or a machine outside: it answers on TCP 8080 and 9090 and on UDP 8080, and is a client. */
import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import { connect, createServer, type Socket } from 'node:net'
import { createInterface } from 'node:readline'
import { serve } from './calls.ts'

const name = process.argv[2]
const connections = new Map<string, Socket>()

/** Both ends speak the same lines, so either can be the first to speak after a switch. */
function converse(socket: Socket) {
  socket.on('error', () => {})
  createInterface({ input: socket })
    .on('error', () => {})
    .on('line', (line) => {
      const [kind, id] = line.split(' ')
      if (kind !== 'ask') return void socket.emit('answer', JSON.parse(line))
      connections.set(id, socket)
      socket.write(`${JSON.stringify({ name, sees: socket.remoteAddress })}\n`)
    })
  return socket
}

async function speak(id: string, timeoutMs: number) {
  const socket = connections.get(id)
  if (socket.destroyed) throw socket.errored ?? new Error('closed')
  socket.write(`ask ${id}\n`)
  const [answer] = await once(socket, 'answer', { signal: AbortSignal.timeout(timeoutMs) })
  return answer
}

const servers = [8080, 9090].map((port) => createServer(converse).listen(port, '0.0.0.0'))
const echo = createSocket('udp4', (datagram, from) => echo.send(datagram, from.port, from.address)).bind(8080)
await Promise.all([...servers, echo].map((server) => once(server, 'listening')))

serve({
  speak,
  async open(id: string, host: string, port: number, timeoutMs: number) {
    const socket = converse(connect(port, host))
    connections.set(id, socket)
    try {
      return await speak(id, timeoutMs)
    } catch (error) {
      socket.destroy()
      throw error
    }
  },
  /** @returns how many bytes came back */
  async datagram(host: string, port: number, bytes: number, timeoutMs: number) {
    const socket = createSocket('udp4')
    const send = () => socket.send(Buffer.alloc(bytes), port, host)
    // A router may answer a large one with ICMP. The kernel fragments the next.
    const again = setInterval(send, 100)
    send()
    try {
      const [answer] = await once(socket, 'message', { signal: AbortSignal.timeout(timeoutMs) })
      return answer.length
    } finally {
      clearInterval(again)
      socket.close()
    }
  },
})
