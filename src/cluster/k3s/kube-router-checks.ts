import type { Finding } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { about, orFine } from '../../model/steps/finding.ts'
import { onServers, serversOf } from './flag-checks.ts'

export const routerUnused = about('kube-router-unused', "kube-router's rules are unused")

export function controllerOff(facts: Facts): Finding[] {
  const enforcing = serversOf(facts).find(({ k3s }) => k3s.flags['disable-network-policy']?.value !== 'true')
  const controller =
    enforcing &&
    routerUnused
      .on(enforcing.name)
      .blocks(
        'K3s runs its policy controller: these rules enforce your NetworkPolicies',
        `to move to Cilium, which also removes the rules: migrate plan. To give up policies: set disable-network-policy ${onServers(facts)}, and restart K3s there and then on any agents`,
      )
  const separate = facts.kube.pods
    .filter(({ name }) => name.startsWith('kube-router'))
    .map(({ namespace, name, node }) =>
      routerUnused
        .on(node ?? undefined)
        .blocks(
          `the pod ${namespace}/${name} is a separate kube-router, which uses these rules`,
          'leave the rules, or uninstall that kube-router first',
        ),
    )
  return orFine([controller ?? [], separate].flat(), routerUnused, `the policy controller is off ${onServers(facts)}`)
}
