import { z } from 'zod'
import { FailedError } from '../../base/errors.ts'
import { listOf } from '../../base/nesting.ts'
import { shellFile } from '../../base/shell-file.ts'
import type { Family } from '../../model/facts/family.ts'
import { parseSectionJson, type Sections } from '../../model/facts/sections.ts'

/** Those that checks tell apart. */
export const linkKinds = 'bond bridge dummy ipoib openvswitch tun veth vlan vrf vxlan wireguard'.split(' ')

const linkSchema = z.object({
  name: z.string(),
  /** One of `linkKinds`; empty for another device. Facts of an older version name every kind. */
  kind: z.string(),
  up: z.boolean(),
  mtu: z.number(),
  master: z.string().nullable(),
  /** null: no VXLAN, or the node's `ip` does not tell. */
  vxlanPort: z.number().nullable(),
  addresses: z.array(z.string()),
  /** Its tag, and the interface that it is on. Absent: no VLAN, or facts of an older version. */
  vlan: z.object({ id: z.number(), parent: z.string() }).exactOptional(),
  /** The kind of a queue discipline that shapes what it sends. Absent: none, or facts of an older version. */
  shaper: z.string().exactOptional(),
})

/** Links, routes and rules of the node's own network namespace. */
export const networkSchema = z.object({
  links: z.array(linkSchema),
  /** The lines of `ip route show table all`, first for IPv4, then for IPv6. */
  routes: z.array(z.string()),
  rules: z.array(z.string()),
  /** UDP ports on which a program listens. */
  udpPorts: z.array(z.number()),
  /** Not those on loopback. `*` is every address. Absent: none, or facts of an older version. */
  tcpListeners: z.array(z.object({ address: z.string(), port: z.number() })).exactOptional(),
  /** The same for UDP, without the ports of clients. */
  udpListeners: z.array(z.object({ address: z.string(), port: z.number() })).exactOptional(),
})
type NetworkFacts = z.infer<typeof networkSchema>

declare module '../../model/facts/facts.ts' {
  interface NodeFacts {
    network: NetworkFacts
  }
}

/** As the kernel allows them. They become values of Cilium's chart. */
const linkName = z.string().regex(/^[^\s/:\u0085]{1,15}$/, 'expected the name of a network interface')

/** The output of `ip -j addr show`, as far as it is used. */
export const addressesSchema = listOf(
  z.object({
    ifname: linkName,
    flags: listOf(z.string()),
    mtu: z.number(),
    master: z.string().optional(),
    link: z.string().nullish(),
    qdisc: z.string().max(16).optional(),
    addr_info: listOf(
      z.object({
        family: z.string().optional(),
        local: z.string().optional(),
        prefixlen: z.number().optional(),
        scope: z.string().optional(),
      }),
    ).default([]),
  }),
)

/** `ip` prints `{}` for a link that is not of the kind. */
const namesSchema = listOf(z.object({ ifname: linkName.optional() }))

/** By the link's name. */
function kindsOf(sections: Sections): Map<string | undefined, string> {
  const lists = sections.lines('network.kinds')
  if (lists.length !== linkKinds.length) throw new FailedError(`network.kinds: expected ${linkKinds.length} lists`)
  return new Map(
    linkKinds.flatMap((kind, at) =>
      namesSchema.parse(parseSectionJson('network.kinds', lists[at] ?? '')).map(({ ifname }) => [ifname, kind]),
    ),
  )
}

/** One number of each line of `ip -d -o link show`, by the link's name. */
const detailOf = (text: string, detail: RegExp): Map<string | undefined, number> =>
  new Map(
    text.split('\n').flatMap((line) => {
      const [, number] = detail.exec(line) ?? []
      return number === undefined ? [] : [[/^\d+: ([^:@]{1,15})/.exec(line)?.[1], Number(number)]]
    }),
  )

/** The lines of the output of `ip`, without spaces at their ends. */
const trimmed = (text: string) =>
  text
    .split('\n')
    .map((line) => line.trim().replace(/\t/g, ' '))
    .filter((line) => line !== '')

