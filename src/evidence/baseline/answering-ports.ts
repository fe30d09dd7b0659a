import { isIP } from 'node:net'
import type { Nodes } from '../../access/ssh/node.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { AttemptClass } from '../../traffic/probes/attempts.ts'
import { type Answering, portsToAsk } from '../../traffic/probes/candidates.ts'
import { destinationText, pairId } from '../../traffic/probes/pairs.ts'
import { type Measured, measure } from '../../traffic/probes/reachability.ts'

/** A proxy that cannot reach one of its backends may take five seconds to answer. */
const slowAnswerMs = 7_000

/** Finds out which ports of pods answer. A refusal counts only if it comes twice. Slow web servers get a second try. */
export async function findAnswering(nodes: Nodes, facts: Facts): Promise<Answering> {
  const wanted = portsToAsk(facts)
  const http = new Set(wanted.filter(({ kind }) => kind === 'http').map(destinationText))
  const first = await measure(nodes, wanted, facts)
  const outcomes = new Map(first.map((one) => [pairId(one), one.outcome]))
  const endedAs = (how: AttemptClass) => wanted.filter(({ id }) => outcomes.get(id) === how)
  const again = endedAs('refused').map((one) => ({ ...one, kind: 'tcp' as const }))
  const slow = endedAs('timeout').filter(({ kind }) => kind === 'http')
  const [refused, waited] = await Promise.all([measure(nodes, again, facts), measure(nodes, slow, facts, slowAnswerMs)])
  const silent = new Set(refused.filter(({ outcome }) => outcome === 'refused').map(destinationText))
  const answered = new Set([...first, ...waited].filter(({ outcome }) => outcome === 'ok').map(destinationText))
  return new Map(
    first.map((one) => {
      const name = destinationText(one)
      return [name, silent.has(name) ? null : { http: http.has(name) && answered.has(name) }]
    }),
  )
}

/** The declared ports where nothing answers, as text. */
export function silentPorts(answering: Answering): string[] {
  const names = [...answering].flatMap(([name, answer]) => (answer === null ? [name] : []))
  return names.length === 0 ? [] : [`nothing answers on ${names.join(', ')}, although the pods declare these ports`]
}

/** The source address of each pair, if the server's answer has exactly one address. Echo servers answer like that. */
export function sourcesSeen(measured: readonly Measured[]): Map<string, string> {
  return new Map(
    measured.flatMap(({ said, ...one }) => {
      const addresses = (said ?? '').split(/[^0-9A-Fa-f.:]+/).filter((word) => isIP(word) !== 0)
      const [only, second] = new Set(addresses)
      return only !== undefined && second === undefined ? [[pairId(one), only] as const] : []
    }),
  )
}
