/** Groups the broken paths by what they share, so that one cause gives one finding. Pure. */
import type { KubePod } from '../../access/kube/facts.ts'
import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import { flowNameOf } from '../../cluster/pods/workload.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { destinationOf, nodeAt, podOf } from '../probes/pairs.ts'
import { hopsOf, nodeOf } from '../probes/path-ends.ts'
import { isBroken, type Judged } from './judge.ts'
import type { Cause, Explain } from './known-causes.ts'

/** The narrowest first. Of two that explain as many paths, the narrower one is named. */
const widths = [
  'tunnel',
  'flow',
  'known',
  'machine',
  'server',
  'client',
  'kind',
  'direction',
  'node',
  'between-nodes',
  'all',
] as const

export interface Suspect {
  what: (typeof widths)[number]
  /** The flow, the cause, the address, the Service or workload, or the kind. Or the nodes. */
  names: string[]
  cause?: Cause
}

export interface Group extends Suspect {
  paths: Judged[]
}

/** `sure`: the path can't work without it. Behind a Service, another pod may have answered. */
type Traits = Record<'sure' | 'maybe', Suspect[]>

const rank = ({ what }: Pick<Suspect, 'what'>): number => widths.indexOf(what)
const isWide = (one: Suspect): boolean => rank(one) >= rank({ what: 'direction' })
const keyOf = ({ what, names }: Suspect): string => `${what} ${names.join(' ')}`
const unique = <One>(all: readonly (One | null | undefined)[]): One[] => [...new Set(all.filter((one) => one != null))]

/** A Service with pods on more nodes says nothing about any of them. */
const mostNodes = 8

interface Ends {
  client: string | undefined
  server: Suspect | undefined
  /** The nodes on which it may begin and end, and those between. */
  from: string[]
  to: string[]
  via: string[]
  /** The nodes whose pods are at its ends. */
  ofPods: string[]
}

function endsFinder(now: Facts): (path: Judged) => Ends {
  const byWorkload = Map.groupBy(now.kube.pods, flowNameOf)
  const nodesOf = (pods: readonly KubePod[] = []) => unique(pods.map(({ node }) => node))
  return (path) => {
    if (path.sort === 'flow') {
      const [from, to] = [nodesOf(byWorkload.get(path.from)), nodesOf(byWorkload.get(path.to))]
      return { client: path.from, server: undefined, from, to, via: [], ofPods: [] }
    }
    const client = podOf(now, path.from)
    const from = unique([client?.node ?? ('fromNode' in path ? path.fromNode : /^node:(.*)/.exec(path.from)?.[1])])
    const hops = hopsOf(path, now)
    const ends = hops.map(({ backends }) => backends.map(({ end }) => end))
    const [to = [], ...earlier] = ends.map((some) => unique(some.map(nodeOf))).toReversed()
    const { scheme, name } = destinationOf(path)
    const exposed = scheme === 'load-balancer' ? nodeAt(now, name) : scheme.endsWith('-port') ? name : null
    const [last] = ends.at(-1) ?? []
    const service = hops.at(-1)?.service
    const behind = last?.kind === 'pod' ? flowNameOf(last.pod) : service && namespacedName(service)
    const server: Suspect | undefined =
      path.sort === 'egress'
        ? { what: 'machine', names: [path.address] }
        : behind
          ? { what: 'server', names: [behind] }
          : undefined
    const isToPod = last?.kind === 'pod' && !last.pod.hostNetwork && to.length === 1
    const ofPods = [...(client || path.sort === 'new-pod' ? from : []), ...(isToPod ? to : [])]
    return {
      client: client && flowNameOf(client),
      server,
      from,
      to,
      via: unique([exposed, ...earlier.flat()]),
      ofPods,
    }
  }
}

/** What must work for all paths of a kind, wherever they are. */
function kindOf(path: Judged): string | null {
  if (path.sort === 'datagram') return path.arrivedBytes?.length ? 'large' : 'datagram'
  if (path.sort === 'north-south') return path.isWithdrawn ? 'withdrawn' : path.kind
  return ['large', 'egress', 'new-pod', 'host-port', 'pair'].includes(path.sort) ? path.sort : null
}

const directionsOf = (nodes: readonly string[]): Suspect[] =>
  nodes.flatMap((one) => nodes.flatMap((other) => (one < other ? { what: 'direction', names: [one, other] } : [])))

