/** Whether a new pod gets a network that works: docs/reference/probes.md#a-new-pod */
import { randomBytes } from 'node:crypto'
import type { KubePod } from '../../access/kube/facts.ts'
import type { Nodes } from '../../access/ssh/node.ts'
import { isInTrial, isMigrated, standingOf } from '../../cluster/cilium/standing.ts'
import { defaultBinDir, defaultConfDir } from '../../cluster/host/cni-files.ts'
import { probePaceOf } from '../../cluster/host/pace.ts'
import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import { isUnderRules } from '../../cluster/policies/cilium-rules.ts'
import { ciliumOf } from '../../cluster/policies/enforcers.ts'
import { evaluatorOf } from '../../cluster/policies/verdict.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { NewPod } from './facts.ts'
import { nextNode } from './node-paths.ts'
import { locate, type Pair, pair, podOf } from './pairs.ts'
import { firstLeg } from './path-ends.ts'
import { listenersOf, podOfEachNode } from './representatives.ts'
import { askProbe } from './requests.ts'

/** For the CNI plugins. An agent that has just started compiles the pods' program first. */
const withinMs = 45_000
const attemptMs = 1_000

/** The cluster DNS, the API's Service and a pod of the next node, as far as policies let a pod with these labels reach them. */
function pairsFrom(model: KubePod, node: string, facts: Facts, listeners: ReadonlyMap<string, KubePod>): Pair[] {
  const from = `node:${node}`
  const other = listeners.get(nextNode(Object.keys(facts.nodes), node))
  const { verdict } = evaluatorOf(facts.kube, ciliumOf(facts))
  const isAllowed = (one: Pair): boolean => {
    const flows = firstLeg({ kind: 'pod', pod: { ...model, hostNetwork: false } }, one, facts)
    return flows.length > 0 && flows.every((flow) => verdict(flow).allowed && !isUnderRules(facts.kube, flow))
  }
  return [
    pair(from, 'dns:kube-system/kube-dns', 53, 'dns'),
    pair(from, 'service:default/kubernetes', 443),
    ...(other ? [pair(from, namespacedName(other), other.ports[0] ?? 0)] : []),
  ].filter(isAllowed)
}

/** Why a bare sandbox can't stand for a pod on this node. */
function whyUntried({ kube }: Facts, node: string, agent: KubePod | undefined): string | null {
  if (agent === undefined) return 'it has no Cilium agent'
  if (kube.cilium.config?.['identity-management-mode'] === 'operator')
    return "only Cilium's operator gives pods their identities"
  const hasMultus = kube.pods.some((pod) => pod.node === node && pod.hostNetwork && pod.name.includes('multus'))
  return hasMultus ? 'Multus needs a pod in the API' : null
}

/**
 * Starts a bare sandbox on each of these nodes, if Cilium carries the pods. Cilium isolates one whose pod it does not find in the
 * API, so it takes the name of the node's agent: that pod is always there, and has no endpoint of its own.
 * @throws FailedError if a node does not answer
 */
export async function tryNewPods(nodes: Nodes, facts: Facts, names: readonly string[]): Promise<NewPod[]> {
  if (!isInTrial(facts) && !isMigrated(facts)) return []
  const listeners = podOfEachNode(facts, listenersOf(facts), 'Ingress')
  const isMoved = standingOf(facts).state === 'cilium'
  async function tryOn(node: string): Promise<NewPod> {
    const agent = podOf(facts, `kube-system/${facts.kube.cilium.agents.find((one) => one.node === node)?.name}`)
    const untried = whyUntried(facts, node, agent)
    if (agent === undefined || untried !== null) return { node, untried, failure: null, paths: [] }
    const pairs = pairsFrom(agent, node, facts, listeners)
    const pace = probePaceOf(facts, node)
    const { confDir = defaultConfDir, binDir = defaultBinDir } = (isMoved && facts.nodes[node]?.k3s.cni) || {}
    const request = {
      token: randomBytes(6).toString('hex'),
      // During a move, those that containerd will use without flannel.
      networks: confDir,
      plugins: binDir,
      namespace: agent.namespace,
      name: agent.name,
      targets: locate(pairs, facts).get(node) ?? [],
      withinMs: withinMs * pace,
      attemptMs: attemptMs * pace,
    }
    const how = { mode: 'read', timeoutMs: 3 * withinMs * pace } as const
    const { failure, attempts } = await askProbe(nodes.get(node), 'try-new-pod', request, how)
    const paths = attempts.map(({ id, outcome }) => {
      const { to = 'itself', port = 0 } = pairs.find((one) => one.id === id) ?? {}
      return { to, port, outcome }
    })
    return { node, untried: null, failure: failure === '' ? null : failure, paths }
  }
  return await Promise.all(names.filter((name) => name in facts.nodes).map(tryOn))
}
