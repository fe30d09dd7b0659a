import { hostNetworkRules } from '../../cluster/policies/host-network-rules.ts'
import { workloadName } from '../baseline/observed/pod-lives.ts'
import type { Cause } from './diagnosis.ts'
import { fixesFor } from './host-network-policies.ts'

/** A policy knows a source by its pod's address, but a hostNetwork pod sends from its node's. */
export const hostNetworkTarpit: Cause = {
  id: 'host-network-tarpit',
  title: 'a NetworkPolicy selects hostNetwork pods by label, and that never matches',
  what: "The policy allows pods by label, but all those pods use the host network. Their packets come from a node's address, so they reach backends on their own node, and none on other nodes. A proxy waits for such a backend and then tries the next, so its requests are either fast or take seconds.",
  move: 'keeps-it',
  explains: ({ policies }) => policies === 'mean-to-allow',
  disproof: 'the connections still fail after fix 1 is applied',
  advice: (explained, { facts }) =>
    hostNetworkRules({ facts })
      .filter(({ sources, backends }) =>
        explained.some(
          ({ client, server }) =>
            sources.some((pod) => workloadName(pod) === client) && backends.some((pod) => workloadName(pod) === server),
        ),
      )
      .flatMap((rule) => fixesFor(facts, rule)),
  source:
    'How my NetworkPolicy turned ingress-nginx into a 5-second tarpit (field report); docs/policies.md#pods-on-the-host-network; cilium#14989',
}
