/** What the return of the tunnel or of kube-proxy would open or cut, of what the owner has changed since its run. Pure. */

import { installedValues } from '../../cluster/cilium/standing.ts'
import { firewallKept } from '../../cluster/firewall/checks.ts'
import { clientsMasqueraded } from '../../cluster/policies/node-ports.ts'
import { isNative } from '../../cluster/values/ends.ts'
import { isOn, type Values } from '../../cluster/values/paths.ts'
import { type Finding, isBlocking } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { parsedYaml } from '../../model/facts/secrets.ts'
import type { Situation } from '../../model/rules/rule.ts'
import { newSince } from '../../model/steps/finding.ts'
import { dueToNewPolicies, ifRulesAreRead } from './added-since.ts'
import { releasesIn, restoredValues } from './changes.ts'

/** For a rollback that keeps Cilium. What was so before the run only comes back. */
export function tunnelComesBack({ facts, inventory, undone }: Situation, now: Facts): Finding[] {
  const present = installedValues(now)
  const former = releasesIn(undone)
    .flatMap(({ values }): Values[] => (values ? [Object(parsedYaml(values))] : []))
    .find((values) => !isNative(values))
  if (!isNative(present) || former === undefined) return []
  const harms = (one: Facts) => firewallKept(one, inventory, present, former).filter(isBlocking)
  return ifRulesAreRead('with a tunnel', () => newSince(harms({ ...now, nodes: facts.nodes }), harms(now)))
}

/** Whether a policy sees a client outside behind a Service with `externalTrafficPolicy: Cluster` (docs/traffic.md). */
const seesClients = (values: Values): boolean => isNative(values) || isOn(values, 'kubeProxyReplacement')

/** For the same rollback. */
export function clientsStaySeen(run: Situation, now: Facts): Finding[] {
  const former = restoredValues(run.undone)
  const hides = former !== undefined && !seesClients(former) && seesClients(installedValues(now))
  return hides ? dueToNewPolicies(run, now, clientsMasqueraded) : []
}
