/**
 * The differences from flannel that remain, each with the words by which the plan names it. Pure. docs/traffic.md has their table.
 * Each covers no more than its cause explains: what it covers beyond that, nobody would notice.
 */
import { type Cell, isFromHost, isFromPod } from './cells.ts'
import type { Outcome, Recording } from './outcome.ts'

export interface Difference {
  cell: Cell
  before: Outcome
  after: Outcome
}

export interface Known {
  words: string
  /** What the cluster must have for it. */
  needs: keyof Recording['cluster']
  /** What changes. */
  of: keyof Outcome
  covers(difference: Difference): boolean
}

const among = (value: string | undefined, ...values: readonly string[]) => values.includes(value ?? '')
const arrives = ({ fate }: Outcome) => among(fate, 'arrives', 'arrives after MTU discovery')
const closes = ({ before, after }: Difference) => arrives(before) && among(after.fate, 'lost', 'answer lost')
const opens = ({ before, after }: Difference) => before.fate === 'lost' && arrives(after)
const isLarge = ({ size }: Cell) => among(size, "nodes' MTU", 'fragmented')
const isAtDoor = ({ to }: Cell) => among(to, 'NodePort', 'LoadBalancer', 'external IP', 'host port')
const isTranslated = (cell: Cell) => isAtDoor(cell) || cell.to === 'ClusterIP'
const isOfNode = (source = '') => /node$/.test(source)
const isLocalFromAfar = ({ from, traffic }: Cell) => from === 'pod on another node' && traffic === 'Local'

const ofMove: Omit<Known, 'needs'>[] = [
  {
    words: 'pods see other source addresses',
    of: 'source',
    covers: ({ cell, before, after }) =>
      !among(cell.to, 'node', 'outside') &&
      // A client outside that was seen keeps its address: that is what `Local` is for.
      (isOfNode(before.source) || (isFromPod(cell) && isAtDoor(cell))) &&
      (isOfNode(after.source) || after.source === (cell.from === 'the pod itself' ? '169.254.42.1' : 'the client')),
  },
  {
    words: 'take larger packets',
    of: 'fate',
    covers: ({ before, after }) => before.fate === 'arrives after MTU discovery' && after.fate === 'arrives',
  },
  {
    words: 'or fragmented ping for pods',
    of: 'fate',
    covers: (one) => closes(one) && one.cell.protocol === 'ICMP' && isLarge(one.cell),
  },
  {
    words: 'denied connections and pings time out',
    of: 'fate',
    covers: (one) =>
      closes(one) &&
      one.cell.protocol === 'ICMP' &&
      // Through another node, a client outside has that node's address.
      (one.cell.policy.endsWith('forbids') || (one.cell.policy === 'ingress allows' && one.cell.via === 'other node')),
  },
  {
    words: 'pods will reach the load balancer addresses of Local Services only from nodes that run one of their pods',
    of: 'fate',
    covers: (one) =>
      closes(one) && isLocalFromAfar(one.cell) && one.cell.to === 'LoadBalancer' && one.cell.via === "server's node",
  },
  {
    words: 'pods will reach the externalIPs of Local Services only from nodes that run one of their pods',
    of: 'fate',
    covers: (one) => closes(one) && isLocalFromAfar(one.cell) && one.cell.to === 'external IP',
  },
  {
    words: 'will lose large UDP packets to its own ServiceLB port',
    of: 'fate',
    covers: ({ cell, ...change }) =>
      closes({ cell, ...change }) &&
      isFromHost(cell) &&
      change.before.source === 'ServiceLB on the other node' &&
      cell.protocol === 'UDP' &&
      cell.size === "nodes' MTU",
  },
  {
    words: 'egress policies that allow a pod will no longer allow its NodePorts and host ports',
    of: 'fate',
    covers: (one) => closes(one) && one.cell.policy === 'egress allows' && among(one.cell.to, 'NodePort', 'host port'),
  },
  {
    words: 'may be refused or let in where they are not today, because policies see another source',
    of: 'fate',
    // Never: a client that the policy forbids is let in.
    covers: (one) =>
      isTranslated(one.cell) &&
      ((opens(one) && one.cell.policy === 'ingress allows') ||
        (closes(one) &&
          one.cell.policy.startsWith('ingress') &&
          (isFromPod(one.cell) ? among(one.cell.to, 'NodePort', 'host port') : isOfNode(one.before.source)))),
  },
]

export const knownDifferences: readonly Known[] = ofMove.map((one) => ({ ...one, needs: 'hasCilium' }))
