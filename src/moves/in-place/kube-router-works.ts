import { hasKubeRouterSynced } from '../../cluster/netfilter/kube-router.ts'
import type { Facts } from '../../model/facts/facts.ts'

/** Whether a rollback can count on kube-router to protect the node's pods. Switched off, it leaves its rules behind (k3s#7244). Pure. */
export function kubeRouterWorks({ nodes }: Facts, name: string): boolean {
  const hasSynced = Object.values(nodes[name]?.netfilter.rulesets ?? {}).some((rules) =>
    hasKubeRouterSynced(rules ?? ''),
  )
  const server = Object.values(nodes).find(({ unit }) => unit.role === 'server')
  return hasSynced && server?.k3s.flags['disable-network-policy']?.value !== 'true'
}
