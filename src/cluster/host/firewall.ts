import { z } from 'zod'
import { shellFile } from '../../base/shell-file.ts'
import type { Family } from '../../model/facts/family.ts'

/** One line of `ufw status`. */
const ufwRuleSchema = z.object({ to: z.string(), action: z.string(), from: z.string() })

const zoneSchema = z.object({
  name: z.string(),
  target: z.string(),
  interfaces: z.array(z.string()),
  sources: z.array(z.string()),
  services: z.array(z.string()),
  ports: z.array(z.string()),
  richRules: z.array(z.string()),
})
type FirewalldZone = z.infer<typeof zoneSchema>

/** The rules of ufw and firewalld. null: it is not installed or not active. */
export const firewallSchema = z.object({
  ufw: z
    .object({
      /** What happens to incoming packets without a matching rule: allow, deny or reject. */
      incoming: z.string(),
      rules: z.array(ufwRuleSchema),
    })
    .nullable(),
  firewalld: z.array(zoneSchema).nullable(),
  /** Those that are active, but did not answer. */
  silent: z.array(z.string()),
})
export type FirewallFacts = z.infer<typeof firewallSchema>

declare module '../../model/facts/facts.ts' {
  interface NodeFacts {
    firewall?: FirewallFacts
  }
}

const ufwAction = /(?<=\s\s)(?:ALLOW|DENY|REJECT|LIMIT)(?: (?:IN|OUT|FWD))?(?=\s\s)/

/** The output of `ufw status verbose`. Two or more spaces separate the columns. IPv6 rules end with `(v6)`. */
function ufw(text: string): FirewallFacts['ufw'] {
  if (!/^Status: active/m.test(text)) return null
  const incoming = /^Default: (\w+) \(incoming\)/m.exec(text)?.[1] ?? 'deny'
  const rules = text.split('\n').flatMap((line) => {
    const found = ufwAction.exec(line)
    if (found === null) return []
    const [action] = found
    const [from = ''] = line.slice(found.index + action.length).split(/\s#/, 1)
    return [{ to: line.slice(0, found.index).trim(), action, from: from.trim() }]
  })
  return { incoming, rules: rules.filter(({ action }) => !/ (OUT|FWD)$/.test(action)) }
}

/** The output of `firewall-cmd --list-all-zones`: a zone's name, then its settings, indented. Only zones that are in use. */
function zones(text: string): FirewalldZone[] {
  const blocks = text.split(/\n(?=\S)/)
  return blocks.flatMap((block) => {
    const [, name, state] = /^(\S+)(?: \((.*)\))?/.exec(block) ?? []
    if (name === undefined || !/active|default/.test(state ?? '')) return []
    const words = (key: string) =>
      (new RegExp(`^[ \\t]+${key}: *(.*)$`, 'm').exec(block)?.[1] ?? '').split(/\s+/).filter((word) => word !== '')
    return {
      name,
      target: words('target')[0] ?? 'default',
      interfaces: words('interfaces'),
      sources: words('sources'),
      services: words('services'),
      ports: words('ports'),
      richRules: block.split('\n').flatMap((line) => (/^\s+rule /.test(line) ? [line.trim()] : [])),
    }
  })
}

export const firewallFamily: Family<FirewallFacts> = {
  script: shellFile(import.meta.url, './read-firewall.sh'),
  parse(sections) {
    const [ufwText, zonesText] = [sections.optional('firewall.ufw'), sections.optional('firewall.firewalld')]
    return {
      ufw: ufwText === null ? null : ufw(ufwText),
      firewalld: zonesText === null ? null : zones(zonesText),
      silent: ['ufw', 'firewalld'].filter(
        (name) => sections.get(`firewall.${name}`) !== null && sections.optional(`firewall.${name}`) === null,
      ),
    }
  },
}
