/** Finds a move in place that is under way, by reading the cluster alone. */
import type { Nodes } from '../../access/ssh/node.ts'
import { nodeLock } from '../../access/ssh/node-lock.ts'
import { InputError } from '../../base/errors.ts'
import { isMigrated, isMovingInPlace, standingFamilies, standingOf } from '../../cluster/cilium/standing.ts'
import { hasRunFlannel } from '../../cluster/flannel/network.ts'
import { defaultConfDir } from '../../cluster/host/cni-files.ts'
import { runsFlannel } from '../../cluster/k3s/facts.ts'
import type { LockOwner } from '../../engine/lock.ts'
import type { FactsReader } from '../../engine/model.ts'
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'
import { runIdSchema } from '../../model/facts/names.ts'
import { nodesOfRole } from '../../model/steps/step.ts'
import { mustAnswer } from '../../model/steps/world.ts'
import { editedFlags, formerFlags } from './former-flags.ts'
import { type Origin, readOrigin } from './origin.ts'
import type { Sighting } from './progress.ts'
import { isTouched, likelyOrigin, unmovedKube, unmovedNode } from './unmoved.ts'

export interface FoundMove extends Sighting {
  /** The facts without the move. Like `facts`, without the nodes that joined when flannel was off: they need nothing. */
  unmoved: Facts
  /** Nodes that have flannel, and nothing of a move that the others have. */
  newNodes: string[]
  /** Nodes of which it is not known what they were before. */
  withoutOrigin: string[]
  /** By node and name. */
  backups: Map<string, Map<string, Uint8Array>>
  holder: LockOwner | null
  /** The run that began the move. */
  idOnNodes: string | undefined
}

interface Cluster {
  nodes: Nodes
  reader: FactsReader<Facts>
}

const byName = <T>(nodes: readonly NodeFacts[], of: (node: NodeFacts) => T): Record<string, T> =>
  Object.fromEntries(nodes.map((node) => [node.name, of(node)]))

/**
 * null: none is under way.
 * @param known what this machine knows of the nodes before the move
 */
export async function findMove(
  { nodes, reader }: Cluster,
  known: Readonly<Record<string, Origin>> = {},
): Promise<FoundMove | null> {
  const [all, onNodes, locks] = await Promise.all([
    reader.read(standingFamilies, 'all', null),
    Promise.all(nodes.names.map(async (name) => [name, await readOrigin(nodes.get(name))] as const)),
    Promise.all(nodes.names.map((name) => nodeLock(nodes.get(name)).inspect())),
  ])
  const kept = new Map(onNodes.flatMap(([name, origin]) => (origin ? [[name, origin]] : [])))
  const hasPart = (node: NodeFacts) => kept.has(node.name) || Boolean(node.handover)
  const { state } = standingOf(all)
  if (!Object.values(all.nodes).some(hasPart) && !isMovingInPlace(state)) return null
  const notes = nodesOfRole(all, 'server').flatMap((name) => kept.get(name) ?? [])
  const onServers: Readonly<Record<string, Origin>> = Object.assign(
    Object.create(null),
    ...notes.map(({ others }) => others),
  )
  const isRollingBack = [...kept.values()].some((origin) => origin.isRollingBack)
  const hadFlannel = ({ cni }: Origin) => cni.confDir !== defaultConfDir
  const looksMoved = state === 'stray-keepers' || (isMigrated(all) && notes.length > 0 && !notes.some(hadFlannel))
  const isSecondMove = looksMoved && !isRollingBack
  const registered = new Map(mustAnswer(all.kube).nodes.map((node) => [node.name, node]))
  const gone = nodes.names.find((name) => !registered.has(name))
  if (gone !== undefined)
    throw new InputError(`${gone} is no longer a node of the cluster. Nothing was changed`, {
      next: `Take ${gone} out of the inventory, and run the command again`,
    })

  const moving = Object.values(all.nodes).filter(
    (node) => hasPart(node) || runsFlannel(node) || hasRunFlannel(registered.get(node.name)),
  )
  const facts = { ...all, nodes: byName(moving, (node) => node) }
  const originOf = (node: NodeFacts): Origin =>
    kept.get(node.name) ??
    onServers[node.name] ??
    (isTouched(facts, node) ? known[node.name] : undefined) ??
    likelyOrigin(facts, node)
  const former = await Promise.all(
    moving.map(async (node) => {
      const { k3s, backups } = await formerFlags(nodes.get(node.name), node.k3s, originOf(node))
      return { node: unmovedNode(node, originOf(node), k3s), backups }
    }),
  )
  const unknown = moving.filter(({ name }) => !kept.has(name) && onServers[name] === undefined)
  const holder = locks.find((one) => one !== null) ?? null
  const ids = [...kept.values(), holder].map((one) => runIdSchema.safeParse(one?.runId).data)
  return {
    facts,
    origins: byName(moving, originOf),
    keepingOrigin: [...kept.keys()],
    withEditedFlags: moving.flatMap((node) => (editedFlags(node.k3s, originOf(node)).length > 0 ? node.name : [])),
    isSecondMove,
    unmoved: isSecondMove
      ? facts
      : {
          ...facts,
          kube: unmovedKube(facts.kube),
          nodes: Object.fromEntries(former.map(({ node }) => [node.name, node])),
        },
    newNodes: unknown.filter((node) => !isTouched(facts, node)).map(({ name }) => name),
    withoutOrigin: unknown.filter((node) => isTouched(facts, node) && !known[node.name]).map(({ name }) => name),
    backups: new Map(former.map(({ node, backups }) => [node.name, backups])),
    holder,
    idOnNodes: ids.find((id) => id !== undefined),
  }
}
