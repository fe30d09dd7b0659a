/** Reads what a node prints of its flows: node-program/internal/flows/table.go has the form. Pure. */
import { isIP } from 'node:net'
import { FailedError } from '../../base/errors.ts'

export type Row = Table['rows'][number]

/** Times are by the operator's clock. */
export type Table = NonNullable<ReturnType<typeof parseTable>>

const [count, address] = [
  String.raw`(\d{1,15})`,
  String.raw`(?:\d{1,3}(?:\.\d{1,3}){3}|[0-9a-f]{0,4}(?::[0-9a-f]{0,4}){2,7})`,
]
const [namespace, name] = ['[a-z0-9-]{1,63}', '[a-z0-9.-]{1,253}']
const workload = `${namespace}/${name}`
const end = `pod:${workload}|at:${address}|group:(?:${address}|broadcast)|net:${address}/(?:24|48|0)(?::${workload})?`
const lines = {
  clock: new RegExp(`^clock ${count} ${count} ${count}$`, 'm'),
  record: new RegExp(`^record ${count} ${count} ${count} ${count}$`, 'm'),
  pod: new RegExp(`^pod (${address}) (${namespace})/(${name}) ${count} `, 'gm'),
  own: new RegExp(`^own (${address})$`, 'gm'),
  probed: new RegExp(String.raw`^probed (${workload}|-) (\d{1,5})$`, 'gm'),
  flow: new RegExp(
    [
      String.raw`^flow (?<client>${end}) (?<server>${end}) (?<protocol>\d{1,3})(?<v6>v6)? (?<port>\d{1,5})`,
      String.raw`(?:-|(?<front>${address}):(?<frontPort>\d{1,5})|!(?<why>\w{0,60})(?:@(?<range>${address}/\d{1,3}))?)`,
      String.raw`(?<answered>[01]) (?<masqueraded>[01]) (?<first>${count}) (?<last>${count})$(?:\nhost (?<host>${address})$)?(?<open>\nopen$)?`,
    ].join(' '),
    'gm',
  ),
}

const yearS = 365 * 86_400

/**
 * @param nowMs when the node answered
 * @returns null: the node records nothing
 * @throws FailedError if the node has no table yet, or prints something else
 */
export function parseTable(node: string, text: string, nowMs: number) {
  const [, clockS, endS, keepS] = lines.clock.exec(text) ?? []
  if (clockS === undefined) return null
  const [, firstS, lastS, blindS, beyondLimits] = lines.record.exec(text) ?? []
  if (firstS === undefined) throw new FailedError(`${node}: its table of flows is still empty`, { host: node })
  // A node without a battery boots in 1970.
  const ms = (seconds?: string) => nowMs + Math.max(-yearS, Math.min(yearS, Number(seconds) - Number(clockS))) * 1000
  const rows = [...text.matchAll(lines.flow)].map(({ groups: row = {} }) => ({
    client: row.client ?? '',
    server: row.server ?? '',
    protocol: Number(row.protocol),
    ...(row.v6 && { ipv6: true as const }),
    port: Number(row.port),
    /** What the client addressed, if that was translated. */
    front: row.front === undefined ? null : { address: row.front, port: Number(row.frontPort) },
    /** Why Cilium dropped it, or no server accepted it. null: neither. */
    reason: row.why?.replaceAll('_', ' ').trim() ?? null,
    // Of a drop: the narrowest range of all policies in which the host outside lies. Absent in rows of 0.11.3.
    ...(row.range && { range: row.range }),
    // The address last called, if the server is a network. Absent in rows of earlier releases.
    ...(row.host && isIP(row.host) !== 0 && { host: row.host }),
    // Only in a glance: one of its connections is established.
    ...(row.open && { isOpen: true as const }),
    answered: row.answered === '1',
    masqueraded: row.masqueraded === '1',
    firstMs: ms(row.first),
    lastMs: ms(row.last),
  }))
  if (rows.length !== (text.match(/^flow /gm)?.length ?? 0))
    throw new FailedError(`${node}: its table of flows is damaged`, { host: node })
  const pods = [...text.matchAll(lines.pod)].map(([, address = '', namespace = '', name = '', since]) => ({
    address,
    namespace,
    name,
    sinceMs: ms(since),
  }))
  return {
    node,
    fromMs: ms(firstS),
    untilMs: ms(lastS),
    /** Until when the node records, if it keeps the table. */
    goesOnUntilMs: keepS === '0' ? null : ms(endS),
    blindMs: Number(blindS) * 1000,
    beyondLimits: Number(beyondLimits),
    /** The watcher has left out flows that the baseline lacks. */
    isCrowded: /^crowded$/m.test(text),
    /** The last pod that had each address. */
    pods,
    /** Those that Cilium has given the node. */
    ownAddresses: [...text.matchAll(lines.own)].map(([, address = '']) => address),
    /** The ports that our probes have tried from each workload. `-`: from the node. */
    probed: [...text.matchAll(lines.probed)].map(([, client = '', port]) => ({ client, port: Number(port) })),
    rows,
  }
}
