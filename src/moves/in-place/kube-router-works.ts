import type { Facts } from '../../model/facts/facts.ts'

/** Only a sync that has succeeded writes this rule. The jumps to kube-router's chains are there before. */
const ofSync = 'rule to explicitly ACCEPT traffic that comply'

/** Whether a rollback can count on kube-router to protect the node's pods. Switched off, it leaves its rules behind (k3s#7244). Pure. */
export function kubeRouterWorks({ nodes }: Facts, name: string): boolean {
  const hasSynced = Object.values(nodes[name]?.netfilter.rulesets ?? {}).some((rules) => rules?.includes(ofSync))
  const server = Object.values(nodes).find(({ unit }) => unit.role === 'server')
  return hasSynced && server?.k3s.flags['disable-network-policy']?.value !== 'true'
}
