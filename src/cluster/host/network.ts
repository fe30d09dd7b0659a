import { z } from 'zod'
import { listOf } from '../../base/nesting.ts'
import { shellFile } from '../../base/shell-file.ts'
import type { Family } from '../facts/family.ts'
import { parseSectionJson } from '../facts/sections.ts'

const linkSchema = z.object({
  name: z.string(),
  /** vxlan, bridge, veth and so on; empty for a plain device. */
  kind: z.string(),
  up: z.boolean(),
  mtu: z.number(),
  master: z.string().nullable(),
  vxlanPort: z.number().nullable(),
  addresses: z.array(z.string()),
  /** Its tag, and the interface that it is on. Absent: no VLAN, or facts of an older version. */
  vlan: z.object({ id: z.number(), parent: z.string() }).exactOptional(),
})

/** Links, routes and rules of the node's own network namespace. */
export const networkSchema = z.object({
  links: z.array(linkSchema),
  /** The lines of `ip route show table all`, first for IPv4, then for IPv6. */
  routes: z.array(z.string()),
  rules: z.array(z.string()),
  /** UDP ports on which a program listens. */
  udpPorts: z.array(z.number()),
})
type NetworkFacts = z.infer<typeof networkSchema>

declare module '../facts/facts.ts' {
  interface NodeFacts {
    network: NetworkFacts
  }
}

/** As the kernel allows them. They become values of Cilium's chart. */
const linkName = z.string().regex(/^[^\s/:\u0085]{1,15}$/, 'expected the name of a network interface')

/** The output of `ip -j [-d] addr show`, as far as it is used. */
export const addressesSchema = listOf(
  z.object({
    ifname: linkName,
    flags: listOf(z.string()),
    mtu: z.number(),
    master: z.string().optional(),
    link: z.string().nullish(),
    linkinfo: z
      .object({
        info_kind: z.string().optional(),
        info_data: z.object({ port: z.number().optional(), id: z.unknown().optional() }).loose().optional(),
      })
      .loose()
      .optional(),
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

function vlanOf({ link, linkinfo }: z.infer<typeof addressesSchema>[number]) {
  const id = linkinfo?.info_data?.id
  return linkinfo?.info_kind === 'vlan' && typeof id === 'number' && link ? { vlan: { id, parent: link } } : {}
}

/** The lines of the output of `ip`, without spaces at their ends. */
const trimmed = (text: string) =>
  text
    .split('\n')
    .map((line) => line.trim().replace(/\t/g, ' '))
    .filter((line) => line !== '')

/** Local ports in the output of `ss -lunH`: the end of the fourth column. */
const udpPorts = (text: string) => {
  const ports = trimmed(text).map((line) => Number(/:(\d+)$/.exec(line.split(/\s+/)[3] ?? '')?.[1]))
  return [...new Set(ports.filter((port) => Number.isInteger(port)))].sort((a, b) => a - b)
}

export const networkFamily: Family<NetworkFacts> = {
  script: shellFile(import.meta.url, './read-network.sh'),
  parse(sections) {
    const both = (name: string) => [...trimmed(sections.text(name)), ...trimmed(sections.optional(`${name}6`) ?? '')]
    const links = addressesSchema.parse(parseSectionJson('network.links', sections.text('network.links')))
    return {
      links: links.map((link) => ({
        name: link.ifname,
        kind: link.linkinfo?.info_kind ?? '',
        up: link.flags.includes('UP'),
        mtu: link.mtu,
        master: link.master ?? null,
        vxlanPort: link.linkinfo?.info_kind === 'vxlan' ? (link.linkinfo.info_data?.port ?? null) : null,
        addresses: link.addr_info.flatMap((one) =>
          one.local === undefined ? [] : [`${one.local}/${one.prefixlen ?? ''}`],
        ),
        ...vlanOf(link),
      })),
      routes: both('network.routes'),
      rules: both('network.rules'),
      udpPorts: udpPorts(sections.optional('network.udp') ?? ''),
    }
  },
}
