/**
 * What lies around the nodes of spread.ts, in a process of its own: the API server with the decision, and for each far node a
 * relay to its sshd that delays both directions. Arguments: the folder of the keys, then PORT,ADDRESS,DELAY_MS of each relay.
 */
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { createServer as createApi } from 'node:https'
import { connect, createServer, type Socket } from 'node:net'

const [folder, ...relays] = process.argv.slice(2)
const read = (file: string) => readFileSync(`${folder}/${file}`)

function forward(from: Socket, to: Socket, delayMs: number): void {
  from.on('data', (chunk) => setTimeout(() => to.write(chunk), delayMs))
  from.on('close', () => setTimeout(() => to.destroy(), delayMs))
  from.on('error', () => {})
}

const servers = [
  createApi({ cert: read('tls.crt'), key: read('tls.key') }, (_request, response) =>
    response.end(read('decision')),
  ).listen(6443),
  ...relays.map((relay) => {
    const [port, host = '', delayMs] = relay.split(',')
    return createServer({ noDelay: true }, (near) => {
      const far = connect({ host, port: 22, noDelay: true })
      forward(near, far, Number(delayMs))
      forward(far, near, Number(delayMs))
    }).listen(Number(port))
  }),
]
await Promise.all(servers.map((server) => once(server, 'listening')))
console.log()
