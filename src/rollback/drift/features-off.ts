/** What the owner has built since a run on a feature that the undo of its stages switches off. Pure. */

import type { Problem } from '../../cluster/chart/agent-rules.ts'
import { gatewayServices } from '../../cluster/chart/gateways.ts'
import { proxyRemoved } from '../../cluster/chart/node-rules.ts'
import { placementProblems } from '../../cluster/chart/placement.ts'
import { installedValues } from '../../cluster/cilium/standing.ts'
import { flowNameOf } from '../../cluster/pods/workload.ts'
import { isOn, type Values } from '../../cluster/values/paths.ts'
import { writtenValues } from '../../cluster/values/written.ts'
import type { Finding } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { Rule, Situation } from '../../model/rules/rule.ts'
import { about, harmTo, namesOf } from '../../model/steps/finding.ts'
import { hasBandwidthLimit, networkedPods } from '../../moves/in-place/network-needs.ts'
import { featuresLost } from '../../moves/stages/installed-values.ts'
import { keepsTunnel } from '../../moves/stages/native-routing.ts'
import { restoredValues } from './changes.ts'
import { clientsStaySeen, tunnelComesBack } from './tunnel-back.ts'

const checked = about('stages-undone', 'nothing that you have built on a stage ends with it')

const effects: Readonly<Record<string, string>> = {
  'gateway-unreachable': "these Services of Cilium's ingress or gateways stop answering",
  'proxy-unreachable': 'pods lose what these policies allow on layer 7 or by DNS name',
  'bandwidth-limit': 'nothing enforces the bandwidth limits of these workloads',
}

/** The names of the objects that a feature of these values serves. */
function served(facts: Facts, values: Values): string[] {
  // Cilium's operator starts no gateway and no ingress beside kube-proxy.
  const hasGateways = ['kubeProxyReplacement', 'nodePort.enabled'].some((path) => isOn(values, path))
  const limited = isOn(values, 'bandwidthManager.enabled') ? networkedPods(facts).filter(hasBandwidthLimit) : []
  return [
    ...namesOf('gateway-unreachable', hasGateways ? gatewayServices(facts, values) : []),
    ...namesOf('bandwidth-limit', limited.map(flowNameOf)),
  ]
}

/** The names of the objects that work with the present values, and not with the former ones. */
function lost(facts: Facts, present: Values, former: Values): string[] {
  const withoutProxy = (values: Values): Problem[] => [
    ...proxyRemoved(facts, values),
    ...placementProblems(facts, values),
  ]
  const already = withoutProxy(present)
  const isNew = (name: string, node?: string) =>
    !already.some(({ names, losses }) =>
      losses ? losses.some((one) => one.name === name && one.node === node) : names?.includes(name),
    )
  const cut = withoutProxy(former).flatMap(({ names = [], losses }) =>
    losses ? losses.flatMap(({ name, node }) => (isNew(name, node) ? name : [])) : names.filter((name) => isNew(name)),
  )
  const kept = new Set(served(facts, former))
  return [...new Set([...served(facts, present).filter((name) => !kept.has(name)), ...cut])]
}

/** The facts lack the objects of these features, so each counts as used. */
const unseen = ['bgpControlPlane', 'egressGateway', 'hostFirewall', 'clustermesh.config']

function featuresEnd({ inventory }: Situation, present: Values, former: Values): Finding[] {
  // The stage `native-routing` sets the egress gateway's flag for itself.
  const isOwners = (path: string) => path !== keepsTunnel || isOn(writtenValues(inventory.cilium), keepsTunnel)
  return featuresLost(present, former)
    .filter(({ feature }) => unseen.includes(feature) && isOwners(`${feature}.enabled`))
    .map(({ feature, effect }) =>
      checked.harms(
        namesOf('value-dropped', [`${feature}.enabled`]),
        `the rollback switches off ${feature}. If you have begun to use it, ${effect}`,
        'replace that feature first',
      ),
    )
}

/** For a rollback that keeps Cilium. What was so before the run only comes back. */
function builtSinceKept(run: Situation, now: Facts): Finding[] {
  const [present, former] = [installedValues(now), restoredValues(run.undone)]
  if (former === undefined) return []
  const { pods, services, cilium } = run.facts.kube
  const before = { ...now, kube: { ...now.kube, pods, services, cilium } }
  const known = new Set(lost(before, present, former))
  const names = lost(now, present, former).filter((name) => !known.has(name))
  const ofObjects = Object.entries(effects).flatMap(([harm, effect]) => {
    const objects = names.flatMap((name) => (name.startsWith(`${harm}:`) ? name.slice(harm.length + 1) : []))
    return harmTo(
      checked,
      harm,
      objects,
      `the rollback switches off a feature that you have begun to use since the run, so ${effect}`,
      'make these objects work without that feature first, or delete them',
    )
  })
  return [...ofObjects, ...featuresEnd(run, present, former)]
}

export const stagesCanGo: Rule = {
  checks: [checked],
  accepts: {
    'gateway-unreachable:NAMESPACE/SERVICE': "that Service of Cilium's ingress or of a gateway stops answering",
    'proxy-unreachable:NAMESPACE/NAME': 'pods lose what this policy allows on layer 7 or by DNS name',
    'bandwidth-limit:NAMESPACE/WORKLOAD': "the pods' bandwidth limits are no longer enforced",
    'value-dropped:KEY': 'the rollback switches off BGP, the egress gateway, the host firewall or a mesh',
  },
  about: ['restores-values'],
  reads: ['kube', 'installation', 'k3s', 'unit', 'host', 'network', 'netfilter', 'firewall', 'obstacles'],
  // The undo of a failed stage waits for nothing.
  when: ({ isAtRest, effects }) => isAtRest && !effects.has('switches-back') && !effects.has('uninstalls-cilium'),
  find: (now, run) => [tunnelComesBack, clientsStaySeen, builtSinceKept].flatMap((check) => check(run, now)),
  reason:
    'The undo of a stage switches its feature off. What was so before the run only comes back, so this rule looks at the objects, policies and firewall rules that are newer. It is not checked after a failed step.',
  remedy: 'Make these objects work without that feature, or delete them.',
  restsOn: { own: 'the rules that check the same change of values on the way forward' },
  examples: [{ in: 'rollback-of-stages', fires: { 'installed.bgpControlPlane.enabled': true }, remedy: 'undo' }],
}
