/**
 * Measures how long `migrate` takes to remove 20,000 rules of kube-router from a node, beside one iptables-restore
 * (docs/measurements.md). Runs in its own network namespace, with both backends of iptables. Run it as root: npm run bench:rules
 */

import { netfilterPurged } from '../src/cluster/cleanup/purge.ts'
import { collect } from '../src/cluster/collect/collect.ts'
import type { Facts } from '../src/cluster/facts/facts.ts'
import { removalScript } from '../src/cluster/netfilter/removal.ts'
import type { World } from '../src/cluster/steps/world.ts'
import type { TaskContext } from '../src/engine/model.ts'
import { systemClock } from '../src/run/connections.ts'
import { someFacts } from '../test/support/some-facts.ts'
import { filterTable, setsOfTable } from './support/kube-router-rules.ts'
import { nodeIn, openNamespace, within } from './support/namespace.ts'
import { sideBySide } from './support/side-by-side.ts'

const rules = filterTable(20_000, { policies: 1_000, pods: 100 })
const task: TaskContext = {
  runId: 'r',
  signal: new AbortController().signal,
  remainingMs: () => 60_000,
  say: () => {},
  note: async () => {},
}

for (const backend of ['nft', 'legacy'] as const) {
  const { argv, close } = await openNamespace()
  try {
    const node = nodeIn(argv)
    const facts = someFacts()
    const look = async (): Promise<Facts> => {
      const options = { address: '127.0.0.1', nodeNames: [], clock: systemClock }
      const { netfilter } = await collect(node, ['netfilter'], options)
      const { s1 } = facts.nodes
      return { ...facts, nodes: s1 === undefined ? {} : { s1: { ...s1, netfilter } } }
    }
    const nodes = { names: ['s1'], get: () => node, close: async () => {} }
    const world: Partial<World> = { nodes, clock: systemClock, look }
    const load = async () => {
      within(argv, ['ipset', 'restore', '-exist'], setsOfTable)
      within(argv, [`iptables-${backend}-restore`], rules)
    }
    await load()
    const change = netfilterPurged.diff(await look(), 's1', { owner: 'kube-router' })
    const removal = change?.rulesets[`ip-${backend}`]
    if (!change || !removal) throw new Error('the rules were not found')
    const input = removalScript(removal)
    const restore = async () => within(argv, [`iptables-${backend}-restore`, '--noflush'], input)
    await sideBySide(
      `20,000 rules, iptables-${backend}`,
      { name: 'migrate', prepare: load, run: () => netfilterPurged.apply(world as World, 's1', change, task) },
      [{ name: 'iptables-restore', prepare: load, run: restore, most: 1.2 }],
    )
  } finally {
    close()
  }
}
