/** Asks the network whether a machine has an address of `cilium.loadBalancerPool`. Cilium would announce it too. */
import { z } from 'zod'
import type { Nodes } from '../../access/ssh/node.ts'
import { script } from '../../access/ssh/run.ts'
import { isInRanges } from '../../base/address-range.ts'
import { shellFile } from '../../base/shell-file.ts'
import type { Finding } from '../../engine/model.ts'
import type { CiliumSettings } from '../../inventory/schema.ts'
import { isInCidr } from '../../model/facts/cidr.ts'
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'
import { about, firstFew, namesOf, readAgain } from '../../model/steps/finding.ts'
import { addressesIn, layoutOfPool, rangesOf } from './layout.ts'
import { addressesOfNodes } from './pool-checks.ts'

export const poolAnswersSchema = z.object({
  pool: z.string(),
  /** The node that has asked. */
  node: z.string(),
  askedCount: z.int(),
  /** null: the node could not ask. */
  taken: z.array(z.string()).nullable(),
})
type PoolAnswers = z.infer<typeof poolAnswersSchema>

declare module '../../model/facts/facts.ts' {
  interface Facts {
    /** Read once, for a plan that creates the pool. */
    poolAnswers?: PoolAnswers
  }
}

const askScript = shellFile(import.meta.url, './ask-pool.sh')

/** Each address gets a process, and an entry in the node's table of neighbours, which holds 1,024 by default. */
const mostAsked = 256

const networksOf = ({ network }: NodeFacts): string[] => network.links.flatMap(({ addresses }) => addresses)

/** Those that Services get now, and then the pool's first. Not those that the cluster has already. */
function addressesToAsk(facts: Facts, pool: string): string[] {
  const planned = layoutOfPool(facts, pool).placed.flatMap(({ addresses }) => addresses)
  const first = addressesIn(rangesOf([pool], true)).take(mostAsked)
  const ours = new Set([
    ...facts.kube.services.flatMap(({ addresses = [] }) => addresses),
    ...addressesOfNodes(facts).map((one) => one.split('/')[0]),
  ])
  // The owner of a Service chooses the address that it asks for, so only those of the pool count.
  const isOfPool = (address: string) => isInRanges(address, rangesOf([pool], true))
  return [...new Set([...planned.filter(isOfPool), ...first])].filter((one) => !ours.has(one)).slice(0, mostAsked)
}

export async function askPool(nodes: Nodes, facts: Facts, cilium: CiliumSettings): Promise<PoolAnswers | undefined> {
  const pool = cilium.loadBalancerPool
  if (pool === undefined) return undefined
  const addresses = addressesToAsk(facts, pool)
  const all = Object.values(facts.nodes)
  const node = all.find((one) => networksOf(one).some((network) => isInCidr(addresses[0] ?? '', network))) ?? all[0]
  if (node === undefined) return undefined
  const outcome = await nodes
    .get(node.name)
    .run({ ...script('ask-pool', askScript, addresses), mode: 'read', timeoutMs: 60_000 })
  const said = outcome.kind === 'exited' ? outcome.stdout.split('\n') : []
  const taken = said.includes('done') ? addresses.filter((address) => said.includes(address)) : null
  return { pool, node: node.name, askedCount: addresses.length, taken }
}

export const poolCheck = about('pool-free', "the pool's addresses are free")

export function poolFree({ poolAnswers }: Facts, pool: string): Finding {
  if (poolAnswers?.pool !== pool) return poolCheck.unsure('the saved facts have no answers from the network', readAgain)
  const { node, askedCount, taken } = poolAnswers
  const outOfDhcp = 'keep the pool out of the range of your DHCP server'
  if (taken === null)
    return poolCheck.unsure(`${node} could not ping them`, `make sure that they are free, and ${outOfDhcp}`)
  if (taken.length === 0)
    return poolCheck.notes(
      `no machine answers ${node} at ${askedCount} addresses of the pool. One that is off would not answer either`,
      outOfDhcp,
    )
  return poolCheck.harms(
    namesOf('address-taken', taken),
    `a machine answers ${node} at ${firstFew(taken)}, in the pool. Cilium would give its address to a Service, and both would lose clients`,
    'change cilium.loadBalancerPool in the inventory',
  )
}
