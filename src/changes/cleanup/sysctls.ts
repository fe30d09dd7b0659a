/** The sysctls that Cilium changes get their former values in a rollback. */

import { askHost } from '../../cluster/host/requests.ts'
import { isOn, type Values } from '../../cluster/values/paths.ts'
import { valueAt } from '../../cluster/values/value-checks.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { rollbackOnly } from '../../model/steps/declare.ts'
import { onRollback } from '../../model/steps/on-rollback.ts'
import { minutes, onEveryNode } from '../../model/steps/step.ts'
import type { World } from '../../model/steps/world.ts'

/*
 * An agent never takes a sysctl back. A guard and a rollback restore those that still have Cilium's value. Source:
 * Cilium 1.19.4 pkg/datapath/loader/base.go, pkg/datapath/linux/bandwidth/bandwidth.go, tools/sysctlfix/main.go.
 */

/** Which of those in sysctls.sh an agent sets. A run may last days, and what a person sets meanwhile must stay. */
const groups: readonly [names: RegExp, isSetWith: (values: Values) => boolean][] = [
  [/\.(all\.rp_filter|fib_multipath_use_neigh|ip_early_demux|timer_migration|bpf_jit_enable)$/, () => true],
  [/\.ip_local_reserved_ports$/, (values) => isOn(values, 'kubeProxyReplacement') || isOn(values, 'nodePort.enabled')],
  [/\.(netdev_max_backlog|somaxconn|default_qdisc|tcp_\w+)$/, (values) => isOn(values, 'bandwidthManager.enabled')],
  [/\.tcp_(congestion_control|slow_start_after_idle)$/, (values) => isOn(values, 'bandwidthManager.bbr')],
  [/^net\.ipv6\./, (values) => isOn(values, 'ipv6.enabled')],
  [/\.fb_tunnels_only_for_init_net$/, (values) => valueAt(values, 'loadBalancer.dsrDispatch') === 'ipip'],
]

/** @param before null: no Cilium ran */
const newlySet = (before: Values | null, after: Values): RegExp[] =>
  groups.filter(([, isSetWith]) => isSetWith(after) && !(before && isSetWith(before))).map(([names]) => names)

type Sysctls = Record<string, string>

export const sysctlsOf = (facts: Facts, node: string): Sysctls => facts.nodes[node]?.kernel?.sysctls ?? {}

/** Those of `saved` that an agent sets with the values `after`, and not with `before`. */
export function changedBy(before: Values | null, after: Values, saved: Sysctls): Sysctls {
  const patterns = newlySet(before, after)
  return Object.fromEntries(Object.entries(saved).filter(([name]) => patterns.some((names) => names.test(name))))
}

/** An agent that still has the new values would set them again. */
export async function restoreSysctls(world: World, node: string, saved: Sysctls): Promise<void> {
  const lines = Object.entries(saved).map(([name, value]) => `${name} ${value}`)
  if (lines.length === 0) return
  await askHost(world.nodes.get(node), 'restore-sysctls', { saved: lines }, { mode: 'write', timeoutMs: 30_000 })
}

/** It stands before the step that restarts the agents on rollback, so a rollback does this when they have their former values. */
export const sysctlsRollback = (before: Values, after: Values) =>
  rollbackOnly({
    title: 'restore the sysctls that the agents have changed',
    why: 'A Cilium agent never resets a sysctl that it has changed, such as the list of reserved ports.',
    operation: onRollback({
      name: 'cilium.sysctls-way-back',
      reads: ['kernel'],
      note: (facts, target) => changedBy(before, after, sysctlsOf(facts, target)),
      how: 'restore the sysctls that Cilium changed because of its new Helm values',
      run: (world, target, saved) => restoreSysctls(world, target, saved),
    }),
    ...onEveryNode,
    timeoutMs: minutes(1),
    when: () => newlySet(before, after).length > 0,
  })
