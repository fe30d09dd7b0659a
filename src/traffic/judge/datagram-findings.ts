/** The findings about UDP datagrams. Pure. */

import type { Finding } from '../../engine/model.ts'
import { about, firstFew, orFine } from '../../model/steps/finding.ts'
import { isBroken, type Judged } from './judge.ts'
import { pathsText } from './path-text.ts'
import { edited, ifAny, intendedFindings } from './wording.ts'

type Datagram = Judged<'datagram'>

/** Each size is a path of its own. People read one line for all of them. */
const onePerId = <One extends Pick<Datagram, 'id'>>(sizes: readonly One[]): One[] => [
  ...new Map(sizes.map((one) => [one.id, one])).values(),
]

export const datagramsArrive = about('datagrams', 'small and large UDP datagrams arrive')

export function whereToLook(losses: readonly Datagram[]): string {
  return losses.some(({ arrivedBytes }) => arrivedBytes?.length)
    ? "small datagrams arrive, so compare the MTUs of the pod's interfaces, cilium_host and the node's own: ip link. If an earlier release of migrate moved the pods: migrate plan --runbook after-update. Between nodes, a firewall may drop fragments"
    : "see what is dropped: run cilium-dbg monitor --type drop in the Cilium pod of the destination's node"
}

export function datagramFindings(sizes: readonly Datagram[]): Finding[] {
  if (sizes.length === 0) return []
  const check = datagramsArrive
  const those = (isIt: (one: Datagram) => boolean) => onePerId(sizes.filter(isIt))
  const lost = those(isBroken)
  const whole = those(
    ({ sentBytes, arrivedBytes, result }) => result === 'answers' && arrivedBytes?.length === sentBytes.length,
  )
  const arrived = [...new Set(whole.flatMap(({ sentBytes }) => sentBytes))].toSorted((a, b) => a - b)
  const findings = [
    ...intendedFindings(check, sizes),
    ...ifAny(
      those(
        ({ id, verdict, result }) => verdict === 'unknown' && result === 'silent' && !lost.some((one) => one.id === id),
      ),
      (some) =>
        check.unsure(
          `${some.length} paths lose UDP datagrams, and no record shows that they worked before: ${pathsText(some)}`,
          `if the datagrams should arrive: ${whereToLook(some)}`,
        ),
    ),
    ...ifAny(onePerId(edited(sizes, 'forbidden')), (some) =>
      check.warns(
        `NetworkPolicies forbid ${some.length} UDP paths that worked before: ${pathsText(some)}`,
        'if an application needs these paths, allow them in a policy. To see what changed under Cilium: migrate policies',
      ),
    ),
    ...ifAny(
      those(({ arrivedBytes }) => arrivedBytes === null),
      (some) =>
        check.unsure(
          `${some.length} of ${onePerId(sizes).length} UDP paths were not tested, because a pod has ended or its node's kernel has no nftables: ${firstFew([...new Set(some.map(({ what }) => what))])}`,
          'if the paths stay untested, install nftables on their nodes, or test UDP with your applications',
        ),
    ),
  ]
  if (lost.length > 0 || edited(sizes, 'foretold').length > 0) return findings
  if (findings.length === 0 && whole.length === 0)
    return [check.unsure('policies forbid every UDP path that was tested', 'test UDP with your applications')]
  return orFine(findings, check, `datagrams of ${arrived.join(', ')} bytes arrived on ${whole.length} paths`)
}
