/**
 * For an emergency: a rolling change of Cilium's routing stopped half-way, or somebody patched cilium-config, and pods on
 * different nodes do not reach each other. Brings release, ConfigMap and all agents back to a VXLAN tunnel, all at once. Only the
 * API and the nodes must answer.
 *
 * The usual advice is to patch two keys of the ConfigMap and delete the agents. This runbook does more, because an agent with a
 * tunnel exits when auto-direct-node-routes is left in the ConfigMap, and because the next upgrade of the release would undo the
 * patch. It also lets Cilium replace kube-proxy if K3s runs with disable-kube-proxy: otherwise Services would stop.
 */
import { defineRunbook, phase } from '../src/library/authoring.ts'
import { builtin, isRouted } from '../src/library/steps.ts'
import { changeRouting, checkRouting, evidenceBefore, quiet, safety, verification } from './shared.ts'

export const ciliumRevertToVxlan = defineRunbook({
  name: 'cilium-revert-to-vxlan',
  description: 'Emergency: bring nodes with mixed routing, or a patched ConfigMap, back to a VXLAN tunnel, all at once',
  startsFrom: ['cilium', 'both'],
  phases: () => [
    evidenceBefore,
    safety,
    quiet,
    changeRouting('repaired'),
    checkRouting('repaired'),
    phase('validate', 'Validate', [builtin.unquiet(), verification]),
  ],
  finished: (context) => isRouted(context, 'repaired'),
})
