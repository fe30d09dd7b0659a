import { isDeepStrictEqual } from 'node:util'
import { CommandFailedError } from '../../access/ssh/errors.ts'
import type { Node } from '../../access/ssh/node.ts'
import { mustWrite, scriptWithInput } from '../../access/ssh/run.ts'
import { FailedError } from '../../base/errors.ts'
import { shellFile } from '../../base/shell-file.ts'
import { type RulesetName, rulesetNames } from '../../cluster/netfilter/facts.ts'
import { destroyOrder, destroyScript, parseIpsets, withoutSets } from '../../cluster/netfilter/ipset.ts'
import { applyRemoval, isNothing, planRemoval, type Removal, removalScript } from '../../cluster/netfilter/removal.ts'
import { parse, print } from '../../cluster/netfilter/ruleset.ts'
import { type BoundOperation, bind, type Operation, type TaskContext } from '../../engine/model.ts'
import { type Facts, type FamilyName, type NodeFacts, withNode } from '../../model/facts/facts.ts'
import { waitFor } from '../../model/steps/wait-for.ts'
import { readNode, type World } from '../../model/steps/world.ts'
import { type Owner, type OwnerName, owners } from './owners.ts'

/** Everything on a node that belongs to one owner. */
interface Owned {
  rulesets: Partial<Record<RulesetName, Removal>>
  /** Names in the order in which the sets can be destroyed. */
  ipsets: string[]
}

export interface PurgeChange extends Owned {
  owner: OwnerName
}

/** The tables from which a planned change removes rules, such as `ip-nft filter`. The guard restores them. */
export const purgedTables = (change: unknown): string[] =>
  Object.entries((change as PurgeChange).rulesets).flatMap(([name, removal]) =>
    Object.keys(removal).map((table) => `${name} ${table}`),
  )

/** The owner's rules and ipsets on a node; null: there are none. */
export function ownedBy(node: NodeFacts, { finders, ownsSet }: Owner): Owned | null {
  const own = finders(node)
  const rulesets: Owned['rulesets'] = {}
  for (const name of rulesetNames) {
    const text = node.netfilter.rulesets[name]
    const removal = text ? planRemoval(parse(text, `${node.name}: ${name}`), own) : {}
    if (!isNothing(removal)) rulesets[name] = removal
  }
  const ipsets = destroyOrder(parseIpsets(node.netfilter.ipsets, `${node.name}: ipset save`).filter(ownsSet))
  return Object.keys(rulesets).length + ipsets.length === 0 ? null : { rulesets, ipsets }
}

/** The same, as a planned change. */
export function purgeOf(node: NodeFacts, owner: OwnerName): PurgeChange | null {
  const owned = ownedBy(node, owners[owner])
  return owned && { owner, ...owned }
}

function without(node: NodeFacts, change: PurgeChange): Pick<NodeFacts, 'netfilter'> {
  const rulesets = { ...node.netfilter.rulesets }
  for (const name of rulesetNames) {
    const [text, removal] = [rulesets[name], change.rulesets[name]]
    if (text && removal) rulesets[name] = print(applyRemoval(parse(text), removal))
  }
  return { netfilter: { ...node.netfilter, rulesets, ipsets: withoutSets(node.netfilter.ipsets, change.ipsets) } }
}

const counted = (count: number, what: string): string => `${count} ${what}${count === 1 ? '' : 's'}`

/** "312 chains and 6 rules in ip-nft, 12 ipsets" */
function listed({ rulesets, ipsets }: Owned): string {
  const rules = Object.entries(rulesets).map(([name, removal]) => {
    const tables = Object.values(removal)
    const count = (key: 'chains' | 'rules') => tables.reduce((sum, table) => sum + table[key].length, 0)
    return `${counted(count('chains'), 'chain')} and ${counted(count('rules'), 'rule')} in ${name}`
  })
  return [...rules, ...(ipsets.length > 0 ? [counted(ipsets.length, 'ipset')] : [])].join(', ')
}

const restoreScript = shellFile(import.meta.url, './restore-rules.sh')

/**
 * Changes a rule set. Each table is one atomic transaction.
 * @param name for logs and errors
 * @param lines input for `iptables-restore --noflush`
 */
export async function changeRules(node: Node, name: string, ruleset: RulesetName, lines: string): Promise<void> {
  await mustWrite(node, scriptWithInput(name, restoreScript, [ruleset], lines), 60_000)
}

const restoreSetsScript = shellFile(import.meta.url, './restore-sets.sh')

/** @param lines input for `ipset restore` */
export async function changeSets(node: Node, lines: string): Promise<void> {
  await mustWrite(node, scriptWithInput('ipset-restore', restoreSetsScript, [], lines), 60_000)
}

