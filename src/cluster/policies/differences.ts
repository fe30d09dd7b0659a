/** What the cluster's policies mean under a Cilium, and did not mean under kube-router. Pure. */
import { hash } from 'node:crypto'
import { LRUCache } from 'lru-cache'
import type { Facts } from '../../model/facts/facts.ts'
import { comparePolicies, type PolicyComparison } from './compare.ts'
import { type CiliumSettings, ciliumOn, type Enforcer, kubeRouter } from './enforcers.ts'
import { onceSelecting, withoutPods } from './waiting.ts'

/** Also of the policies that select no pod now, such as those of a CronJob between two runs. */
export function compareAll(facts: Facts, later: Enforcer, today: Enforcer = kubeRouter): PolicyComparison {
  const compare = (then: Facts) => comparePolicies(then, later, today)
  const now = compare(facts)
  const coming = onceSelecting(facts, withoutPods(facts, facts.kube.policies), compare)
  return { ...now, differences: [...now.differences, ...coming] }
}

/** Several checks ask about the same cluster, and a run asks again on fresh facts. */
const results = new LRUCache<string, PolicyComparison>({ max: 4 })

/** All that a comparison depends on. */
function keyOf({ kube, nodes }: Facts, { version, move, values }: CiliumSettings): string {
  const { policies, pods, namespaces, services, cilium } = kube
  const ofNodes = Object.values(nodes).map(({ name, unit, k3s, network, host }) =>
    hash('sha256', JSON.stringify([name, unit.role, k3s.flags, k3s.settings, network, host.commands])),
  )
  const ofKube = [policies, pods, namespaces, services, kube.nodes, cilium.corrections, cilium.rules]
  return hash('sha256', JSON.stringify([ofKube, ofNodes, version, move, values]))
}

export function comparedWith(facts: Facts, settings: CiliumSettings): PolicyComparison {
  const key = keyOf(facts, settings)
  const comparison = results.get(key) ?? compareAll(facts, ciliumOn(facts, settings))
  results.set(key, comparison)
  return comparison
}