/** The queue disciplines that Linux, systemd and CNI programs give an interface. They shape nothing that it sends. */
export const isPlainQueue = (kind: string): boolean =>
  ['noop', 'noqueue', 'mq', 'fq', 'fq_codel', 'pfifo_fast', 'clsact', 'ingress'].includes(kind)

/** The output of `tc qdisc show`, by the link's name. `ip` names only a link's root queue, and none of its options. */
const shapersIn = (text: string): Map<string | undefined, string> =>
  new Map(
    trimmed(text)
      .toReversed()
      .flatMap((line) => {
        const [, kind, name] = /^qdisc (\w{1,16}) \S+ dev (\S+) /.exec(line) ?? []
        return kind === undefined || (isPlainQueue(kind) && !line.includes(' maxrate ')) ? [] : [[name, kind]]
      }),
  )

/** Local ports in the output of `ss -lunH`: the end of the fourth column. */
const udpPorts = (text: string) => {
  const ports = trimmed(text).map((line) => Number(/:(\d+)$/.exec(line.split(/\s+/)[3] ?? '')?.[1]))
  return [...new Set(ports.filter((port) => Number.isInteger(port)))].sort((a, b) => a - b)
}

export const mostListeners = 256

/** The same column of `ss -ltnH`: `0.0.0.0:22`, `[::]:22`, `*:22`, `192.0.2.1%eth0:53`. The lowest ports first. */
function listenersIn(text: string, isLeftOut = (_port: number) => false): { address: string; port: number }[] {
  const found = trimmed(text).flatMap((line) => {
    const [, address, port] =
      /^\[?([\da-f.:*]{1,45})\]?(?:%\S{1,15})?:(\d{1,5})$/.exec(line.split(/\s+/)[3] ?? '') ?? []
    if (address === undefined || /^(127\.|::1$)/.test(address) || Number(port) > 65_535) return []
    return { address: ['0.0.0.0', '::'].includes(address) ? '*' : address, port: Number(port) }
  })
  // Left out first, so that only a full list can lack a listener.
  return found
    .filter(({ port }) => !isLeftOut(port))
    .sort((a, b) => a.port - b.port)
    .slice(0, mostListeners)
}

/** `ss` lists the sockets of UDP's clients too: those of DHCP, and those at a port that Linux has picked. */
const isOfClient = (port: number): boolean => port === 68 || port === 546 || port >= 32_768

export const networkFamily: Family<NetworkFacts> = {
  script: `link_kinds='${linkKinds.join(' ')}'\n${shellFile(import.meta.url, './read-network.sh')}`,
  parse(sections) {
    const both = (name: string) => [...trimmed(sections.text(name)), ...trimmed(sections.optional(`${name}6`) ?? '')]
    const links = addressesSchema.parse(parseSectionJson('network.links', sections.text('network.links')))
    const kinds = kindsOf(sections)
    const tcpListeners = listenersIn(sections.optional('network.tcp') ?? '')
    const udpListeners = listenersIn(sections.optional('network.udp') ?? '', isOfClient)
    const tags = detailOf(sections.text('network.vlans'), / vlan protocol \S{1,20} id (\d{1,4}) /)
    const ports = detailOf(sections.optional('network.vxlans') ?? '', / dstport (\d{1,5}) /)
    const shapers = shapersIn(sections.optional('network.queues') ?? '')
    return {
      links: links.map(({ ifname: name, flags, mtu, master, link: parent, qdisc = 'noop', addr_info }) => {
        const id = tags.get(name)
        const shaper = isPlainQueue(qdisc) ? shapers.get(name) : qdisc
        return {
          name,
          kind: kinds.get(name) ?? '',
          up: flags.includes('UP'),
          mtu,
          master: master ?? null,
          vxlanPort: ports.get(name) ?? null,
          addresses: addr_info.flatMap(({ local, prefixlen }) => (local ? [`${local}/${prefixlen ?? ''}`] : [])),
          ...(id !== undefined && parent ? { vlan: { id, parent } } : {}),
          ...(shaper !== undefined && { shaper }),
        }
      }),
      routes: both('network.routes'),
      rules: both('network.rules'),
      udpPorts: udpPorts(sections.optional('network.udp') ?? ''),
      ...(tcpListeners.length > 0 && { tcpListeners }),
      ...(udpListeners.length > 0 && { udpListeners }),
    }
  },
}
