import { isIP } from 'node:net'
import type { Facts } from '../../cluster/facts/facts.ts'
import { compareText, pickVaried } from '../../cluster/probes/choose-pairs.ts'
import { pairId, uniquePairs, withoutQuestion } from '../../cluster/probes/pairs.ts'
import type { Series } from './evidence.ts'
import { type Answering, type Candidate, candidates, type MatrixPair } from './matrix-candidates.ts'

/** At most this many pairs of each sort, by whether policies allow or deny them. About 60 in total, and half as many again over IPv6. */
const quotas: Record<Series['sort'], { allowed: number; denied: number }> = {
  'same-node': { allowed: 8, denied: 3 },
  'cross-node': { allowed: 12, denied: 5 },
  service: { allowed: 8, denied: 2 },
  node: { allowed: 6, denied: 3 },
  'host-port': { allowed: 6, denied: 1 },
  dns: { allowed: 6, denied: 1 },
  api: { allowed: 4, denied: 1 },
  external: { allowed: 4, denied: 0 },
}

/** In addition: pairs from nodes whose hostNetwork pods a policy means to allow, but does not match. */
const meantQuota = 8

/**
 * Chooses the pairs to watch. They cover all sorts, allowed and denied pairs, and ends that policies select or do not. The same
 * facts give the same pairs.
 * @param again pairs of an earlier time, to watch those again
 */
export function chooseMatrix(
  facts: Facts,
  answering: Answering,
  externalTargets: readonly string[] = [],
  again: readonly Series[] = [],
): MatrixPair[] {
  const found = candidates(facts, answering, externalTargets)
  if (again.length > 0) return sameAsBefore(again, found)
  const [first, second] = [found.filter(({ ipv6 }) => !ipv6), found.filter(({ ipv6 }) => ipv6)]
  return withQuestions([...choose(first, 1), ...choose(second, 1 / 2)], externalTargets)
}

/** The same pairs, with what policies say now. A pair that is no candidate any longer keeps its earlier verdict. */
function sameAsBefore(again: readonly Series[], found: readonly Candidate[]): MatrixPair[] {
  const now = new Map(found.map((one) => [one.id, pairOf(one)]))
  return again.map(({ address: _, attempts: __, sourceSeen: ___, ...then }) => {
    const { id, to, kind } = then
    const same = now.get(pairId({ ...then, to: withoutQuestion(to) }))
    return same ? { ...then, ...same, id, to, kind } : then
  })
}

function choose(found: Candidate[], share: number): MatrixPair[] {
  const unique = uniquePairs(found)
  const meant = pickEvenly(
    unique.filter((one) => one.meant),
    Math.ceil(meantQuota * share),
    (one) => String(one.allowed),
  )
  const bySort = Map.groupBy(
    unique.filter((one) => !meant.includes(one)),
    ({ sort }) => sort,
  )
  const chosen = Object.entries(quotas).flatMap(([sort, quota]) => {
    const list = bySort.get(sort as Series['sort']) ?? []
    const undecided = sort === 'node' ? [] : list.filter(({ allowed }) => allowed === null)
    return [
      ...pickEvenly(
        [...list.filter(({ allowed }) => allowed === true), ...undecided],
        Math.ceil(quota.allowed * share),
      ),
      ...pickEvenly(
        list.filter(({ allowed }) => allowed === false),
        Math.ceil(quota.denied * share),
      ),
    ]
  })
  return [...meant, ...chosen].map(pairOf)
}

/** DNS pairs ask in turn for the DNS Service itself, for an external name, and for the Services among the chosen pairs. */
function withQuestions(chosen: readonly MatrixPair[], externalTargets: readonly string[]): MatrixPair[] {
  const external = externalTargets.map((target) => target.replace(/:\d+$/, '')).filter((host) => isDnsName(host))
  const services = chosen.flatMap(({ to }) => /^service:(.*)$/.exec(to)?.[1] ?? [])
  const questions = ['', ...new Set([...external.slice(0, 1), ...services])].map((name) =>
    name === '' ? '' : `@${name}`,
  )
  let turn = 0
  return chosen.map((one) => {
    if (one.sort !== 'dns') return one
    const to = `${one.to}${questions[turn++ % questions.length]}`
    return { ...one, to, id: pairId({ ...one, to }) }
  })
}

const isDnsName = (host: string) => isIP(host) === 0 && /^([A-Za-z0-9_-]{1,63}\.)*[A-Za-z0-9_-]{1,63}$/.test(host)

const pairOf = ({ traits: _, meant: __, ...one }: Candidate): MatrixPair => one
const bySelection = (one: Candidate) => `${one.fromSelected} ${one.toSelected}`

/** Picks the same number from each group, as far as possible. */
function pickEvenly(list: readonly Candidate[], count: number, groupOf = bySelection): Candidate[] {
  const groups = [...Map.groupBy(list, groupOf)]
    .toSorted(([a], [b]) => compareText(a, b))
    .map(([, group]) => pickVaried(group, count))
  const chosen: Candidate[] = []
  for (let at = 0; chosen.length < count && at < count; at++) {
    chosen.push(...groups.flatMap((group) => group.slice(at, at + 1)).slice(0, count - chosen.length))
  }
  return chosen
}
