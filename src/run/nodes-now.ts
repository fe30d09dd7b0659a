/** The rollback's table for `status`, where no rollback is unfinished. It needs no run on this machine, and changes nothing. */
import { unreachable } from '../access/kube/read.ts'
import { readAgentLog } from '../cluster/cilium/agent-checks.ts'
import type { NodeRow } from '../engine/events.ts'
import type { Facts, NodeFacts } from '../model/facts/facts.ts'
import { nodeRows, whatIsWrong, whereThePodsAre } from '../rollback/rounds/in-words.ts'
import { lookout, type Outlook } from '../rollback/rounds/look.ts'
import { hasSwitched, type Observed } from '../rollback/rounds/observed.ts'
import { repairAgent } from '../rollback/rounds/problems.ts'
import { oneTryMs } from '../rollback/rounds/rounds.ts'
import { type ClusterAccess, clusterReader, looking } from './open-run.ts'

export interface NodesNow {
  /** Whole sentences, without their full stops. */
  now: string[]
  nodes: NodeRow[]
  /** The nodes that did not answer, with why. */
  silent: ReadonlyMap<string, string>
}

const probesNothing = () => Promise.reject(new Error('a look at the nodes tries no connection'))

/** @param known what a look returns of the families that it does not read */
export const onlyLooking = (access: ClusterAccess, known: Facts) => ({
  ...access,
  look: looking(clusterReader(access, probesNothing), known, access.inventory).look,
})

/** @param ofRollback what is left to do on a node that only a rollback repairs */
export const nodesNow = ({ inventory }: ClusterAccess, outlook: Outlook, ofRollback?: string): NodesNow => ({
  now: [...whatIsWrong(outlook), whereThePodsAre(outlook.observed)],
  nodes: nodeRows(
    inventory.nodes.map(({ name }) => name),
    outlook,
    ofRollback,
  ),
  silent: outlook.observed.silent,
})

/** Without its run, only these remains show that a move or its rollback is not finished. */
function withRemains({ kube, nodes }: Observed, read: NodesNow): NodesNow {
  const isInMove = ({ name, network }: NodeRow) =>
    network === 'cilium' || nodes.some((node) => node.name === name && node.handover)
  const isInstalled = Boolean(kube?.cilium.chart ?? kube?.cilium.daemonSet)
  return {
    ...read,
    now: [...read.now, ...(isInstalled ? ['Cilium is still installed'] : [])],
    nodes: read.nodes.map((row) => ({
      ...row,
      toDo: row.toDo ?? (isInMove(row) ? 'finish the move or its rollback' : null),
    })),
  }
}

const waysOut = [
  `To find the cause, ${readAgentLog}`,
  'To undo a move that kept the pods running, also while the agents crash: migrate rollback --to flannel',
]

export async function readNodes(access: ClusterAccess): Promise<NodesNow> {
  const { inventory, clock } = access
  const nothing: Facts = {
    format: 1,
    cluster: inventory.cluster.name,
    readAt: new Date(clock.nowMs()).toISOString(),
    // Of a node that has no entry, every family would be read. Some take minutes while K3s is down.
    nodes: Object.fromEntries(inventory.nodes.map(({ name, address }) => [name, { name, address } as NodeFacts])),
    kube: unreachable('it was not asked'),
    reachability: null,
  }
  // A rollback reads only parts of these two, and has the rest from its plan.
  const observed = await lookout(onlyLooking(access, nothing), 1, ['k3s', 'etcd'])({ onceMs: oneTryMs })
  const read = nodesNow(access, { observed, work: [] }, 'run migrate rollback')
  if (hasSwitched(observed)) return withRemains(observed, read)
  return read.nodes.some(({ toDo }) => toDo === repairAgent) ? { ...read, now: [...read.now, ...waysOut] } : read
}
