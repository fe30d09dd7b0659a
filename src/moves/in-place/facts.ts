import { z } from 'zod'
import { shellFile } from '../../base/shell-file.ts'
import { type Facts, withNode } from '../../model/facts/facts.ts'
import type { Family } from '../../model/facts/family.ts'
import { firstFew } from '../../model/steps/finding.ts'
import { networks, requests, tunnelResult } from './requests.ts'

export type Network = (typeof networks)[number]

/** A node's part in moving running pods (docs/design.md#the-move-in-place). null: no run is doing that. */
export const handoverSchema = z
  .object({
    keeperRuns: z.boolean(),
    /** The keeper's last error since the boot. */
    error: z
      .object({ text: z.string().max(300), lastedMs: z.int(), agoMs: z.int(), isOver: z.boolean() })
      .exactOptional(),
    /** What carries the pods. null: the node has just booted, or is switching. */
    network: z.enum(networks).nullable(),
    /** What the cluster has decided, as far as the node knows. */
    decision: z.enum(networks).nullable(),
    committed: z.boolean(),
    /** A rollback has taken the commit back, and Cilium may have kept its last values. */
    uncommitted: z.literal(true).exactOptional(),
    /** Whether pods that start get a Cilium endpoint. */
    adoptsPods: z.boolean(),
    /** Absent: an earlier release has switched the node, and its trial is kinder than the end. */
    isStrict: z.literal(true).exactOptional(),
    /** The addresses of the pods whose new connections the node drops until kube-router enforces their policies. Absent: none. */
    closed: z.array(z.string().max(45)).exactOptional(),
    /** The pods that it has opened since the switch back, although it did not see kube-router do so. Absent: none. */
    opened: z.array(z.string().max(320)).exactOptional(),
    /** The ports of flannel's bridge. */
    bridged: z.array(z.string()),
    /** The interfaces of the pods that have left it, or never were on it. Absent: none. */
    unbridged: z.array(z.string()).exactOptional(),
    /** By another node's router address. Only before the switch. */
    tunnels: z.record(z.string(), tunnelResult),
    /** Of Cilium's tc filter on cilium_host. Only before the switch. */
    filterPriority: z.int().exactOptional(),
    /** What the request try-release tried, each with its results. Absent until it has run. */
    tried: z.record(z.string(), z.array(z.string().regex(/^[-a-z]{1,20}$/))).exactOptional(),
  })
  .nullable()
export type Handover = NonNullable<z.infer<typeof handoverSchema>>

declare module '../../model/facts/facts.ts' {
  interface NodeFacts {
    /** Absent in facts of an older version. */
    handover?: Handover | null
  }
}

/** node-program/internal/handover/last_error.go has the form. The first word is the uptime now. */
function errorOf([, now, first, last, state, ...words]: readonly string[]): Handover['error'] {
  const [lastedMs, agoMs] = [Number(last) - Number(first), Number(now) - Number(last)]
  return { text: words.join(' ').trim(), lastedMs, agoMs, isOver: state === 'over' }
}

export const handoverFamily: Family<Handover | null> = {
  script: shellFile(import.meta.url, './read-handover.sh'),
  parse(sections) {
    if (sections.get('handover.state') === null) return null
    const lines = sections.lines('handover.state')
    if (lines.length === 0) return null
    const all = (key: string) => lines.map((line) => line.split(' ')).filter(([first]) => first === key)
    const word = (key: string) => all(key)[0]?.[1]
    const network = (key: string) => networks.find((one) => one === word(key)) ?? null
    const tried = [...Map.groupBy(all('tried'), ([, what]) => what)].map(([what, said]) => [
      what,
      said.map((one) => one[2]),
    ])
    const [error] = all('error')
    const listed = (key: string) => all(key).length > 0 && { [key]: [...new Set(all(key).map(([, one]) => one))] }
    const { filterPriority, tunnels = [] } = requests.look.answer.parse(
      JSON.parse(word('look') || '{"filterPriority":0}'),
    )
    return handoverSchema.parse({
      keeperRuns: word('keeper') === 'active',
      ...(error && { error: errorOf(error) }),
      network: network('network'),
      decision: network('decision'),
      committed: all('committed').length > 0,
      ...(all('uncommitted').length > 0 && { uncommitted: true }),
      adoptsPods: all('plugin').length > 0,
      ...(all('strict').length > 0 && { isStrict: true }),
      bridged: all('bridged').map(([, link]) => link),
      ...listed('unbridged'),
      ...listed('closed'),
      ...listed('opened'),
      tunnels: Object.fromEntries(tunnels.map(({ peer, result }) => [peer, result])),
      ...(filterPriority > 0 && { filterPriority }),
      ...(tried.length > 0 ? { tried: Object.fromEntries(tried) } : {}),
    })
  },
}

export const handoverOf = (facts: Facts, node: string): Handover | null => facts.nodes[node]?.handover ?? null

/** How long after a switch back a node keeps a pod closed: `closesFor` in node-program/internal/handover/unprotected.go. */
export const closedForMs = 30_000

/** One sentence if the node has opened pods because their time was up, and otherwise none. */
export const openedText = (node: string, handover: Handover | null | undefined): string[] =>
  handover?.opened
    ? [
        `${node} did not find the policies of ${firstFew(handover.opened)} in kube-router's rules within ${closedForMs / 1000} s, and has opened these pods all the same. To see whether their policies hold: migrate verify`,
      ]
    : []

/** The node's ends of all its pods. */
export const podLinks = ({ bridged, unbridged = [] }: Handover): string[] => [...bridged, ...unbridged]

export const withHandover = (facts: Facts, name: string, handover: Handover | null): Facts =>
  withNode(facts, name, () => ({ handover }))

/** For `predict`. A node without a handover stays as it is. */
export function withChangedHandover(facts: Facts, name: string, changed: Partial<Handover>): Facts {
  const handover = handoverOf(facts, name)
  return handover ? withHandover(facts, name, { ...handover, ...changed }) : facts
}