/**
 * Other programs, such as kube-proxy, may change the rules between reading and removing. The kernel then refuses the whole removal, and
 * it is tried again with the present rules. If nothing has changed, the error is thrown.
 */
async function remove(world: World, target: string, owned: Owned, owner: Owner, task: TaskContext): Promise<void> {
  let wanted: Owned | null = owned
  while (wanted) {
    try {
      for (const name of rulesetNames) {
        const removal = wanted.rulesets[name]
        if (removal) await changeRules(world.nodes.get(target), 'iptables-remove', name, removalScript(removal))
      }
      break
    } catch (error) {
      if (!(error instanceof CommandFailedError) || task.signal.aborted) throw error
      const now = await ownedNow(world, target, owner)
      if (isDeepStrictEqual(now?.rulesets, wanted.rulesets)) throw error
      task.say('the rules have changed in the meantime; trying again')
      wanted = now
    }
  }
  if (wanted && wanted.ipsets.length > 0) await destroySets(world, target, wanted.ipsets, owner, task)
}

async function destroySets(
  world: World,
  target: string,
  names: readonly string[],
  owner: Owner,
  task: TaskContext,
): Promise<void> {
  const node = world.nodes.get(target)
  let left = names
  // With the nft backend, the sets of deleted rules stay "in use" for a moment.
  await waitFor(
    world,
    task,
    `${names.length} ipsets to be unused`,
    async () => {
      if (left.length === 0) return null
      try {
        await changeSets(node, destroyScript(left))
        return null
      } catch (error) {
        if (!(error instanceof CommandFailedError)) throw error
        // ipset ends at the first set that it can't destroy. Those before it are gone.
        left = (await ownedNow(world, target, owner))?.ipsets ?? []
        return left.length === 0 ? null : error.message
      }
    },
    200,
  )
}

const withPods = ['iptables', 'network', 'sandboxes'] as const

/** What must be read to know an owner's rules. */
export const readsOf = ({ dependsOnPods }: Owner): readonly FamilyName[] => (dependsOnPods ? withPods : ['iptables'])

const ownedNow = async (world: World, target: string, owner: Owner): Promise<Owned | null> =>
  ownedBy(await readNode(world, readsOf(owner), target), owner)

/**
 * Removes everything that the owner has now, whatever was planned. Gives whether there was anything.
 * @param now the node, if it was just read
 */
export async function purge(
  world: World,
  target: string,
  owner: Owner,
  task: TaskContext,
  now?: NodeFacts,
): Promise<boolean> {
  const owned = now ? ownedBy(now, owner) : await ownedNow(world, target, owner)
  if (owned) await remove(world, target, owned, owner, task)
  return owned !== null
}

/**
 * Removes every rule, chain and ipset of one owner, and nothing else. First the rules, then the sets: in the other order, allowed
 * connections would be refused.
 */
export const netfilterPurged: Operation<Facts, World, { owner: OwnerName }, PurgeChange> = {
  name: 'netfilter.purged',
  // Of K3s' flags only the pod range counts, and a cluster can't change it.
  reads: withPods,
  diff(facts, target, wanted) {
    const node = facts.nodes[target]
    return node ? purgeOf(node, wanted.owner) : null
  },
  predict: (facts, target, change) => withNode(facts, target, (node) => without(node, change)),
  // Rules come and go until the step runs. A server that has just started has none of kube-router's yet, and a sync can remove flannel's
  // until flannel writes them again.
  fingerprint: () => null,
  render: (change) => ({
    summary: `remove ${change.owner}'s rules: ${listed(change)}`,
    diffs: Object.entries(change.rulesets).map(([name, removal]) => ({
      subject: `${name}: input of iptables-restore --noflush`,
      before: null,
      after: removalScript(removal),
    })),
  }),
  apply: (world, target, change, task) => remove(world, target, change, owners[change.owner], task),
  async verify(world, target, change) {
    const left = await ownedNow(world, target, owners[change.owner])
    if (left)
      throw new FailedError(`${target} still has rules of ${change.owner}, or has them again: ${listed(left)}`, {
        host: target,
        next: `find out whether ${change.owner} still runs on ${target}`,
      })
  },
  undo: { notNeeded: 'K3s writes these rules again when the rollback starts it with flannel' },
}

/** For rules that a rollback does not restore. `notNeeded` says why. */
export const purgedForGood = (owner: OwnerName, notNeeded: string): BoundOperation<Facts, World> =>
  bind({ ...netfilterPurged, undo: { notNeeded } }, () => ({ owner }))
