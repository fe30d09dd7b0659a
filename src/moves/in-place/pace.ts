/** The times of a switch, from what was measured on its nodes. Pure. The reasons: README.md#time */
import { duration } from '../../base/duration.ts'
import type { Finding } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { about, type Check, firstFew } from '../../model/steps/finding.ts'
import type { Network } from './facts.ts'

/*
 * Just before a switch, each node's round trip is measured in turn, and then on all at once how long it takes to read
 * its connections. Both answers have the node's uptime, and an answer can only be late, so the less late one gives its
 * clock.
 */

/** A node that takes longer to answer counts as lost. */
export const answerMs = { least: 5_000, most: 8_000 }
/** The lease. The longest leaves 2 s of P18 for the switch back; node-program/internal/lease knows it too. */
export const holdMs = { least: 10_000, most: 13_000 }
/** From the request to the moment. A switch back does not wait long for a slow node, which is late then. */
const longestLeadMs = { cilium: 30_000, flannel: 8_000 }

export interface NodePace {
  node: string
  /** The node's uptime less this machine's time. The nodes' wall clocks need not agree. */
  offsetMs: number
  /** From sending a command to its answer, without the time of its work. */
  commandMs: number
  /** How long before the moment the node must begin to hand its connections over. */
  aheadMs: number
}

export interface Timing {
  leadMs: number
  /** How long after the moment a node may still switch. */
  lateMs: number
  answerMs: number
  holdMs: number
}

const within = (ms: number, { least, most }: typeof answerMs): number => Math.min(Math.max(ms, least), most)
const leadOf = ({ commandMs, aheadMs }: NodePace): number => 2 * commandMs + aheadMs

export function timingOf(paces: readonly NodePace[], network: Network): Timing {
  // The probes make a node several times slower than it was just before.
  const forAnswerMs = within(10 * Math.max(0, ...paces.map(({ commandMs }) => commandMs)), answerMs)
  return {
    leadMs: Math.min(Math.max(0, ...paces.map(leadOf)), longestLeadMs[network]),
    lateMs: forAnswerMs - 2_000,
    answerMs: forAnswerMs,
    holdMs: holdMs.least + forAnswerMs - answerMs.least,
  }
}

/** @returns null: all can switch to Cilium, and renew their leases in time */
export function whyTooSlow(paces: readonly NodePace[]): string | null {
  const mostCommandMs = answerMs.most / 2
  const reasons = paces.flatMap((pace) => {
    if (pace.commandMs > mostCommandMs)
      return `${pace.node} takes ${duration(pace.commandMs)} to answer a command, and the limit is ${duration(mostCommandMs)}`
    return leadOf(pace) > longestLeadMs.cilium
      ? `${pace.node} needs ${duration(leadOf(pace))} to prepare the switch, and the limit is ${duration(longestLeadMs.cilium)}`
      : []
  })
  return reasons.length === 0 ? null : firstFew(reasons)
}

/** To go back by itself, a node runs iptables once for each family. It begins 1.5 s before its lease ends, and has 2 s after that. */
const mostStartMs = 1_500

export const quickEnough: Check = about('handover-pace', 'the node is quick enough for a safe switch to Cilium')

/** Says nothing of a node whose facts lack the time: the switch measures every node again, and waits for one that is too slow. */
export function nodesQuick(facts: Facts): Finding[] {
  return Object.values(facts.nodes).flatMap(({ name, host: { startMs: costMs } }) => {
    if (costMs === undefined) return []
    const here = quickEnough.on(name)
    return costMs <= mostStartMs
      ? here.fine(`the node starts a program within ${mostStartMs} ms`)
      : here.blocks(
          `the node takes ${costMs} ms to start a program, and the limit is ${mostStartMs} ms. If the switch to Cilium failed, the node would not be back on flannel within 15 s`,
          `take load off ${name}, or give it more CPU, and plan again. Or choose a move that restarts the pods: set cilium.podCidr to a free range, such as 10.52.0.0/16`,
        )
  })
}
