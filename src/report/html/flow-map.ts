/** What the map of flows shows, and where. Pure. */
import { Graph, layout } from '@dagrejs/dagre'
import type { JudgedFlow } from '../../traffic/judge/flows.ts'

/** The worst first. */
export const looks = ['dropped', 'not seen yet', 'works'] as const
export type Look = (typeof looks)[number]

export const lookOf = ({ state }: JudgedFlow): Look =>
  state === 'works' ? state : state === 'not-seen' ? 'not seen yet' : 'dropped'

/** More boxes can't be followed by eye. */
const mostBoxes = 28
/** Of these, some must be left for the namespaces around. */
const mostApart = 16
export const boxHeight = 26
const widthOf = (name: string) => Math.min(250, 16 + name.length * 7.3)

/** Nearly every pod has these. */
const isEverywhere = ({ client, server }: JudgedFlow) => client === 'own-node' || server === 'kube-system/coredns'

const groupOf = (end: string): string => {
  if (/^\d/.test(end) || end === 'broadcast') return 'outside'
  return end.includes('/') ? `${end.split('/')[0]}/*` : end
}

/** In a large cluster, only ends of dropped flows keep a box of their own, and the smallest namespaces share one. */
function boxFinder(flows: readonly JudgedFlow[]): (end: string) => string {
  const endsOf = (some: readonly JudgedFlow[]) => [...new Set(some.flatMap(({ client, server }) => [client, server]))]
  const ends = endsOf(flows)
  if (ends.length <= mostBoxes) return (end) => end
  const apart = new Set(endsOf(flows.filter((flow) => lookOf(flow) === 'dropped')).slice(0, mostApart))
  const groups = [
    ...Map.groupBy(
      ends.filter((end) => !apart.has(end)),
      groupOf,
    ),
  ].toSorted(([, a], [, b]) => b.length - a.length)
  const own = new Map(
    groups.slice(0, mostBoxes - apart.size - 1).map(([name, { length }]) => [name, `${name} (${length})`]),
  )
  return (end) => (apart.has(end) ? end : (own.get(groupOf(end)) ?? `${groups.length - own.size} more namespaces`))
}

export interface FlowMap {
  width: number
  height: number
  boxes: { name: string; x: number; y: number; width: number; isBroken: boolean }[]
  /** The worst last, so that it is drawn on top. */
  lines: { look: Look; points: { x: number; y: number }[] }[]
}

export function flowMap(all: readonly JudgedFlow[]): FlowMap {
  const flows = all.filter((flow) => lookOf(flow) === 'dropped' || !isEverywhere(flow))
  const boxOf = boxFinder(flows)
  const graph = new Graph().setGraph({ rankdir: 'LR', nodesep: 12, ranksep: 36, edgesep: 5, marginx: 8, marginy: 8 })
  const broken = new Set<string>()
  const rank = (flow: JudgedFlow) => looks.indexOf(lookOf(flow))
  for (const flow of flows.toSorted((a, b) => rank(a) - rank(b))) {
    const [from, to, look] = [boxOf(flow.client), boxOf(flow.server), lookOf(flow)]
    for (const name of [from, to]) {
      graph.setNode(name, { width: widthOf(name), height: boxHeight })
      if (look === 'dropped') broken.add(name)
    }
    if (from !== to && !graph.hasEdge(from, to)) graph.setEdge(from, to, { look, weight: look === 'dropped' ? 5 : 1 })
  }
  layout(graph)
  const { width = 0, height = 0 } = graph.graph()
  return {
    width,
    height,
    boxes: graph.nodes().map((name: string) => ({ ...graph.node(name), name, isBroken: broken.has(name) })),
    lines: graph
      .edges()
      .map((edge: object) => graph.edge(edge))
      .toReversed(),
  }
}
