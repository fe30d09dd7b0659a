/**
 * What lies around the nodes of spread.ts, in a process of its own: the API server with the decision, and for each far node a
 * relay to its sshd that delays both directions. Arguments: the folder of the keys, then PORT,ADDRESS,DELAY_MS of each relay.
 */
import { once } from 'node:events'
import { readFileSync, watch } from 'node:fs'
import type { ServerResponse } from 'node:http'
import { createServer as createApi } from 'node:https'
import { connect, createServer, type Socket } from 'node:net'

const [folder, ...relays] = process.argv.slice(2)
const read = (file: string) => readFileSync(`${folder}/${file}`)

function forward(from: Socket, to: Socket, delayMs: number): void {
  from.on('data', (chunk) => setTimeout(() => to.write(chunk), delayMs))
  from.on('close', () => setTimeout(() => to.destroy(), delayMs))
  from.on('error', () => {})
}

const watches = new Set<ServerResponse>()
const tell = (one: ServerResponse) => one.write(`{"type":"MODIFIED","object":${read('decision')}}\n`)
watch(folder ?? '', (_event, file) => file === 'decision' && watches.forEach(tell))

const servers = [
  createApi({ cert: read('tls.crt'), key: read('tls.key') }, (request, response) => {
    if (!request.url?.includes('watch=1')) return void response.end(read('decision'))
    watches.add(response)
    response.on('close', () => watches.delete(response))
    tell(response)
  }).listen(6443),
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
