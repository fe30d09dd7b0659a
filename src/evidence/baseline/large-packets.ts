import type { Nodes } from '../../access/ssh/node.ts'
import { onEach } from '../../access/ssh/on-each.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { ChosenPair } from '../../traffic/probes/candidates.ts'
import { sendLarge } from '../../traffic/probes/directions.ts'
import { locate } from '../../traffic/probes/pairs.ts'

/** Servers see these bytes. So it is one pair for each direction between nodes, and beyond that only web servers, which expect strangers. */
function chooseForLarge(pairs: readonly ChosenPair[]): ChosenPair[] {
  const covered = new Set<string>()
  return pairs
    .filter(({ allowed, sort }) => allowed === true && ['cross-node', 'same-node'].includes(sort))
    .toSorted((a, b) => Number(b.kind === 'http') - Number(a.kind === 'http'))
    .filter(({ from, to, fromNode, toNode, kind }) => {
      const traits = [
        ...(fromNode === toNode ? [] : [`${fromNode}>${toNode}`]),
        ...(kind === 'http' ? [`${from}>`, `>${to}`] : []),
      ].filter((trait) => !covered.has(trait))
      for (const trait of traits) covered.add(trait)
      return traits.length > 0
    })
}

/** The ids of the pairs that lose large packets. Behind a wrong MTU, handshakes and short answers still pass. */
export async function loseLargePackets(nodes: Nodes, pairs: readonly ChosenPair[], facts: Facts) {
  const located = locate(chooseForLarge(pairs), facts)
  const { done, problems } = await onEach([...located.keys()], (node) => {
    const targets = (located.get(node) ?? []).filter(({ kind }) => kind !== 'wary')
    return sendLarge(nodes, facts, new Map([[node, targets]]))
  })
  const lost = done.flatMap((results) => [...results.keys()].filter((id) => results.get(id) === 'stuck'))
  return { lost: new Set(lost), notMeasured: problems.map((problem) => `large packets: ${problem}`) }
}
