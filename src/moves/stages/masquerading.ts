/** Cilium's programs take over from netfilter: first its masquerading, then the routing on the node. */

import { mustWrite, script } from '../../access/ssh/run.ts'
import { shellFile } from '../../base/shell-file.ts'
import { ciliumPodRange } from '../../cluster/cilium/kept-range.ts'
import { taken } from '../../cluster/values/paths.ts'
import { inForce } from '../../cluster/values/usual-defaults.ts'
import { valueAt } from '../../cluster/values/value-checks.ts'
import { mergeValues } from '../../cluster/values/values.ts'
import { bind, type Operation } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { type PlanningContext, type StepTable, withOptions } from '../../model/steps/declare.ts'
import { minutes, onEveryNode } from '../../model/steps/step.ts'
import type { World } from '../../model/steps/world.ts'
import { masqueradedIpv6 } from './cuts.ts'
import { devicePaths, isOnlySettings } from './settings.ts'
import { masquerades, routesInBpf, type Stage, type StageDefinition, stage } from './stage.ts'

export const masquerading: StageDefinition = {
  id: 'masquerading',
  plan({ now, end }) {
    if (masquerades(now) || !masquerades(end)) return null
    // Packets are then masqueraded only on Cilium's devices.
    const values = mergeValues(taken(now, end, devicePaths(now, end)), {
      bpf: { masquerade: valueAt(end, 'bpf.masquerade'), hostLegacyRouting: true },
    })
    return { title: 'eBPF masquerading', values, isTested: true, canShare: isOnlySettings }
  },
}

export const hostRouting: StageDefinition = {
  id: 'host-routing',
  plan: ({ now, end }) =>
    routesInBpf(now) || !routesInBpf(end)
      ? null
      : {
          title: 'eBPF host routing',
          values: taken(now, end, ['bpf.hostLegacyRouting']),
          isTested: true,
        },
}

interface Masquerade {
  isThere: boolean
  /** The pod range. */
  pods: string
  /** Packets to this range keep their source. */
  notTo: string
  /** The pods' other range, if it is masqueraded. */
  ipv6?: string
}

const ruleScript = shellFile(import.meta.url, './masquerade.sh')

async function set(world: World, node: string, { isThere, pods, notTo, ipv6 }: Masquerade): Promise<void> {
  for (const ranges of [[pods, notTo], ...(ipv6 ? [[ipv6, ipv6]] : [])])
    await mustWrite(
      world.nodes.get(node),
      script('masquerade', ruleScript, [isThere ? 'add' : 'delete', ...ranges]),
      60_000,
    )
}

/** The script looks whether the rule is there, so this is always a change. */
const masqueradeMeanwhile: Operation<Facts, World, Masquerade, Masquerade> = {
  name: 'stage.masquerade',
  reads: [],
  diff: (_facts, _target, wanted) => wanted,
  predict: (facts) => facts,
  fingerprint: (change) => ({ ...change }),
  render: ({ isThere, pods, notTo }) => ({
    summary: `${isThere ? 'add' : 'delete'} the rule in nat POSTROUTING that masquerades packets from ${pods}, except to ${notTo}`,
  }),
  apply: (world, target, change) => set(world, target, change),
  verify: async () => {},
  undo: {
    how: 'delete the rule again, or add it again if this step deleted it',
    run: (world, target, change) => set(world, target, { ...change, isThere: !change.isThere }),
  },
}

function masqueradeRule({ inventory, facts, stage }: PlanningContext & { stage: Stage }, isThere: boolean) {
  const pods = ciliumPodRange(facts, inventory.cilium.move)
  const notTo = String(stage.values.ipv4NativeRoutingCIDR || pods)
  const ipv6 = masqueradedIpv6(facts, stage.values)
  return {
    ...onEveryNode,
    operation: bind(masqueradeMeanwhile, () => ({ isThere, pods, notTo, ...(ipv6 && { ipv6 }) })),
    risk: 'none',
    timeoutMs: minutes(1),
    when: () =>
      masquerades(stage.values) &&
      !masquerades(stage.before) &&
      inForce(stage.values, 'enableIPv4Masquerade') !== false,
  } as const
}

export const masqueradingSteps = {
  'stage-rule-added': withOptions({ stage }, { undoneIn: 'leftovers' }, (given) => ({
    ...masqueradeRule(given, true),
    title: "Add a temporary rule that masquerades the pods' packets",
    why: 'A Cilium agent removes its own iptables rule seconds before its eBPF programs start to masquerade.',
  })),

  'stage-rule-gone': withOptions({ stage }, { undoneIn: 'leftovers' }, (given) => ({
    ...masqueradeRule(given, false),
    title: 'Delete the temporary masquerading rule',
    why: "Cilium's programs masquerade on every node now.",
  })),
} satisfies StepTable
