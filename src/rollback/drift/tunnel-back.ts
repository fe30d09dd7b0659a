/** What the undo of native routing would open or cut, of what the owner has changed since its run. Pure. */
import { installedValues } from '../../cluster/cilium/standing.ts'
import { firewallKept } from '../../cluster/firewall/checks.ts'
import { clientsKeptInTunnel } from '../../cluster/policies/node-ports.ts'
import { isNative } from '../../cluster/values/ends.ts'
import type { Values } from '../../cluster/values/paths.ts'
import { type Finding, isBlocking } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { parsedYaml } from '../../model/facts/secrets.ts'
import { newSince } from '../../model/steps/finding.ts'
import { ifRulesAreRead } from './added-since.ts'
import { type RunChange, releasesIn } from './changes.ts'
import type { KnownRun } from './release.ts'

/** For a rollback that keeps Cilium. What was so before the run only comes back. */
export function tunnelComesBack({ facts, inventory }: KnownRun, now: Facts, undone: readonly RunChange[]): Finding[] {
  const present = installedValues(now)
  const former = releasesIn(undone)
    .flatMap(({ values }): Values[] => (values ? [Object(parsedYaml(values))] : []))
    .find((values) => !isNative(values))
  if (!isNative(present) || former === undefined) return []
  const harms = (one: Facts) =>
    [...firewallKept(one, inventory, present, former), ...clientsKeptInTunnel(one)].filter(isBlocking)
  const before = { ...now, nodes: facts.nodes, kube: { ...now.kube, policies: facts.kube.policies } }
  return ifRulesAreRead('with a tunnel', () => newSince(harms(before), harms(now)))
}
