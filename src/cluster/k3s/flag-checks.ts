import semver from 'semver'
import { z } from 'zod'
import { unlessThrown } from '../../base/errors.ts'
import type { Finding } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { Rule } from '../../model/rules/rule.ts'
import { about, onEachNode, orFine } from '../../model/steps/finding.ts'
import { effectiveFlags, type Flags, isFromVariable, isTruth } from './effective-flags.ts'
import { asArguments, defaultConfig } from './flag-edits.ts'
import { k3sFlags } from './flags.ts'
import { compared, supported, unsupported, variableFor } from './known-flags.ts'
import { readsDropIns } from './release-table.ts'

/*
 * Servers compare their critical flags only when one joins, and never disable-kube-proxy. So a rolling change works. An
 * agent asks one server for them, once, when it starts: so all servers change first. Source: K3s
 * pkg/cluster/bootstrap.go, pkg/agent/config/config.go; k3s#3142, #5999. cluster-cidr can't change on a running cluster
 * (k3s#2603, #3967).
 */

export const serversOf = (facts: Facts) => Object.values(facts.nodes).filter(({ unit }) => unit.role === 'server')

/** Where a server's flag is set, as advice says it. */
export function onServers(facts: Facts): string {
  const [first, second] = serversOf(facts)
  return first !== undefined && second === undefined ? `on ${first.name}` : 'on all servers'
}

const sameOnAllServers = [
  'flannel-backend',
  'disable-network-policy',
  'disable-kube-proxy',
  'cluster-cidr',
  'service-cidr',
  'cluster-dns',
  'egress-selector-mode',
  'https-listen-port',
  'disable-helm-controller',
]

const same = about('k3s-flags-same', 'all servers have the same flags')

export function serverFlagsAgree(facts: Facts): Finding[] {
  const servers = serversOf(facts)
  if (servers.length === 1) return []
  const found = sameOnAllServers.flatMap((key) => {
    const values = new Set(servers.map((node) => node.k3s.flags[key]?.value ?? ''))
    const where = servers.map(({ name, k3s: { flags } }) => {
      const flag = flags[key]
      return `${name}: ${flag ? `${flag.value} (${flag.from})` : 'not set'}`
    })
    return values.size > 1
      ? [same.blocks(`${key} differs: ${where.join(', ')}`, 'set one value on all servers and restart K3s there')]
      : []
  })
  const values = sameOnAllServers.map((key) => `${key}: ${servers[0]?.k3s.flags[key]?.value ?? 'not set'}`)
  return orFine(found, same, values.join(', '))
}

/** Flags that the move changes or depends on. Only servers have them. */
export const serverOnly = [
  'flannel-backend',
  'disable-network-policy',
  'disable-kube-proxy',
  'cluster-cidr',
  'service-cidr',
]

const annotated = <T>(schema: z.ZodType<T>, text = ''): T | null =>
  unlessThrown(() => schema.parse(JSON.parse(text))) ?? null

export interface Started extends Flags {
  /** false: the facts are of an older version, which masked all variables. */
  knowsVariables: boolean
}

/** The flags that a node was started with, from the annotations that K3s writes at each start; null: there are none. */
export function startedWith(annotations: Readonly<Record<string, string>> = {}): Started | null {
  const words = annotated(z.array(z.string()), annotations['k3s.io/node-args'])
  if (words === null) return null
  const args = joined(words.slice(1)).map((text) => ({ text, from: '' }))
  const variables = annotated(z.record(z.string(), z.string()), annotations['k3s.io/node-env'])
  // K3s' install script gives an agent the servers' variables too.
  const env = [...Object.keys(supported), ...compared].flatMap((flag) => {
    const name = variableFor(flag, words[0] ?? '') ?? ''
    return variables?.[name] ? { name, value: variables[name], from: '' } : []
  })
  return { ...effectiveFlags({ role: 'server', args, files: [], env }), knowsVariables: variables !== null }
}

/**
 * K3s splits each word that begins with a dash at its first `=`: pkg/nodeconfig/nodeconfig.go. Two such are joined again:
 * `--flag=false`, because `--flag` alone would mean true, and the last word of `--kubelet-arg --max-pods=200`.
 */
function joined(args: readonly string[]): string[] {
  const isSplitAfter = (at: number): boolean => {
    const [former = '', word = '', next] = [args[at - 1], args[at], args[at + 1]]
    if (next === undefined || !/^--[^=]*$/.test(word)) return false
    return isTruth(next) || (/^-.*-arg$/.test(former) && !/^--?[A-Za-z]/.test(next))
  }
  return args.flatMap((word, at) => (isSplitAfter(at - 1) ? [] : isSplitAfter(at) ? `${word}=${args[at + 1]}` : word))
}

