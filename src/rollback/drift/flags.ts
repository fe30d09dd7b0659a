/** Whether K3s gets its former network back when a rollback undoes the run's edits of its files. Pure. */

import { serversOf } from '../../cluster/k3s/flag-checks.ts'
import { isOwnDropIn } from '../../cluster/k3s/flag-edits.ts'
import { flagsWithout } from '../../cluster/k3s/flags.ts'
import { type FlagSet, flagsSetBy } from '../../cluster/k3s/flags-set.ts'
import { servesServices } from '../../cluster/values/datapath.ts'
import type { NodeFacts } from '../../model/facts/facts.ts'
import { parsedYaml } from '../../model/facts/secrets.ts'
import type { Rule, Situation } from '../../model/rules/rule.ts'
import { about } from '../../model/steps/finding.ts'
import { releasesIn } from './changes.ts'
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

/** The flags that this rollback relies on. */
function keysOf({ effects, undone }: Situation): string[] {
  if (effects.has('uninstalls-cilium')) return Object.keys(harms)
  const needsKubeProxy = releasesIn(undone).some(({ values }) => values && !servesServices(Object(parsedYaml(values))))
  return [...new Set([...flagsSetBy(undone).map(({ key }) => key), ...(needsKubeProxy ? ['disable-kube-proxy'] : [])])]
}

export const flagsComeBack: Rule = {
  checks: [about('k3s-flags-come-back', 'K3s gets its former network back')],
  accepts: { 'policies-off': 'nothing enforces NetworkPolicies after the rollback' },
  about: ['restores-flags', 'restores-values', 'uninstalls-cilium'],
  reads: ['unit', 'k3s'],
  final: true,
  find: (now, run, check) =>
    serversOf(now).flatMap(({ name, k3s }) => {
      const former = run.facts.nodes[name]?.k3s ?? k3s
      const before = flagsBeforeMove(run.facts, name)
      const own = flagsSetBy(run.undone).filter(({ target }) => target === name)
      return keysOf(run).flatMap((key) => {
        const [flag, wanted] = [afterUndo(k3s, former, key, own), before[key]]
        const harm = flag && wanted !== undefined && flag.value !== wanted && harms[key]?.(flag.value)
        if (!harm) return []
        const detail = `${key} is ${flag.value} in ${flag.from}. This run did not write that flag, so the rollback does not undo it. After the rollback, ${harm}`
        const fix = `on ${name}, set ${key}: ${wanted} in ${flag.from}${flag === k3s.flags[key] ? `. If K3s has started with the value ${flag.value}, restart K3s on the servers, then on the agents` : ''}`
        return key === 'disable-network-policy'
          ? check.on(name).harms(['policies-off'], detail, fix)
          : check.on(name).blocks(detail, fix)
      })
    }),
  reason:
    "A rollback takes back only its run's own edits. If you have copied such a flag into a file of yours, K3s keeps it.",
  remedy: 'Give the flag its former value in your file.',
  restsOn: { source: 'K3s v1.37.4, pkg/configfilearg/parser.go' },
  examples: [
    { in: 'rollback', fires: { 's1.k3s.flags.flannel-backend.from': '/etc/rancher/k3s/config.yaml' }, remedy: 'undo' },
  ],
}
