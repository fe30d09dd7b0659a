/** Cilium's bandwidth manager takes over the limits that K3s enforced with a CNI plugin. */

import { isPlainQueue } from '../../cluster/host/network.ts'
import { flowNameOf } from '../../cluster/pods/workload.ts'
import { devicesOf } from '../../cluster/values/devices.ts'
import { isOn, taken, type Values } from '../../cluster/values/paths.ts'
import type { Finding } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { Rule } from '../../model/rules/rule.ts'
import { type PlanningContext, type StepTable, withOptions } from '../../model/steps/declare.ts'
import { about, firstFew, harmTo, namesOf, onEachNode, readAgain } from '../../model/steps/finding.ts'
import { minutes } from '../../model/steps/step.ts'
import { hasBandwidthLimit, networkedPods } from '../in-place/network-needs.ts'
import { isMoved, runAtEnd, runAtStart } from './as-run.ts'
import { changesUnder } from './settings.ts'
import { type StageDefinition, stage } from './stage.ts'

/*
 * The plugin's ingress queue has the place of Cilium's clsact, so adoption deletes it and a rollback adds it again. Its
 * interface bwp…, and the fq queues of the manager, stay until the node boots. Without fq the agent exits.
 */

const enabled = 'bandwidthManager.enabled'
/** An agent sets it to fq. One that can't read it, as in a container, runs without the manager. */
const queue = 'net.core.default_qdisc'

const kernelCheck = about('bandwidth-kernel', 'the kernel has what the bandwidth manager needs')

function kernelsFit(facts: Facts, values: Values): Finding[] {
  const needed = ['NET_SCH_FQ', ...(isOn(values, 'bandwidthManager.bbr') ? ['TCP_CONG_BBR'] : [])]
  return onEachNode(facts, 'kernel', kernelCheck, ({ config, sysctls }, here, { name }) => {
    // Every kernel that runs Cilium has NET_SCHED. Facts of earlier releases have none of these options.
    if (config?.options.NET_SCHED === undefined)
      return here.unsure("the kernel's options are not known", config === null ? undefined : readAgain)
    if (sysctls[queue] === undefined)
      return here.warns(
        `${name} has no ${queue}, as in a container. Cilium's agent there switches the bandwidth manager off, and enforces no limit`,
        'run pods that need a limit on other nodes',
      )
    const lacking = needed.filter((option) => config.options[option] === undefined)
    return here.blocksIf(
      lacking.length === 0
        ? null
        : `the kernel lacks ${lacking.map((one) => `CONFIG_${one}`).join(' and ')}, so Cilium's agent would exit`,
      'boot a kernel that has these options, or remove bandwidthManager from your values',
    )
  })
}

const congestionCheck = about('congestion-kept', "the nodes keep TCP's congestion control")

/** An agent with the manager sets it to bbr or cubic, for all programs of its node: Cilium's bandwidth.go. */
const congestion = 'net.ipv4.tcp_congestion_control'

function congestionKept(facts: Facts, start: Values, end: Values): Finding[] {
  const next = 'cubic'
  if (isOn(end, 'bandwidthManager.bbr') || isOn(start, enabled)) return []
  return onEachNode(facts, 'kernel', congestionCheck, ({ sysctls }, here, { name }) => {
    if ((sysctls[congestion] ?? next) === next) return []
    return here.harms(
      namesOf('congestion-control', [name]),
      `the bandwidth manager would change ${congestion} on ${name} from ${sysctls[congestion]} to ${next}`,
      'to keep BBR, write bandwidthManager.bbr: true, which needs eBPF host routing. Or remove bandwidthManager from your values',
    )
  })
}

const queueCheck = about('queue-kept', 'the nodes keep their queue discipline')

/** An agent replaces the default queue, and all queues of each of its devices: Cilium's bandwidth/ops.go. */
function queuesKept(facts: Facts, start: Values, end: Values): Finding[] {
  return onEachNode(facts, 'network', queueCheck, (_network, here, node) => {
    const managed = isOn(start, enabled) ? devicesOf(node, start) : []
    const byDefault = node.kernel?.sysctls[queue] ?? 'fq'
    const lost = [
      ...(isOn(start, enabled) || isPlainQueue(byDefault) ? [] : [`${byDefault} (the default)`]),
      ...devicesOf(node, end).flatMap((link) =>
        link.shaper === undefined || managed.includes(link) ? [] : `${link.shaper} (${link.name})`,
      ),
    ]
    if (lost.length === 0) return []
    return here.harms(
      namesOf('queue-replaced', [node.name]),
      `the bandwidth manager would replace the queue discipline ${firstFew(lost)} on ${node.name} by a plain fq`,
      'remove bandwidthManager from your values',
    )
  })
}