/**
 * With a change of these, a restart takes the CNI or the Services away, starts flannel or kube-router under another CNI,
 * or K3s does not start.
 */
const harmfulAtRestart = (key: string, value: string | undefined, runningBackend: string | undefined) =>
  (key === 'flannel-backend' && value === 'none') ||
  (key === 'disable-kube-proxy' ? value === 'true' : runningBackend === 'none' && value !== 'true') ||
  key.endsWith('-cidr')

export const atStart = ({ kube }: Facts, node: string): Started | null =>
  startedWith(kube.nodes.find(({ name }) => name === node)?.annotations)

/** Whether a server's files have this value, and its K3s is known to run with another. */
export const awaitsRestart = (facts: Facts, key: string, value: string): boolean =>
  serversOf(facts).some(({ name, k3s }) => {
    const started = atStart(facts, name)?.flags
    return started !== undefined && k3s.flags[key]?.value === value && started[key]?.value !== value
  })

export const applied = about('k3s-flags-applied', 'K3s runs with the flags in its files')

export function flagsInForce(facts: Facts): Finding[] {
  return serversOf(facts).flatMap(({ name, k3s: { flags } }) => {
    const here = applied.on(name)
    const started = atStart(facts, name)?.flags
    // If the run restarts K3s, `startKnown` blocks.
    if (started === undefined)
      return here.unsure(
        `the flags that K3s runs with are not known: the Node object ${name} has no annotation k3s.io/node-args`,
        `if somebody edited the files since K3s started, restart K3s on ${name}`,
      )
    const changed = serverOnly.filter((key) => flags[key] !== undefined && flags[key].value !== started[key]?.value)
    if (changed.length === 0) return here.fine('yes')
    const differences = changed.map(
      (key) =>
        `${key} is ${flags[key]?.value} ${flags[key]?.from === 'default' ? 'by default' : `in ${flags[key]?.from}`}, but K3s runs with ${started[key]?.value}`,
    )
    const former = changed.map((key) => `"${key}: ${started[key]?.value}"`).join(' and ')
    return here.blocks(
      differences.join('; '),
      changed.some((key) => harmfulAtRestart(key, flags[key]?.value, started['flannel-backend']?.value))
        ? `undo the edit: write ${former} again. Do not restart K3s on ${name} until then`
        : `restart K3s on ${name}, or undo the edit`,
    )
  })
}

export const flagsSettled: Rule = {
  checks: [same, applied],
  about: ['edits-flags', 'writes-values', 'removes-leftovers'],
  step: 'k3s-as-expected',
  reads: ['unit', 'k3s', 'kube'],
  onlyAtStart: true,
  find: (now, { isIncident }) => [...serverFlagsAgree(now), ...(isIncident ? [] : flagsInForce(now))],
  reason:
    "A plan takes the cluster's network from the servers' files. K3s compares most of these flags only when a server joins, and `disable-kube-proxy` never, so a difference can stay unnoticed for long.",
  remedy: 'Give all servers one value, and restart K3s there. Or undo the edit.',
  restsOn: { report: 'k3s#5999', source: 'K3s v1.37.4, pkg/cluster/bootstrap.go' },
  examples: [
    { fires: { 's1.k3s.flags.service-cidr': { value: '10.99.0.0/16', from: 'config.yaml' } }, remedy: 'undo' },
  ],
}

export const agentsStartAgain: Rule = {
  checks: [about('k3s-flags-of-agents', 'agents have no server-only flags')],
  about: ['restarts-k3s'],
  step: 'k3s-as-expected',
  reads: ['unit', 'k3s'],
  when: ({ undone }) => undone.length === 0,
  find: (now, _run, check) =>
    onEachNode(now, 'k3s', check, (k3s, here, { name, unit }) =>
      serverOnly.flatMap((key) => {
        const flag = k3s.flags[key]
        if (unit.role !== 'agent' || !flag || !k3s.files[flag.from]) return []
        const detail = `${key} is set in ${flag.from} on the agent ${name}: K3s will not start again with it (k3s#3142)`
        return here.blocks(detail, `remove ${key} from that file`)
      }),
    ),
  reason:
    "An agent takes the network's flags from the servers. With one of them in its own files, it does not start again.",
  remedy: 'Remove the flag from that file.',
  restsOn: { report: 'k3s#3142' },
  examples: [
    {
      fires: { 'a1.k3s.flags.flannel-backend': { value: 'none', from: '/etc/rancher/k3s/config.yaml' } },
      remedy: 'undo',
    },
  ],
}

