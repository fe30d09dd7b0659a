import { z } from 'zod'
import { shellFile } from '../../base/shell-file.ts'
import type { Family } from '../../model/facts/family.ts'
import { linesIn, unitStatesIn } from './lines.ts'

const linkManagers = ['connman', 'dhcpcd'] as const

/** What else may restart or change the node's network during a run. */
export const upkeepSchema = z.object({
  /** The active state of units that upgrade automatically, balance load, manage addresses or write configurations. */
  units: z.record(z.string(), z.string()),
  /** Whether apt's timer installs upgrades; null: the node has no apt. */
  aptInstalls: z.boolean().nullable(),
  /** systemd-networkd's ManageForeign* settings. An absent one is "yes": networkd.conf(5). */
  networkd: z.record(z.string(), z.string()),
  /** Only in facts of an older version. Nothing uses it. */
  flannelTuning: z.array(z.string()).exactOptional(),
  /** Files that set the offloads of flannel's interfaces, and not of Cilium's. Absent: none, or facts of an older version. */
  flannelOffloads: z.array(z.string()).exactOptional(),
  /** Files that call k3s-killall.sh, or a script of K3s that does. Absent in facts of an older version. */
  killing: z.array(z.string()).exactOptional(),
  /** The interfaces that these programs are told to ignore, or to use alone. Absent: none that runs has a list, or facts of an older version. */
  linkLists: z
    .array(z.object({ program: z.enum(linkManagers), denied: z.array(z.string()), allowed: z.array(z.string()) }))
    .exactOptional(),
  /** How the node resolves names. `inHostsFile` is null if there are too many. Absent in facts of an older version. */
  names: z.object({ servers: z.array(z.string()), inHostsFile: z.array(z.string()).nullable() }).exactOptional(),
})
type UpkeepFacts = z.infer<typeof upkeepSchema>

declare module '../../model/facts/facts.ts' {
  interface NodeFacts {
    upkeep?: UpkeepFacts
  }
}

function settings(text: string): UpkeepFacts['networkd'] {
  const found = [...text.matchAll(/^[ \t]*(ManageForeign\w+)[ \t]*=[ \t]*(\S+)/gm)]
  return Object.fromEntries(found.map(([, key = '', value = '']) => [key, value]))
}

/** The script prints one more. */
const mostNames = 200

function namesOf(servers: string, hosts: string): NonNullable<UpkeepFacts['names']> {
  const names = linesIn(hosts.toLowerCase())
  return { servers: linesIn(servers), inHostsFile: names.length > mostNames ? null : [...new Set(names)] }
}

/** The names and patterns after a key, with commas or blanks between them. */
const listed = (text: string, key: RegExp): string[] =>
  linesIn(text)
    .map((line) =>
      line
        .replace(/#.*/, '')
        .split(/[\s,=]+/)
        .filter(Boolean),
    )
    .flatMap(([first = '', ...words]) => (key.test(first) ? words : []))
    .filter((word) => /^[\w.*?![\]-]{1,32}$/.test(word))
    .slice(0, mostNames)

export const upkeepFamily: Family<UpkeepFacts> = {
  script: shellFile(import.meta.url, './read-upkeep.sh'),
  parse(sections) {
    const said = (name: string) => sections.get(name)?.stdout.toString('utf8') ?? ''
    const flannelOffloads = linesIn(said('upkeep.offloads'))
    const linkLists = linkManagers.flatMap((program) => {
      const text = said(`upkeep.${program}`)
      const denied = listed(text, /^(NetworkInterfaceBlacklist|denyinterfaces)$/)
      return text === '' ? [] : { program, denied, allowed: listed(text, /^allowinterfaces$/) }
    })
    return {
      units: unitStatesIn(said('upkeep.units')),
      aptInstalls: sections.get('upkeep.apt') ? /"[1-9]\d*"/.test(said('upkeep.apt')) : null,
      networkd: settings(said('upkeep.networkd')),
      ...(flannelOffloads.length > 0 && { flannelOffloads }),
      ...(linkLists.length > 0 && { linkLists }),
      killing: linesIn(said('upkeep.killing')),
      ...(sections.get('upkeep.hosts')?.code === 0 && {
        names: namesOf(said('upkeep.resolvers'), said('upkeep.hosts')),
      }),
    }
  },
}
