/** What the nodes' program does to a node's own network, in every kind of move: node-program/internal/host. Each is safe to repeat. */
import { z } from 'zod'
import { asking, nothing, request } from '../../access/program/request.ts'

const plain = request(nothing, nothing)

export const hostRequests = {
  /** Tries from a systemd unit what a guard and a keeper do there. Changes nothing. */
  'try-needs': request(nothing, z.object({ unmet: z.array(z.string().max(400)).max(20) })),
  /**
   * Removes what an uninstalled Cilium left in the kernel and on disk, except its iptables chains. CNI configurations that it
   * renamed get their names back. `kept`: paths that were there before it. Fails if a link of Cilium's is still there at the end.
   */
  'cilium-leftovers': request(
    z.object({ files: z.array(z.string()).readonly(), kept: z.array(z.string()).readonly() }),
    nothing,
  ),
  /** Deletes the table `raw` of nftables if nothing is in it. */
  'empty-raw-table': plain,
  /** Each is `NAME VALUE`. Only one that still has Cilium's value is set. */
  'restore-sysctls': request(z.object({ saved: z.array(z.string()) }), nothing),
  /** Makes the agent write the policy maps of all pods again. That opens them for about two seconds. */
  'apply-policies-again': plain,
  /** The copy of Cilium's direct routes that stands in while an agent starts. */
  'copy-routes': plain,
  'drop-copied-routes': plain,
  /** Takes the programs that serve Services off the node's devices. */
  'free-devices': plain,
  /** Makes every running pod one of this CNI network, with portmap's rules for its host ports. */
  'portmap-again': request(z.object({ network: z.string() }), nothing),
  /** The running pods that were moved in place, by whether they have Cilium's MTUs and routes. Changes nothing. */
  'look-at-moved': request(nothing, z.object({ like: z.array(z.string()), unlike: z.array(z.string()) })),
  /** Gives them those. */
  'repair-pods': plain,
}

export const askHost = asking(hostRequests)
