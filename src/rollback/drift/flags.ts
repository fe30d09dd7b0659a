/** Whether K3s gets its former network back when a rollback undoes the run's edits of its files. Pure. */

import { serversOf } from '../../cluster/k3s/flag-checks.ts'
import { isOwnDropIn } from '../../cluster/k3s/flag-edits.ts'
import { flagsWithout } from '../../cluster/k3s/flags.ts'
import type { Finding } from '../../engine/model.ts'
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'
import { about } from '../../model/steps/finding.ts'
import type { FlagSet } from './changes.ts'
import { flagsBeforeMove } from './move-start.ts'

type K3s = NodeFacts['k3s']

const harms: Readonly<Record<string, (value: string) => string | false>> = {
  'flannel-backend': (value) =>
    value === 'none' ? 'pods would have no network' : 'flannel would use another backend than before the run',
  'disable-network-policy': (value) => value === 'true' && 'nothing would enforce NetworkPolicies',
  'disable-kube-proxy': (value) => value === 'true' && 'Services would not work, because kube-proxy would not run',
  'cluster-cidr': () => 'flannel would use another address range than the running pods have',
}

/** Owners copy our flags into their own files. Ours hides that until it is gone. */
function afterUndo(now: K3s, former: K3s, key: string, undone: readonly FlagSet[]): K3s['flags'][string] | undefined {
  const from = now.flags[key]?.from ?? ''
  if (!undone.some((one) => one.key === key && one.path === from)) return now.flags[key]
  return isOwnDropIn(from) && former.flags[key]?.from !== from ? flagsWithout(now, from)[key] : former.flags[key]
}

/**
 * @param planned the facts before the run
 * @param keys the flags that this rollback relies on
 */
export function flagsComeBack(
  planned: Facts,
  now: Facts,
  undone: readonly FlagSet[],
  keys: readonly string[],
): Finding[] {
  return serversOf(now).flatMap(({ name, k3s }) => {
    const former = planned.nodes[name]?.k3s ?? k3s
    const before = flagsBeforeMove(planned, name)
    const own = undone.filter(({ target }) => target === name)
    return [...new Set(keys)].flatMap((key) => {
      const [flag, wanted] = [afterUndo(k3s, former, key, own), before[key]]
      const harm = flag && wanted !== undefined && flag.value !== wanted && harms[key]?.(flag.value)
      if (!harm) return []
      return about('k3s-flags-come-back', 'K3s gets its former network back')
        .on(name)
        .blocks(
          `${key} is ${flag.value} in ${flag.from}. This run did not write that flag, so the rollback does not undo it. After the rollback, ${harm}`,
          `on ${name}, set ${key}: ${wanted} in ${flag.from}${flag === k3s.flags[key] ? `. If K3s has started with the value ${flag.value}, restart K3s on the servers, then on the agents` : ''}`,
        )
    })
  })
}

export const networkFlags: readonly string[] = Object.keys(harms)
