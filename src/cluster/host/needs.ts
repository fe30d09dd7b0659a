/** A host may allow over SSH what it forbids a systemd unit, as SELinux does. A guard and a keeper would then fail when they are needed. */
import { FailedError } from '../../base/errors.ts'
import { bind, type Operation } from '../../engine/model.ts'
import type { Facts } from '../facts/facts.ts'
import type { StepTable } from '../steps/declare.ts'
import { minutes, onEveryNode } from '../steps/step.ts'
import type { World } from '../steps/world.ts'
import { askHost } from './requests.ts'

const needsTried: Operation<Facts, World, undefined, { tries: true }> = {
  name: 'host.needs-tried',
  reads: [],
  diff: () => ({ tries: true }),
  predict: (facts) => facts,
  fingerprint: () => null,
  render: () => ({ summary: 'try netlink, BPF, iptables and our files from a systemd unit, in a network of its own' }),
  apply: async () => {},
  // Here, so that a resumed run tries it again.
  async verify({ nodes }, target) {
    const { unmet } = await askHost(nodes.get(target), 'try-needs', {}, { mode: 'read', timeoutMs: 60_000 })
    if (unmet.length === 0) return
    throw new FailedError(`on ${target}, a systemd unit can't ${unmet.join('; and ')}`, {
      host: target,
      next: `Look for a denial on ${target}: journalctl -k -g 'avc|apparmor'. Allow it`,
    })
  },
  undo: { notNeeded: 'it changes nothing' },
}

export const hostSteps = {
  'needs-tried': {
    ...onEveryNode,
    title: 'Check on each node that systemd units may do what the guard and the keeper need',
    why: 'SELinux or AppArmor may deny a systemd unit something that works over SSH.',
    operation: bind(needsTried, () => undefined),
    undoWhileDown: 'goes-on',
    risk: 'none: it leaves nothing',
    timeoutMs: minutes(10),
  },
} satisfies StepTable
