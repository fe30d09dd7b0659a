/**
 * One stage that changes Cilium's routing from tunnel to native or back, whoever installed Cilium. All agents restart at once:
 * nodes in different modes exchange no pod packets (cilium#9680, #36968). With eBPF host routing, your-cilium avoids this gap.
 * kube-proxy, or its replacement, stays: native routing works with both, and a change would break connections to Services.
 */
import { defineRunbook, phase, z } from '../src/library/authoring.ts'
import { builtin, isRouted } from '../src/library/steps.ts'
import { changeRouting, evidenceBefore, quiet, safety, verification } from './shared.ts'

const goal = 'routing'

export const routingModeChange = defineRunbook({
  name: 'routing-mode-change',
  description: "Change Cilium's routing from tunnel to native or back, on all nodes at once",
  startsFrom: ['cilium', 'both'],
  options: z.object({ to: z.enum(['native', 'tunnel']).describe('how packets of pods reach other nodes') }),
  phases: ({ options: { to } }) => [
    phase('checks', 'Checks', [
      builtin['inventory-complete']({ goal }),
      builtin['cluster-whole']({ goal }),
      builtin['release-fits']({ values: to }),
      to === 'native' ? builtin['network-fits']() : [],
      builtin['nobody-interferes']({ goal }),
      builtin['agents-can-start'](),
      builtin['clients-known'](),
    ]),
    evidenceBefore,
    safety,
    quiet,
    ...changeRouting(to),
    phase('validate', 'Validate', [builtin.unquiet(), verification]),
  ],
  finished: (context) => isRouted(context, context.options.to),
})
