/** A host may allow over SSH what it forbids a systemd unit, as SELinux does. A guard and a keeper would then fail when they are needed. */
import { FailedError } from '../../base/errors.ts'
import { bind, type Operation } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { StepTable } from '../../model/steps/declare.ts'
import { minutes, onEveryNode } from '../../model/steps/step.ts'
import type { World } from '../../model/steps/world.ts'
import { askHost } from './requests.ts'

const needsTried: Operation<Facts, World, undefined, { tries: true }> = {
  name: 'host.needs-tried',
  reads: [],
  diff: () => ({ tries: true }),
  predict: (facts) => facts,
  fingerprint: () => null,
  render: () => ({
    summary:
      "test whether a systemd unit may use netlink, BPF, iptables and migrate's files, in a separate network namespace",
  }),
  apply: async () => {},
  // Here, so that a resumed run tries it again.
  async verify({ nodes }, target) {
    const { unmet } = await askHost(nodes.get(target), 'try-needs', {}, { mode: 'read', timeoutMs: 60_000 })
    if (unmet.length === 0) return
    throw new FailedError(`on ${target}, a systemd unit can't ${unmet.join('; and ')}`, {
      host: target,
      next: `Look for a denial on ${target}: journalctl -k -g 'avc|apparmor'. Then allow what was denied`,
    })
  },
  undo: { notNeeded: 'the test changes nothing' },
}

export const hostSteps = {
  'needs-tried': {
    ...onEveryNode,
    title: "Check on each node that systemd units may do what migrate's services need",
    why: 'SELinux or AppArmor may deny a systemd unit something that works over SSH.',
    operation: bind(needsTried, () => undefined),
    undoWhileDown: 'goes-on',
    risk: 'none: the test leaves nothing on the node',
    timeoutMs: minutes(10),
  },
} satisfies StepTable
