/** Whether a run understands K3s' flags, and can set its own. */
import { flannelOn, withoutFlannel } from '../../cluster/flannel/flags.ts'
import { allKnown, flagsEditable, flagsSupported, writable } from '../../cluster/k3s/flag-checks.ts'
import { withoutKubeProxy } from '../../cluster/k3s/service-flags.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { Rule } from '../../model/rules/rule.ts'
import { idleFlags } from './uplink.ts'

const otherFlags = ({ nodes }: Facts): string[] =>
  Object.values(nodes).flatMap(({ k3s }) => k3s.otherFlags?.map(({ name }) => name) ?? [])

export const flagsKnown: Rule = {
  checks: [allKnown],
  about: ['ends-flannel', 'ends-kube-proxy'],
  step: 'k3s-as-expected',
  reads: ['k3s', 'kube'],
  // The flags of the plan have passed pre-flight, perhaps that of another release.
  find: (now, { inventory, facts, made }) =>
    flagsSupported(now, [
      ...inventory.k3s.harmlessFlags,
      ...idleFlags(now),
      ...(made.length > 0 ? otherFlags(facts) : []),
    ]),
  reason:
    'A rule judges each flag of K3s, or the flag is known not to concern the network. The effect of any other flag is unknown.',
  remedy:
    'Remove a flag that is not supported. If an unknown flag does not affect the network, list it under `k3s.harmlessFlags`.',
  restsOn: { source: 'K3s v1.37.4, pkg/cli/cmds/server.go' },
  examples: [
    {
      fires: { 's1.k3s.otherFlags': [{ name: 'brand-new', from: 'config.yaml' }] },
      remedy: { 'inventory.k3s.harmlessFlags': ['brand-new'] },
    },
  ],
}

export const flagsWritable: Rule = {
  checks: [writable],
  about: ['ends-flannel', 'starts-flannel', 'ends-kube-proxy'],
  step: 'k3s-as-expected',
  reads: ['unit', 'k3s', 'kube'],
  when: ({ isIncident }) => !isIncident,
  onlyAtStart: true,
  find: (now, { effects }) =>
    flagsEditable(now, (server) => ({
      ...(effects.has('starts-flannel') && flannelOn.wanted(now, server)),
      ...(effects.has('ends-flannel') && withoutFlannel),
      ...(effects.has('ends-kube-proxy') && withoutKubeProxy),
    })),
  reason:
    "A run writes its flags into a drop-in, or edits an argument in K3s' unit. It may do so while K3s is stopped, so it must be certain beforehand that it can.",
  remedy: "Move the flag into K3s' `config.yaml`, in a folder that can be written.",
  restsOn: { own: "the steps that edit K3s' flags" },
  examples: [{ fires: { 's1.k3s.readOnly': ['/etc/rancher/k3s/config.yaml.d'] }, remedy: 'undo' }],
}
