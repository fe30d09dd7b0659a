/** Without kube-proxy, Cilium serves host ports itself, and the portmap plugin goes. */
import { z } from 'zod'
import { flannelNetwork } from '../../cluster/flannel/names.ts'
import { askHost } from '../../cluster/host/requests.ts'
import type { Values } from '../../cluster/values/paths.ts'
import { valueAt } from '../../cluster/values/value-checks.ts'
import type { Outage } from '../../engine/model.ts'
import { onRollback } from '../../model/steps/on-rollback.ts'

/*
 * Nothing would remove portmap's rules when a pod ends, so the stage removes them all. ServiceLB's address and its pod's
 * host port are one entry, which a starting agent writes twice in any order. The last write wins, also after a change
 * of the Service. That this is why a restart may end connections is inferred.
 */

export const hasPortmap = (values: Values): boolean => valueAt(values, 'cni.chainingMode') === 'portmap'

/** With any restart of agents that serve Services. */
export const hostPortConnectionsEnd: Outage = {
  what: "open connections from outside the cluster to host ports and ServiceLB's addresses. These connections may break",
  expectedMs: 1_000,
}

/** @param values those with portmap */
export const portmapRollback = (values: Values) => ({
  ...onRollback({
    name: 'stage.portmap-way-back',
    reads: [],
    note: () => ({ network: valueAt(values, 'extraConfig.cni-config') === undefined ? 'portmap' : flannelNetwork }),
    how: "write portmap's rules for every running pod with a host port, also for pods that started meanwhile",
    async run(world, target, { network }) {
      await askHost(world.nodes.get(target), 'portmap-again', { network }, { mode: 'write', timeoutMs: 120_000 })
    },
  }),
  undoUses: z.object({ remember: z.object({ network: z.enum(['portmap', flannelNetwork]) }) }),
})
