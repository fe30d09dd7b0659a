/**
 * Run on the operator's side of a lab until its stdin ends: tries connections between chosen pods as a run does, while somebody
 * moves the cluster by hand. Prints a line when it has begun. Arguments: the inventory, a folder for the results.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { openForProbing } from '../../../src/cli/session.ts'
import { terminalOf } from '../../../src/cli/terminal.ts'
import type { Facts } from '../../../src/cluster/facts/facts.ts'
import { podName } from '../../../src/cluster/probes/pairs.ts'
import { outageProbe } from '../../../src/evidence/outages/outage-probe.ts'
import { loadInventory } from '../../../src/inventory/load.ts'
import { systemClock } from '../../../src/run/connections.ts'

const [inventoryFile = '', folder = ''] = process.argv.slice(2)
const run = 'by-hand'
let ended = false
process.stdin.on('end', () => {
  ended = true
})
process.stdin.resume()

/** A controller gives its new pods new names. Here they take the place of the old ones, also while those are still ending. */
function underOldNames(facts: Facts, before: Facts): Facts {
  const known = new Set(before.kube.pods.map(podName))
  const left = new Set(before.kube.pods)
  const oldNames = new Map<string, string>()
  for (const pod of facts.kube.pods.filter((one) => one.ready && !known.has(podName(one)))) {
    const alike = [...left].filter(({ namespace, owner }) => namespace === pod.namespace && owner === pod.owner)
    const replaced = alike.find(({ node }) => node === pod.node) ?? alike[0]
    if (!replaced) continue
    left.delete(replaced)
    oldNames.set(podName(pod), replaced.name)
  }
  const gone = new Set(before.kube.pods.filter((pod) => !left.has(pod)).map(podName))
  const renamed = <Named extends { namespace: string; name: string }>(all: readonly Named[]): Named[] =>
    all
      .filter((one) => !gone.has(podName(one)))
      .map((one) => ({ ...one, name: oldNames.get(podName(one)) ?? one.name }))
  const nodes = Object.entries(facts.nodes).map(
    ([name, node]) => [name, { ...node, sandboxes: node.sandboxes && renamed(node.sandboxes) }] as const,
  )
  return { ...facts, kube: { ...facts.kube, pods: renamed(facts.kube.pods) }, nodes: Object.fromEntries(nodes) }
}

const inventory = loadInventory(inventoryFile, { checkFiles: true })
await using cluster = openForProbing(inventory, terminalOf(process, process.env, false))
const look = (previous: Facts | null) => cluster.reader.read(['kube', 'sandboxes'], 'all', previous)
const before = await look(null)
const probe = outageProbe({
  nodes: cluster.nodes,
  clock: systemClock,
  folder: () => folder,
  externalTargets: [],
})
await probe.start(run, before)
process.stdout.write('begun\n')
// Some rounds more, so that the last pods are tried too.
for (let rounds = 5; rounds > 0; rounds -= Number(ended)) {
  await sleep(2_000)
  await probe.follow(run, underOldNames(await look(before), before))
}
await probe.stop(run)
