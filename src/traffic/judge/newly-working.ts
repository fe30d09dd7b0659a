import type { Facts } from '../../model/facts/facts.ts'
import { arePoliciesOpen, isRestartingPods } from './announced.ts'
import { whyForbidden } from './edits.ts'
import { pathsOf } from './paths.ts'

const families = ['ways', 'entrances', 'datagrams', 'exits'] as const

/** The keys of the paths that answer for the first time, and not only because policies are off for a while. Pure. */
export function newlyWorking(before: Facts, now: Facts): string[] {
  if (isRestartingPods(now) || arePoliciesOpen(before, now)) return []
  const answering = (facts: Facts) => pathsOf(facts, families).filter(({ result }) => result === 'answers')
  const known = new Set([...answering(before).map(({ key }) => key), ...(now.worked ?? [])])
  return answering(now)
    .filter((path) => !known.has(path.key) && whyForbidden(path, now) === null)
    .map(({ key }) => key)
}