const limitsCheck = about('bandwidth-limits', 'the bandwidth limits of pods stay enforced')

/** On flannel, the move's own check names the limits that end. */
function limitsEnd(context: PlanningContext, facts: Facts): Finding[] {
  const wasOn = isMoved(context.facts) && isOn(runAtStart(context), enabled)
  const limited = wasOn ? [...new Set(networkedPods(facts).filter(hasBandwidthLimit).map(flowNameOf))] : []
  const what = "without Cilium's bandwidth manager, nothing enforces the bandwidth limits of these workloads"
  return harmTo(limitsCheck, 'bandwidth-limit', limited, what, `write ${enabled}: true`)
}

/** It has a restart of its own, because an agent replaces the queue of each interface. */
export const bandwidth: StageDefinition = {
  id: 'bandwidth',
  plan(context) {
    if (!changesUnder(context, ['bandwidthManager'])) return null
    const values = taken(context.now, context.end, ['bandwidthManager'])
    return { title: `The bandwidth manager${isOn(values, enabled) ? '' : ' is switched off'}`, values, isTested: false }
  },
  effects: ['changes-bandwidth'],
}

export const bandwidthManagerFits: Rule = {
  checks: [kernelCheck, congestionCheck, queueCheck, limitsCheck],
  accepts: {
    'congestion-control:NODE': "TCP's congestion control on that node changes to `cubic`",
    'queue-replaced:NODE': "`fq` replaces that node's queue discipline",
    'bandwidth-limit:NAMESPACE/WORKLOAD': "the pods' bandwidth limits are no longer enforced",
  },
  about: ['changes-bandwidth'],
  step: 'stages-fit',
  reads: ['kube', 'host', 'kernel', 'network'],
  find(now, run) {
    const [start, end] = [runAtStart(run), runAtEnd(run)]
    if (!isOn(end, enabled)) return limitsEnd(run, now)
    return [...kernelsFit(now, end), ...congestionKept(now, start, end), ...queuesKept(now, start, end)]
  },
  reason:
    "An agent with the bandwidth manager exits without `CONFIG_NET_SCH_FQ`. It gives each interface the queue `fq`, also in place of a shaper such as `cake`. It sets TCP's congestion control to `cubic`, or with `bandwidthManager.bbr` to BBR. Without the manager, nothing enforces the pods' limits.",
  remedy: 'Leave `bandwidthManager` as it is, or boot a kernel that has the options.',
  restsOn: { source: 'Cilium v1.19.6, pkg/datapath/linux/bandwidth/bandwidth.go and ops.go' },
  examples: [
    {
      fires: { 'values.bandwidthManager.enabled': true, 's1.kernel.sysctls': { [congestion]: 'bbr' } },
      remedy: { 'values.bandwidthManager': undefined },
    },
  ],
}

const managerCheck = about('bandwidth-manager', 'the bandwidth manager runs')

export const bandwidthSteps = {
  'stage-paced': withOptions({ stage }, ({ stage: { values } }) => ({
    kind: 'gate',
    title: 'The bandwidth manager runs on every node',
    why: 'If a Cilium agent cannot use the bandwidth manager, it only logs that, and enforces no limit.',
    reads: ['kernel'],
    check: (facts) =>
      onEachNode(facts, 'kernel', managerCheck, ({ sysctls }, here) =>
        sysctls[queue] === 'fq'
          ? here.fine(`${queue} is fq`)
          : here[sysctls[queue] === undefined ? 'warns' : 'blocks'](
              `${queue} is ${sysctls[queue] ?? 'absent'}, so Cilium's agent has switched the bandwidth manager off. No limit is enforced on this node`,
              "look for 'bandwidth manager' in the log of that node's Cilium agent",
            ),
      ),
    timeoutMs: minutes(1),
    when: () => isOn(values, enabled),
  })),
} satisfies StepTable
