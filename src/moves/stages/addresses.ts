/** The values that decide who has the LoadBalancer addresses. ../../changes/load-balancer/ moves the addresses themselves. */

import { isDeepStrictEqual } from 'node:util'
import { addressesToMove } from '../../changes/load-balancer/origin.ts'
import { releaseOf } from '../../changes/release/release-change.ts'
import { dropsOtherPorts } from '../../cluster/cilium/release-table.ts'
import { serviceLbRuns } from '../../cluster/k3s/service-flags.ts'
import {
  argsOf,
  claimsAddresses,
  protectingValues,
  servicesAtNodes,
  sparesNodes,
} from '../../cluster/values/node-addresses.ts'
import { isOn, taken, withValue } from '../../cluster/values/paths.ts'
import { type StageDefinition, servesServices } from './stage.ts'

/** First, because without kube-proxy every release from 1.19 on needs it. */
export const nodeAddresses: StageDefinition = {
  id: 'node-addresses',
  plan(context) {
    const lacking = protectingValues(context.facts, { version: releaseOf(context).version, values: context.now })
    const isWanted = context.end.defaultLBServiceIPAM === 'none' || addressesToMove(context) === 'ServiceLB'
    if (!claimsAddresses(context.now) || !('defaultLBServiceIPAM' in lacking) || !isWanted) return null
    const title = 'Let pods reach the nodes while ServiceLB runs'
    return { title, values: { ...context.now, ...lacking }, isTested: false }
  },
}

/** After the others, because an agent that restarts stops announcing. */
export const addresses: StageDefinition = {
  id: 'addresses',
  plan(context) {
    if (!servesServices(context.now) || !isOn(context.end, 'l2announcements.enabled')) return null
    const values = taken(context.now, context.end, ['l2announcements', 'defaultLBServiceIPAM', 'enableLBIPAM'])
    const from = addressesToMove(context)
    const isUnread = Boolean(context.facts.balancers?.error)
    if (from === null && !isUnread && isDeepStrictEqual(values, context.now)) return null
    // A pool is `from` ServiceLB also on a cluster that never had it.
    const isAtNodes =
      from === 'ServiceLB' && (serviceLbRuns(context.facts) || servicesAtNodes(context.facts).length > 0)
    const moves = from === 'MetalLB' || isAtNodes
    return {
      title: moves
        ? `Move the LoadBalancer addresses from ${from} to Cilium`
        : `L2 announcements${from ? ' with a pool' : ''}`,
      values:
        isAtNodes && dropsOtherPorts(releaseOf(context).version) && !argsOf(values).includes(sparesNodes)
          ? { ...values, extraArgs: [...argsOf(values), sparesNodes] }
          : values,
      isTested: from !== null,
      // Without a pool and a policy, these values change no packet's way.
      canShare: from !== null || !isUnread,
      ...(from !== null && { takesOver: from }),
    }
  },
}

export const addressesAlone: StageDefinition = {
  id: 'addresses-alone',
  plan({ now, end }) {
    if (!argsOf(now).includes(sparesNodes) || argsOf(end).includes(sparesNodes)) return null
    const args = argsOf(now).filter((one) => one !== sparesNodes)
    return {
      title: 'Remove the setting that protected ServiceLB addresses',
      values: withValue(now, 'extraArgs', args.length === 0 ? undefined : args),
      isTested: true,
      canShare: true,
      outage: { what: 'LoadBalancer addresses, while the agent that announces them restarts', expectedMs: 20_000 },
    }
  },
}
