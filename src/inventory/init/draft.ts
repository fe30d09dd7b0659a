import { isDeepStrictEqual } from 'node:util'
import { Document, isSeq } from 'yaml'
import type { z } from 'zod'
import type { node as kubeNode } from '../../access/kube/objects.ts'
import { InputError } from '../../base/errors.ts'
import { deletionOf, successorOf } from '../dead-nodes.ts'
import { parseInventory } from '../parse.ts'
import type { inventorySchema } from '../schema.ts'
import type { Host } from './hosts.ts'

/** A node of the cluster, as Kubernetes knows it. */
export interface ClusterNode {
  name: string
  role: 'server' | 'agent'
  /** The internal one first. */
  addresses: readonly string[]
  internalIp: string
  ready: boolean
  labels: Readonly<Record<string, string>>
  kubernetes?: string
  kernel?: string
}

/** K3s puts these labels on its servers. */
const serverLabels = ['node-role.kubernetes.io/control-plane', 'node-role.kubernetes.io/master']

export function clusterNode({ metadata, status }: z.infer<typeof kubeNode>): ClusterNode {
  const internalFirst = status.addresses.toSorted(
    (a, b) => Number(b.type === 'InternalIP') - Number(a.type === 'InternalIP'),
  )
  return {
    name: metadata.name,
    role: serverLabels.some((label) => label in metadata.labels) ? 'server' : 'agent',
    addresses: internalFirst.map(({ address }) => address),
    internalIp: status.addresses.find(({ type }) => type === 'InternalIP')?.address ?? '',
    ready: status.conditions.some((one) => one.type === 'Ready' && one.status === 'True'),
    labels: metadata.labels,
    kubernetes: status.nodeInfo.kubeletVersion,
    ...(status.nodeInfo.kernelVersion ? { kernel: status.nodeInfo.kernelVersion } : {}),
  }
}

/** Whether this machine is the node. `s1.example.org` may be the node s1. */
const isNode = ({ name, address }: Host, node: ClusterNode): boolean =>
  [name, address].some(
    (one) => one !== null && (node.addresses.includes(one) || one === node.name || one.split('.')[0] === node.name),
  )

type Ssh = Host['ssh']
/** An inventory without defaults, as people write it. */
export type Draft = z.input<typeof inventorySchema>

/** Settings that all have. */
const commonOf = (all: readonly Ssh[]): Ssh =>
  Object.fromEntries(
    Object.entries(all[0] ?? {}).filter(([key, value]) =>
      all.every((one) => isDeepStrictEqual(one[key as keyof Ssh], value)),
    ),
  )

/**
 * An inventory of these nodes. A node that no host matches is reached as the others are, at its internal address.
 * @param hosts how people reach them; others may be among them
 * @param releaseFor chooses the version of Cilium
 */
export function draftInventory(
  clusterName: string,
  nodes: readonly ClusterNode[],
  hosts: readonly Host[],
  releaseFor: (cluster: { kubernetes: string | null; kernels: readonly string[] }) => string,
): Draft {
  const serversFirst = nodes.toSorted(
    (a, b) => b.role.localeCompare(a.role) || a.name.localeCompare(b.name, 'en', { numeric: true }),
  )
  const found = serversFirst.map((node) => ({ node, host: hosts.find((host) => isNode(host, node)) }))
  const known = found.flatMap(({ host }) => (host === undefined ? [] : host.ssh))
  const common = commonOf(known.length > 0 ? known : hosts.map(({ ssh }) => ssh))
  const kubernetes = serversFirst[0]?.kubernetes ?? null
  const kernels = nodes.flatMap(({ kernel }) => kernel ?? [])
  return {
    cluster: { name: clusterName },
    ...(Object.keys(common).length === 0 ? {} : { ssh: common }),
    nodes: found.map(({ node: { name, role, addresses }, host }) => {
      const own = Object.fromEntries(Object.entries(host?.ssh ?? {}).filter(([key]) => !(key in common)))
      return {
        name,
        role,
        address: host?.address ?? addresses[0] ?? name,
        ...(Object.keys(own).length === 0 ? {} : { ssh: own }),
      }
    }),
    cilium: {
      version: releaseFor({ kubernetes, kernels }),
      podCidr: 'keep',
    },
  }
}

/** One line for each node. */
export function inventoryText(inventory: Draft): string {
  const document = new Document(inventory)
  const nodes = document.get('nodes')
  if (isSeq(nodes)) for (const item of nodes.items) Object.assign(item as object, { flow: true })
  return `# docs/inventory.md explains every key.\n${document.toString({ lineWidth: 0 })}`
}

/**
 * The text of a draft that loads: a cluster's API may hold anything.
 * @throws InputError that names Nodes, and no line: the file does not exist
 */
export function checkedText(draft: Draft, nodes: readonly ClusterNode[]): string {
  const text = inventoryText(draft)
  try {
    parseInventory(Buffer.from(text), 'draft')
    return text
  } catch (error) {
    if (!(error instanceof InputError)) throw error
    const dead = nodes.flatMap((node) => {
      const live = successorOf(node, nodes)
      return live
        ? [{ node, what: `${node.name} is not Ready, and has the address ${node.internalIp} of ${live.name}` }]
        : []
    })
    const problems =
      dead.length > 0
        ? dead.map(({ what }) => what).join('\n')
        : error.message
            .replace(/^draft:\d+:\d+ /gm, '')
            .replace(/nodes\[(\d+)\](\.\w+)?/g, (_, at) => draft.nodes[Number(at)]?.name ?? '')
    const next =
      dead.length > 0
        ? `A renamed host leaves its old Node behind. Delete it: ${dead.map(({ node }) => deletionOf(node, nodes)).join('; ')}`
        : 'Look at the Nodes: kubectl get nodes -o wide. Or write the inventory yourself: docs/inventory.md'
    throw new InputError(`no inventory was written, because of these Nodes:\n${problems}`, { next }, error)
  }
}
