/** Loads datapath.c, and writes and reads its maps. Keys and values are written as hex, for a little-endian machine. */
import { existsSync } from 'node:fs'
import { mkdir, rename } from 'node:fs/promises'
import { uptime } from 'node:os'
import { attempt, run } from '../node/command.ts'

export const globals = '/sys/fs/bpf/tc/globals'
const programs = '/sys/fs/bpf/cilium/programs'

/** In the order in which they are written: nothing points to what is not there yet. */
const agentMaps = [
  'runtime_config',
  'lb4_backends',
  'lb4_reverse_nat',
  'lb4_services',
  'ipcache',
  'policy',
  'lxc',
] as const
type MapName = (typeof agentMaps)[number]
export type Entry = readonly [map: MapName, key: string, value: string]

export const u8 = (number: number): string => number.toString(16).padStart(2, '0')
export const be16 = (number: number): string => u8(number >> 8) + u8(number & 255)
export const u16 = (number: number): string => u8(number & 255) + u8(number >> 8)
export const u32 = (number: number): string => u16(number & 0xffff) + u16(number >>> 16)
export const ip = (address: string): string => address.split('.').map(Number).map(u8).join('')
export const mac = (address: string): string => address.replaceAll(':', '')
export const addressAt = (bytes: Buffer, at: number): string => bytes.subarray(at, at + 4).join('.')
export const protocols: Readonly<Record<string, number>> = { ANY: 0, TCP: 6, UDP: 17, SCTP: 132 }

/** What an earlier agent has loaded stays, with its connections. */
export async function loadPrograms(object: string): Promise<void> {
  if (existsSync(programs)) return
  await run(['rm', '-rf', `${programs}-loading`, globals])
  await Promise.all([globals, '/sys/fs/bpf/cilium'].map((folder) => mkdir(folder, { recursive: true })))
  await run(['bpftool', 'prog', 'loadall', object, `${programs}-loading`, 'pinmaps', globals])
  await rename(`${programs}-loading`, programs)
}

/** Attaches a program, and then removes the filter that an agent with another priority has left. */
export async function attach(link: string, side: string, program: string, priority: number): Promise<void> {
  const filter = (at: string | number) => `dev ${link} ${side} protocol all pref ${at} handle 1 bpf`
  const shown = await run(['tc', '-batch', '-'], {
    stdin: `qdisc replace dev ${link} clsact
      filter replace ${filter(priority)} da pinned ${programs}/${program}
      filter show dev ${link} ${side}\n`,
  })
  for (const [, other = ''] of shown.matchAll(/ pref (\d+) bpf .*handle 0x1 cil_/g))
    if (Number(other) !== priority) await run(['tc', 'filter', 'delete', ...filter(other).split(' ')])
}

export async function dump(map: MapName | 'ct4_global'): Promise<{ key: Buffer; value: Buffer }[]> {
  const said = await run(['bpftool', '-j', 'map', 'dump', 'pinned', `${globals}/cilium_${map}`])
  // An entry that goes meanwhile has an error for its value.
  return (JSON.parse(said) as { key: string[]; value: string[] }[])
    .filter(({ value }) => Array.isArray(value))
    .map(({ key, value }) => ({ key: Buffer.from(key.map(Number)), value: Buffer.from(value.map(Number)) }))
}

const bytes = (hex: string) => `hex${hex.replace(/../g, ' $&')}`
const placeOf = (map: string, key: string) => `pinned ${globals}/cilium_${map} key ${bytes(key)}`
const batch = (lines: readonly string[]) =>
  [['bpftool', 'batch', 'file', '-'], { stdin: `${lines.join('\n')}\n` }] as const

/** @returns a function that makes the maps hold exactly these entries */
export function mapWriter(): (entries: readonly Entry[]) => Promise<void> {
  let written: Map<string, string> | undefined
  const read = async (map: MapName) =>
    (await dump(map)).map(({ key, value }) => [placeOf(map, key.toString('hex')), value.toString('hex')] as const)
  return async (entries) => {
    const before = written ?? new Map((await Promise.all(agentMaps.map(read))).flat())
    const ordered = entries.toSorted(([a], [b]) => agentMaps.indexOf(a) - agentMaps.indexOf(b))
    const wanted = new Map(ordered.map(([map, key, value]) => [placeOf(map, key), value]))
    const changed = [...wanted].filter(([place, value]) => before.get(place) !== value)
    const gone = [...before.keys()].filter((place) => !wanted.has(place)).reverse()
    const lines = [
      ...changed.map(([place, value]) => `map update ${place} value ${bytes(value)}`),
      ...gone.map((place) => `map delete ${place}`),
    ]
    // After a failure, only the kernel knows what it has.
    written = undefined
    if (lines.length > 0) await run(...batch(lines))
    written = wanted
  }
}

export async function forgetEndedConnections(): Promise<void> {
  const nowS = uptime()
  const ended = (await dump('ct4_global')).filter(({ value }) => value.readUInt32LE(32) < nowS)
  // It stops at one that has gone meanwhile. The next round takes the rest.
  await attempt(...batch(ended.map(({ key }) => `map delete ${placeOf('ct4_global', key.toString('hex'))}`)))
}
