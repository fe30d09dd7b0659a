/** The findings about paths of any sort that are not broken: lost on purpose, never seen to work, not tested, or fine. Pure. */

import type { Finding } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { about, firstFew } from '../../model/steps/finding.ts'
import { isReached } from '../probes/egress.ts'
import { outside } from '../probes/exposed-ports.ts'
import { isBroken, type Judged, ofSort } from './judge.ts'
import { allowThem, type Explain } from './known-causes.ts'
import { numberOf, pathsText } from './path-text.ts'
import { checkOf, whereToLook } from './subjects.ts'

const pairsNewlyDenied = about('pairs-newly-denied', 'connections that policies forbid no longer work')

/** One finding for each key. A path whose key is null has none. */
const forEach = <Key>(
  paths: readonly Judged[],
  keyOf: (path: Judged) => Key | null,
  finding: (first: Judged, some: readonly Judged[], key: Key) => Finding,
): Finding[] =>
  [...Map.groupBy(paths, keyOf)].flatMap(([key, some]) => (key === null || !some[0] ? [] : finding(some[0], some, key)))

/** A finding shows only three names, and a loss for clients outside the cluster matters most. */
function outsideFirst(paths: readonly Judged[]): string[] {
  const isOutside = (name: string) => Number(name.startsWith('outside '))
  return [...new Set(paths.map(({ name }) => name))].toSorted((a, b) => isOutside(b) - isOutside(a))
}

/** A way out counts as forbidden only if it was so before the run too. */
const isLostOnPurpose = ({ should, edit, sort }: Judged): boolean =>
  should === 'answer' &&
  (edit?.reason === 'owner' ||
    edit?.reason === 'read-differently' ||
    (edit?.reason === 'forbidden' && sort !== 'egress'))

function lossFinding(first: Judged, some: readonly Judged[]): Finding {
  const { reason, why = 'NetworkPolicies forbid it' } = first.edit ?? {}
  if (reason === 'owner')
    return checkOf(first).warns(`no answer on these connections: ${firstFew(outsideFirst(some))}. ${why}`)
  const lost = `No answer now: ${pathsText(some)}`
  if (reason === 'forbidden')
    return (first.sort === 'pair' ? pairsNewlyDenied : checkOf(first)).warns(`${why}. ${lost}`, allowThem)
  const same = about('policies-same', 'policies allow the same connections under Cilium')
  return same.warns(`${why}. ${lost}`, allowThem)
}

/** It fails, and no record shows that this client ever got an answer. @param lost the ids of the broken datagrams */
function neverWorked(path: Judged, lost: ReadonlySet<string>): boolean {
  if (path.verdict !== 'unknown' || path.result !== 'silent') return false
  // A machine that reaches nothing there says nothing about what the nodes reach.
  if (path.sort === 'north-south') return path.from !== outside
  if (path.sort === 'egress') return isReached(path.control)
  if (path.sort === 'host-port') return path.allowed && path.should === 'unknown'
  return path.sort === 'datagram' && !lost.has(path.id)
}

/** null: it was tried, or another finding tells. @param isAnyBroken then it is no wonder that a direction could not be tried */
function whyUntried(path: Judged, isAnyBroken: boolean): string | null {
  if (path.result !== 'untried') return null
  if (path.sort === 'new-pod') return path.flow ? path.how : `the attempt ended with "${path.how}"`
  if (path.sort === 'datagram' && path.arrivedBytes === null)
    return "a pod has ended, or its node's kernel has no nftables"
  if (path.sort === 'egress' && path.should === 'answer') return 'no pod that the same policies select is left to try'
  if (path.sort !== 'large' || isAnyBroken) return null
  return 'no connection there stays open for long enough, and pings get no answer'
}

/** Flows, and ports that must stay closed, have words of their own. A tunnel's port is tried only to explain other paths. */
const mayAnswer = ({ sort, should }: Judged): boolean =>
  sort !== 'flow' && sort !== 'tunnel' && should !== 'stay closed'

/** What did not work before blocks nothing, and is not called fine. */
export function unbrokenFindings(judged: readonly Judged[], now: Facts, explain: Explain): Finding[] {
  const [paths, broken] = [judged.filter(mayAnswer), judged.filter(isBroken)]
  const lost = new Set(ofSort(broken, 'datagram').map(({ id }) => id))
  return [
    ...forEach(paths, (one) => (isLostOnPurpose(one) ? `${one.sort} ${one.edit?.why}` : null), lossFinding),
    ...forEach(
      paths,
      (one) => (neverWorked(one, lost) ? checkOf(one) : null),
      (first, some, check) => {
        const cause = some.map(explain).find((one) => one !== null)
        return check.unsure(
          `these paths fail, and were not seen to work before: ${pathsText(some)}${cause ? `. ${cause.says}` : ''}`,
          `if they should work, ${cause?.fix ?? whereToLook(first, some, now)}`,
        )
      },
    ),
    ...forEach(
      paths,
      (one) => whyUntried(one, broken.length > 0),
      (first, some, why) =>
        checkOf(first).unsure(
          `some paths were not tested, because ${why}: ${pathsText(some, 1)}`,
          'test them yourself',
        ),
    ),
  ]
}

/**
 * For each check that has lost no path, and has nothing else to say. The ports of the cluster have many clients, so only a broken
 * path counts against them. The pairs have a count of their own.
 */
export function fineFindings(judged: readonly Judged[], said: readonly Finding[]): Finding[] {
  const paths = judged.filter((one) => mayAnswer(one) && one.sort !== 'pair')
  const isUnwell = (one: Judged) =>
    one.sort === 'north-south'
      ? isBroken(one)
      : (one.should === 'answer' && one.result === 'silent') || said.some(({ id }) => id === checkOf(one).id)
  const unwell = new Set(paths.filter(isUnwell).map(checkOf))
  return forEach(
    paths,
    (one) => (one.result === 'answers' && !unwell.has(checkOf(one)) ? checkOf(one) : null),
    (_, some, check) => check.fine(`paths that were tested, and answer: ${numberOf(some)}`),
  )
}
