import { isIP } from 'node:net'
import type { Facts } from '../../model/facts/facts.ts'
import {
  type Answering,
  type Candidate,
  type ChosenPair,
  candidates,
  withoutTraits,
} from '../../traffic/probes/candidates.ts'
import { chooseAmong } from '../../traffic/probes/choose-pairs.ts'
import { pairId } from '../../traffic/probes/pairs.ts'
import type { Series } from './evidence.ts'

/** A baseline counts failures. Those of a Service say nothing, unless policies treat all its pods alike. */
const isCounted = ({ sort, allowed }: Candidate) => allowed !== null || !['service', 'dns', 'api'].includes(sort)

/** Every pod needs DNS, so it is tried even if no pod serves it. */
const isDeadDns = ({ sort, allowed, fromSelected, toSelected }: Candidate) =>
  sort === 'dns' && allowed === null && !fromSelected && !toSelected

const mostAdded = 30

/** Adds pairs for the pods and Services that the choice leaves out, because each can be broken by itself. */
function withEveryEnd(chosen: readonly ChosenPair[], found: readonly Candidate[]): ChosenPair[] {
  const endsOf = ({ from, to }: ChosenPair) => [`${from}>`, `>${to}`]
  const counts = ({ allowed, sort, ipv6 }: ChosenPair) =>
    allowed === true && !ipv6 && ['same-node', 'cross-node', 'service'].includes(sort)
  const covered = new Set(chosen.filter(counts).flatMap(endsOf))
  const added: ChosenPair[] = []
  for (const missing of [2, 1])
    for (const one of found.filter(counts)) {
      if (added.length >= mostAdded || endsOf(one).filter((end) => !covered.has(end)).length < missing) continue
      added.push(withoutTraits(one))
      for (const end of endsOf(one)) covered.add(end)
    }
  return [...chosen, ...added]
}

/**
 * The pairs that a baseline watches.
 * @param again pairs of an earlier time, to watch those again
 */
export function chooseMatrix(
  facts: Facts,
  answering: Answering,
  externalTargets: readonly string[] = [],
  again: readonly Series[] = [],
): ChosenPair[] {
  const found = candidates(facts, { answering, externalTargets }).filter((one) => isCounted(one) || isDeadDns(one))
  if (again.length > 0) return sameAsBefore(again, found)
  return withQuestions(withEveryEnd(chooseAmong(found), found), externalTargets)
}

/** The same pairs, with what policies say now. A pair that is no candidate any longer keeps its earlier verdict. */
function sameAsBefore(again: readonly Series[], found: readonly Candidate[]): ChosenPair[] {
  const now = new Map(found.map((one) => [one.id, withoutTraits(one)]))
  return again.map(({ address, attempts, sourceSeen, trace, late, isLargeLost, ...then }) => {
    const { id, to, kind } = then
    const same = now.get(pairId({ ...then, to: to.replace(/@.*/, '') }))
    return same ? { ...then, ...same, id, to, kind } : then
  })
}

/** DNS pairs ask in turn for the DNS Service itself, for an external name, and for the Services among the chosen pairs. */
function withQuestions(chosen: readonly ChosenPair[], externalTargets: readonly string[]): ChosenPair[] {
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
