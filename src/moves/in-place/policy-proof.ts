/** Compares the policy maps in the kernel with what the NetworkPolicies say, before any packet depends on them. Pure. */

import type { KubePod } from '../../access/kube/facts.ts'
import { selects } from '../../cluster/policies/cilium-rules.ts'
import type { Allowance } from '../../cluster/policies/endpoints.ts'
import { ciliumOf } from '../../cluster/policies/enforcers.ts'
import { type Direction, type Evaluator, evaluatorOf, type Flow, rulesOf } from '../../cluster/policies/verdict.ts'
import type { Finding } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { about, firstFew } from '../../model/steps/finding.ts'

const handoverPolicyMaps = about('handover-policy-maps', 'the policy maps in the kernel match the NetworkPolicies')

interface Known {
  pod: KubePod
  identity: number
  allows: readonly Allowance[]
}

/** Every map is compared for at most so many peers, so that the time grows with the pods, not with their square. */
const mostPeers = 100
/** Stands for all ports that no policy names. */
const otherPort = 1
/** Identities that stand for many. `allPods` exists from 1.20 on: pkg/policy/aggregate.go */
const [everybody, allPods] = [0, 11]

function knownPods({ nodes, kube }: Facts): Known[] {
  const pods = new Map(kube.pods.map((pod) => [`${pod.namespace}/${pod.name}`, pod]))
  return Object.values(nodes)
    .flatMap(({ endpoints }) => endpoints ?? [])
    .flatMap(({ pod: name, identity, allows }) => {
      const pod = pods.get(name ?? '')
      return pod && identity !== undefined && allows ? [{ pod, identity, allows }] : []
    })
}

const oneOfEach = (known: readonly Known[], key: (one: Known) => unknown): Known[] => [
  ...new Map(known.map((one) => [key(one), one])).values(),
]

function differences(evaluator: Evaluator, own: Known, direction: Direction, peers: readonly Known[]) {
  const policies = evaluator.selecting(own.pod, direction)
  const named = policies.flatMap((policy) => rulesOf(policy, direction).flatMap(({ ports }) => ports))
  // For egress, Cilium looks a port's name up in the whole cluster.
  if (direction === 'Egress' && named.some(({ port }) => typeof port === 'string')) return []
  const entries = own.allows.filter((entry) => entry.direction === direction.toLowerCase())
  const ofMap = entries.flatMap(({ firstPort, lastPort }) => (firstPort === 0 ? [] : [firstPort, lastPort]))
  const numbers = [...named.flatMap(({ port, endPort }) => [port, endPort]), ...ofMap, ...own.pod.ports, otherPort]
  const ports = [...new Set(numbers.filter((port) => typeof port === 'number'))]
  return peers.flatMap((peer) => {
    const [from, to] = direction === 'Ingress' ? [peer.pod, own.pod] : [own.pod, peer.pod]
    const ofPeer = entries.filter(({ identity }) => [everybody, allPods, peer.identity].includes(identity))
    return ports.flatMap((port) =>
      (['TCP', 'UDP'] as const).map((protocol) => {
        const flow: Flow = { from: { kind: 'pod', pod: from }, to: { kind: 'pod', pod: to }, port, protocol }
        const byPolicies = policies.length === 0 || policies.some((policy) => evaluator.admits(policy, direction, flow))
        const byKernel = ofPeer.some(
          ({ protocol: its, firstPort, lastPort }) =>
            (its === 'ANY' || its === protocol) && firstPort <= port && port <= lastPort,
        )
        if (byPolicies === byKernel) return null
        const pair = `${from.namespace}/${from.name} > ${to.namespace}/${to.name}:${port}/${protocol}`
        return `${pair} would be ${byKernel ? 'allowed' : 'dropped'} (${direction.toLowerCase()})`
      }),
    )
  })
}

export function policyMapsAgree(facts: Facts): Finding {
  const unread = Object.values(facts.nodes).filter(({ endpoints }) => endpoints == null)
  if (unread.length > 0)
    return handoverPolicyMaps.unknown(
      `Cilium's agent on ${firstFew(unread.map(({ name }) => name))} does not list its endpoints`,
      "read the agent's log: kubectl -n kube-system logs -l k8s-app=cilium",
    )
  const known = knownPods(facts)
  if (known.length === 0)
    return handoverPolicyMaps.unknown(
      "migrate could not match any endpoint of Cilium's agents to a pod, so it compared no policy map",
      "all pods still use flannel. If pods are running, this release of Cilium lists them in a format that migrate can't read: run migrate rollback, and set another cilium.version",
    )
  const evaluator = evaluatorOf(facts.kube, ciliumOf(facts))
  const peers = oneOfEach(known, ({ identity }) => identity).slice(0, mostPeers)
  const maps = oneOfEach(known, ({ identity, allows }) => JSON.stringify([identity, allows]))
  const { kube } = facts
  // Their maps also hold what policies of Cilium's own kinds say.
  const isUnderRules = ({ pod }: Known, direction: Direction) =>
    kube.cilium.rules?.some((rule) => selects(kube, rule, { kind: 'pod', pod }, direction))
  const compared = maps.flatMap((own) =>
    (['Ingress', 'Egress'] as const).flatMap((direction) =>
      isUnderRules(own, direction) ? [] : differences(evaluator, own, direction, peers),
    ),
  )
  const wrong = compared.filter((one) => one !== null)
  return wrong.length === 0
    ? handoverPolicyMaps.fine(
        `${known.length} pods; ${compared.length} combinations of pod, peer and port${kube.cilium.rules ? "; those that a policy of Cilium's own kinds decides were left out" : ''}`,
      )
    : handoverPolicyMaps.blocks(
        `${wrong.length} of ${compared.length} combinations of pod, peer and port differ from the NetworkPolicies: ${firstFew(wrong)}`,
        'all pods still use flannel. To see what each policy allows, run migrate policies. To remove Cilium, run migrate rollback',
      )
}
