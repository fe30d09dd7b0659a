/** `cilium-dbg monitor --numeric`: the events of datapath.c, as pkg/monitor prints them. */
import { spawn } from 'node:child_process'
import type { ServerResponse } from 'node:http'
import { addressAt, globals } from './maps.ts'

const traces = ['endpoint', 'overlay', 'stack']
const drops = [
  'Invalid source ip',
  'Policy denied',
  'First logical datagram fragment not found',
  'Service backend not found',
  'Stale or unroutable IP',
]
const states = ['new', 'established', 'reply']
const tcpFlags = Object.entries({ SYN: 2, ACK: 16, RST: 4, FIN: 1 })
const icmpTypes: Readonly<Record<number, string>> = { 0: 'EchoReply', 3: 'DestinationUnreachable', 8: 'EchoRequest' }

function summary(event: Buffer): string {
  const [protocol, flags, hasPorts] = [event.readUInt8(32), event.readUInt8(33), event.readUInt8(34)]
  const addresses = `${addressAt(event, 0)} -> ${addressAt(event, 4)}`
  if (!hasPorts) return addresses
  if (protocol === 1) return `${addresses} icmp ${icmpTypes[flags] ?? flags}`
  const ends = `${addressAt(event, 0)}:${event.readUInt16BE(28)} -> ${addressAt(event, 4)}:${event.readUInt16BE(30)}`
  if (protocol === 6) return `${ends} tcp ${tcpFlags.flatMap(([name, bit]) => (flags & bit ? name : [])).join(', ')}`
  return protocol === 17 ? `${ends} udp` : addresses
}

/** Of a `struct packet`. */
function lineOf(event: Buffer): [type: string, line: string] {
  const [kind, endpoint, index] = [event.readUInt8(35), event.readUInt32LE(20), event.readUInt32LE(24)]
  const identities = `, identity ${event.readUInt32LE(12)}->${event.readUInt32LE(16)}`
  if (kind >= traces.length) {
    const where = `to endpoint ${endpoint}, ifindex ${index}, file datapath.c:0, ${identities}`
    return ['drop', `xx drop (${drops[kind - traces.length]}) flow 0x0 ${where}: ${summary(event)}`]
  }
  const how = `state ${states[event.readUInt8(36)]} ifindex ${index} orig-ip ${kind ? '0.0.0.0' : addressAt(event, 8)}`
  return ['trace', `-> ${traces[kind]}${kind ? '' : ` ${endpoint}`} flow 0x0 ${identities} ${how}: ${summary(event)}`]
}

const listeners = new Map<ServerResponse, string>()
/** The kernel's buffers can have only one reader. */
let isRead = false

function read(): void {
  isRead = true
  const pipe = ['bpftool', '-j', 'map', 'event_pipe', 'pinned', `${globals}/cilium_events`]
  const child = spawn('setpriv', ['--pdeathsig', 'KILL', ...pipe], { stdio: ['ignore', 'pipe', 'inherit'] })
  let rest = ''
  child.stdout.on('data', (chunk: Buffer) => {
    const parts = (rest + chunk.toString()).split('}')
    rest = parts.pop() ?? ''
    for (const [, bytes] of parts.join('').matchAll(/"data":(\[[\d,]+\])/g)) {
      const [type, line] = lineOf(Buffer.from(JSON.parse(bytes ?? '')))
      for (const [listener, command] of listeners) if (command.includes(`--type ${type}`)) listener.write(`${line}\n`)
    }
  })
}

export function monitor(command: string, response: ServerResponse): void {
  if (!isRead) read()
  listeners.set(response, command)
  response.write('Press Ctrl-C to quit\n')
  response.on('close', () => listeners.delete(response))
}