function traitsOf(path: Judged, { client, server, from, to, via, ofPods }: Ends): Traits {
  const named = (what: Suspect['what'], names: readonly (string | null | undefined)[]): Suspect[] =>
    unique(names).map((name) => ({ what, names: [name] }))
  const nodes = unique([from, via, to].flatMap((some) => (some.length > mostNodes ? [] : some)))
  // Nodes reach each other without the pods' network.
  const isCarried = path.sort === 'large' || (ofPods.length === 2 && via.length === 0)
  const across = (some: readonly string[]) => [
    ...directionsOf(some),
    ...named('between-nodes', some.length > 1 ? [''] : []),
  ]
  const wide = [...across(nodes), ...named('node', nodes), ...named('all', [''])]
  // Cilium has said why, so no other path explains it.
  if (path.sort === 'flow') return { sure: [], maybe: path.seen.reason?.startsWith('Policy denied') ? [] : wide }
  const narrow = [...(server ? [server] : []), ...named('client', [client]), ...named('kind', [kindOf(path)])]
  return {
    sure: [
      ...narrow,
      ...(isCarried ? across(nodes) : []),
      ...named('node', ofPods),
      ...named('all', ofPods.length > 0 ? [''] : []),
    ],
    maybe: [...narrow, ...wide],
  }
}

/** More causes are not told apart. */
const mostGroups = 10

/**
 * Names again and again what most of the remaining paths share. The paths that work are the control: a node whose other paths
 * mostly work is not the cause.
 */
export function groupsOf(judged: readonly Judged[], now: Facts, explain: Explain): { groups: Group[]; rest: Judged[] } {
  const meant = judged.filter(
    ({ should, verdict }) => should === 'answer' && (verdict === 'broken' || verdict === 'as-expected'),
  )
  let left = meant.filter(isBroken)
  if (left.length === 0) return { groups: [], rest: [] }
  const endsOf = endsFinder(now)
  const ends = new Map(meant.map((path) => [path, endsOf(path)]))
  const traits = new Map([...ends].map(([path, own]) => [path, traitsOf(path, own)]))
  const balance = new Map<string, number>()
  for (const [path, { sure }] of traits)
    for (const key of sure.map(keyOf)) balance.set(key, (balance.get(key) ?? 0) + (isBroken(path) ? 1 : -1))
  // Large packets have their control in the small ones of the same path.
  const isLikely = (one: Suspect) =>
    ['machine', 'server'].includes(one.what) || keyOf(one) === 'kind large' || (balance.get(keyOf(one)) ?? -1) >= 0

  const flows = left.filter(({ sort }) => sort === 'flow')
  function suspectsOf(path: Judged): Suspect[] {
    const { client, server } = ends.get(path) ?? {}
    const flow = flows.find(
      ({ name, from, to }) =>
        name === path.name || (path.sort !== 'flow' && from === client && to === server?.names[0]),
    )
    const cause = explain(path)
    const likely = (traits.get(path)?.maybe ?? []).filter(isLikely)
    const own: Suspect | null = flow
      ? { what: 'flow', names: [flow.name] }
      : cause && { what: 'known', names: [cause.says], cause }
    // Only a fault of the network itself comes before what the facts show.
    if (own) return [own, ...likely.filter(isWide)]
    return likely.every(isWide) ? [{ what: 'kind', names: [kindOf(path) ?? path.sort] }, ...likely] : likely
  }

  const groups: Group[] = []
  const closed = left.flatMap((path) => (path.sort === 'tunnel' ? [[path.fromNode, path.toNode].toSorted()] : []))
  if (closed.length > 0) {
    const cut = new Set(closed.map((names) => keyOf({ what: 'direction', names })))
    const paths = left.filter((path) => traits.get(path)?.maybe.some((one) => cut.has(keyOf(one))))
    groups.push({ what: 'tunnel', names: unique(closed.flat()), paths })
    left = left.filter((path) => !paths.includes(path))
  }
  const serverOf = (path: Judged) => ends.get(path)?.server?.names[0] ?? path.to
  const suspects = new Map(left.map((path) => [path, suspectsOf(path)]))
  while (left.length > 0 && groups.length < mostGroups) {
    const all = left.flatMap((path) => (suspects.get(path) ?? []).map((suspect) => ({ suspect, path })))
    const [best] = [...Map.groupBy(all, ({ suspect }) => keyOf(suspect)).values()]
      .flatMap((some) => some.slice(0, 1).map(({ suspect }) => ({ ...suspect, paths: some.map(({ path }) => path) })))
      // One server is no evidence against a node.
      .filter((one) => !isWide(one) || unique(one.paths.map(serverOf)).length > 1)
      .toSorted((a, b) => b.paths.length - a.paths.length || rank(a) - rank(b))
    if (best === undefined) break
    groups.push(best)
    const explained = new Set(best.paths)
    left = left.filter((path) => !explained.has(path))
  }
  return { groups, rest: left }
}