export const allKnown = about('k3s-flags-known', "all of K3s' flags are known to work with this move")

/** @param accepted names that the inventory calls harmless */
export function flagsSupported(facts: Facts, accepted: readonly string[]): Finding[] {
  const found = onEachNode(facts, 'k3s', allKnown, (k3s, here) => {
    const open = (k3s.otherFlags ?? []).filter((flag) => !accepted.includes(flag.name))
    // Flags with one reason are one cause: a server with a separate role has three.
    return [...Map.groupBy(open, (flag) => unsupported[flag.name]?.why ?? flag.name).values()].map((flags) => {
      const known = unsupported[flags[0]?.name ?? '']
      const which = flags.map((flag) => `${flag.name} (${flag.from})`).join(' with ')
      if (known === undefined)
        return here.unknown(
          `${which} is a flag that migrate does not know, so its effect on the network is unknown`,
          `look the flag up in K3s' documentation. If it does not affect the network, add it to the inventory under k3s.harmlessFlags`,
        )
      const fix = known.stays ? 'stay with flannel' : 'remove the flag and restart K3s, or stay with flannel'
      return here.blocks(`${which} is not supported: ${known.why}`, known.instead ?? fix)
    })
  })
  return orFine(found, allKnown, 'yes')
}

export const writable = about('k3s-flags-writable', "K3s' flags can be changed")

export function flagsEditable(facts: Facts, wantedOn: (server: string) => Readonly<Record<string, string>>): Finding[] {
  const found = serversOf(facts).flatMap(({ name, k3s }) => {
    const here = writable.on(name)
    const wanted = wantedOn(name)
    const config = k3s.config ?? defaultConfig
    const inVariable = Object.keys(wanted).filter(
      (key) => k3s.flags[key]?.value !== wanted[key] && isFromVariable(k3s.flags[key]?.from ?? ''),
    )
    const asLines = (keys: readonly string[]) => keys.map((key) => `"${key}: ${k3s.flags[key]?.value}"`).join(' and ')
    if (inVariable.length > 0)
      return here.blocks(
        `${inVariable.join(' and ')} on ${name} is set by ${k3s.flags[inVariable[0] ?? '']?.from}`,
        `remove the setting from the variable, and write ${asLines(inVariable)} into ${config}`,
      )
    const files = k3sFlags.diff(facts, name, { flags: wanted })?.files ?? []
    return files.flatMap(({ path, kind, edits, notPlain }) => {
      const keys = edits.map(({ key }) => key)
      const isUnit = kind === 'unit'
      if (!isUnit && /^https?:/.test(config))
        return here.blocks(
          `K3s on ${name} reads its configuration from ${config}`,
          'save the configuration as a file on the node, name that file in --config or K3S_CONFIG_FILE, and restart K3s',
        )
      if (!isUnit && semver.coerce(k3s.version) !== null && !readsDropIns(k3s.version))
        return here.blocks(
          `K3s ${k3s.version} on ${name} reads no drop-ins, and the run writes its flags into one`,
          'upgrade K3s first, one minor version at a time, to one that Cilium is tested with',
        )
      const moveOut = `take ${keys.map((key) => `--${key}`).join(' and ')} out of the unit's arguments, write ${asLines(keys)} into ${config}, then: systemctl daemon-reload`
      if ((k3s.readOnly ?? []).some((one) => path === one || path.startsWith(`${one}/`)))
        return here.blocks(
          `${path} on ${name} cannot be written: its file system is read-only`,
          isUnit ? moveOut : `make ${config}.d writable, or start K3s with --config and a file in a writable folder`,
        )
      if (notPlain)
        return here.blocks(
          `${path} on ${name} has ${keys.join(' and ')}, but not as a plain line that can be edited`,
          isUnit ? moveOut : `write ${asLines(keys)} there`,
        )
      if (!isUnit) return []
      return here.warns(
        `${path} has ${keys.join(' and ')} among its arguments, so the run edits it. A playbook or K3s' install script that writes the unit again would undo that`,
        `after the run, give your playbook or install command ${asArguments(edits)}. Or now: ${moveOut}`,
      )
    })
  })
  return orFine(found, writable, 'yes')
}
