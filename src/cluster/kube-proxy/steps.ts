/** kube-proxy replaced: Cilium takes over Services on one wave of nodes after the other while kube-proxy still runs. */

import { bind } from '../../engine/model.ts'
import { hasCanary } from '../../inventory/roles.ts'
import type { Inventory } from '../../inventory/schema.ts'
import { ciliumAgentRecreated } from '../cilium/agents-restarted.ts'
import { guardedAgents } from '../cilium/guarded-steps.ts'
import { configProblem, sameValues, withServices } from '../cilium/routing-values.ts'
import { servicesByCilium } from '../cilium/values.ts'
import { presentRelease, valuesSteps } from '../cilium/values-steps.ts'
import { waves } from '../cilium/wave-steps.ts'
import type { Facts } from '../facts/facts.ts'
import { guardedRules } from '../guard/steps.ts'
import { clusterHealthy } from '../k3s/cluster-health.ts'
import { flagsInForce } from '../k3s/flag-checks.ts'
import { rollingFlags } from '../k3s/rolling-steps.ts'
import { kubeProxyRuns, withoutKubeProxy } from '../k3s/service-flags.ts'
import { netfilterPurged } from '../netfilter/purge.ts'
import { connectivityKept } from '../probes/connectivity.ts'
import { entrancesKept } from '../probes/ways-kept.ts'
import { about } from '../steps/finding.ts'
import { all, type Change, type Gate, isDone, minutes, phase } from '../steps/step.ts'

/** From here on nothing reads these rules. */
const removeRules: Change = guardedRules({
  kind: 'change',
  id: 'kube-proxy-rules',
  title: "Remove kube-proxy's rules",
  why: 'K3s leaves them, and nothing updates them. They would send connections from the node to pods that are gone.',
  operation: bind(
    {
      ...netfilterPurged,
      undo: { notNeeded: 'kube-proxy writes its rules again when the rollback restarts K3s with it' },
    },
    () => ({ owner: 'kube-proxy' as const }),
  ),
  targets: all,
  order: 'parallel',
  risk: 'none: Cilium serves every Service by now',
  timeoutMs: minutes(2),
})

function releaseOf(inventory: Inventory, facts: Facts) {
  const { release, before } = presentRelease(inventory, facts)
  return { release, before, after: withServices(before, servicesByCilium(facts)) }
}

/** Whether Cilium serves all Services, and nothing of kube-proxy is left. */
export function isReplaced(inventory: Inventory, facts: Facts): boolean {
  const { before, after } = releaseOf(inventory, facts)
  return (
    facts.kube.cilium.chart !== null &&
    sameValues(before, after) &&
    configProblem(facts.kube.cilium.config, after) === null &&
    !kubeProxyRuns(facts) &&
    isDone(facts, [removeRules])
  )
}

const served = (number: number): Gate => ({
  kind: 'gate',
  id: `served-${number}`,
  title: 'Services answer as before, from pods and from outside',
  why: 'New connections are opened to each kind of address.',
  reads: ['kube', 'sandboxes', 'reachability', 'entrances', 'etcd'],
  check: (facts, records) => [
    ...clusterHealthy(facts),
    ...connectivityKept(records.before ?? null, facts, 'warns'),
    ...entrancesKept(records.before ?? null, facts),
  ],
  timeoutMs: minutes(2),
})

export const clientsServed: Gate = {
  ...served(0),
  id: 'clients-served',
  title: 'Clients outside the cluster reach the same Services as before',
  reads: ['kube', 'entrances'],
  check: (facts, records) => entrancesKept(records.before ?? null, facts),
}

const proxyGone: Gate = {
  kind: 'gate',
  id: 'kube-proxy-gone',
  title: 'kube-proxy runs nowhere, and nothing of it is left',
  why: 'Flags and rules are read again.',
  reads: ['k3s', 'kube', 'netfilter', 'sandboxes'],
  check: (facts) => [
    ...flagsInForce(facts),
    isDone(facts, [removeRules])
      ? about("no node has kube-proxy's rules").fine('yes')
      : about("no node has kube-proxy's rules").blocks(
          'they are there again, so a kube-proxy still runs',
          'look for one outside K3s: kubectl get daemonsets -A',
        ),
  ],
  timeoutMs: minutes(2),
}

/** @param facts as read for the plan */
export function replacementPhases(inventory: Inventory, facts: Facts) {
  const { release, before, after } = releaseOf(inventory, facts)
  const outdated = facts.kube.cilium.agents.map(({ name }) => name)
  const { wayBack, values, strategy } = valuesSteps(
    { release, before, after },
    {
      wayBack: {
        title: 'On rollback: restart the agents, which leave Services to kube-proxy again',
        why: 'They read their values only when they start, so the former values must be back first.',
      },
      values: {
        id: 'services-values',
        why: hasCanary(inventory)
          ? 'The agents restart wave by wave, so that trouble shows on the canary.'
          : 'The agent restarts in the next step, under a guard.',
        risk: 'none: an agent that restarts by itself serves Services beside kube-proxy',
      },
    },
  )
  const takeOver = (nodes: readonly string[], number: number): Change =>
    guardedAgents({
      kind: 'change',
      id: `services-${number}`,
      title: `Let Cilium serve Services on ${nodes.join(', ')}`,
      why: 'Its agent restarts with the new values. kube-proxy still runs beside it.',
      operation: bind(ciliumAgentRecreated, () => ({ outdated })),
      targets: (now) => nodes.filter((name) => now.nodes[name] !== undefined),
      order: 'parallel',
      risk: 'an agent that crashes could cut its node off',
      timeoutMs: minutes(10),
      takesMs: 15_000,
      outage: {
        what: `connections from outside the cluster that are open through ${nodes.join(', ')}`,
        expectedMs: 1_000,
      },
    })
  return [
    phase('values', 'Prepare Cilium', [wayBack, values]),
    ...waves(inventory).map((nodes, index) =>
      phase(`services-${index + 1}`, `Services on ${nodes.join(', ')}`, [
        takeOver(nodes, index + 1),
        served(index + 1),
      ]),
    ),
    phase('kube-proxy-off', 'kube-proxy off', [
      ...rollingFlags(inventory, {
        id: 'kube-proxy-off',
        title: 'Switch kube-proxy off in K3s',
        flags: withoutKubeProxy,
        flannel: false,
      }),
      removeRules,
      proxyGone,
      strategy,
    ]),
  ]
}
