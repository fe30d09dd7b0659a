/** Values with which Cilium drops traffic that passes today. Pure. */
import type { Finding } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { about, type Check } from '../../model/steps/finding.ts'
import type { Values } from './paths.ts'
import { keysThatSet, type Switch } from './switches.ts'

const cuts: readonly { name: string; setting: Switch; effect: string }[] = [
  {
    name: 'default-deny',
    setting: ['policyEnforcementMode', 'enable-policy', 'always'],
    effect: 'Cilium drops all traffic of pods that no policy allows, also of pods that have no policy',
  },
  {
    name: 'host-firewall',
    setting: ['hostFirewall.enabled', 'enable-host-firewall', 'true'],
    effect: 'a host firewall that starts drops replies on open connections, also of SSH and etcd (cilium#25448)',
  },
]

export const cutsNothing: Check = about('values-cut-nothing', 'your values drop no traffic that passes today')

/**
 * What Cilium runs with already is not judged again.
 * @param start the values with which Cilium runs before these. Before the move, there are none
 * @param whereIs the file and line of a key
 */
export function trafficNotCut(
  { kube }: Facts,
  start: Values,
  end: Values,
  whereIs: (path: string) => string,
): Finding[] {
  return cuts.flatMap(({ name, setting, effect }) => {
    const [key, flag, value] = setting
    const [path] = keysThatSet(end, setting)
    if (path === undefined || keysThatSet(start, setting).length > 0 || kube.cilium.config?.[flag] === value) return []
    const what = path === key ? `${key} is ${value}` : `${path} sets ${flag} to ${value}`
    return cutsNothing.harms(
      [name],
      `${whereIs(path)}: ${what}: ${effect}`,
      `remove ${path === key ? key : flag} from ${whereIs(path)}`,
    )
  })
}
