/** Gives each path its verdict. A run, a rollback, `verify` and the report all take theirs from here. Pure. */

import type { Facts } from '../../model/facts/facts.ts'
import { podOf } from '../probes/pairs.ts'
import { isWithdrawn, movesOf } from './addresses.ts'
import { editorOf } from './edits.ts'
import { dropText, isFailing, type JudgedFlow, verdictOfFlow } from './flows.ts'
import { type Listed, listOfRecord, unrecordedFinder } from './list.ts'
import { pathsOf, probeFamilies, type Sort, type Tried } from './paths.ts'
import { followed, isAlike } from './successors.ts'
import { type Edit, isAsExpected, type Should, type Verdict, verdictOf } from './verdict.ts'

/** A path as it was tried now, or else as it was recorded. */
export type Judged<Of extends Sort = Sort> = Tried<Of> & {
  should: Should
  verdict: Verdict
  edit: Edit | null
  /** For `accept`. */
  name: string
  /** Its Service no longer has the address. */
  isWithdrawn?: true
}

export const ofSort = <Of extends Sort>(judged: readonly Judged[], sort: Of): Judged<Of>[] =>
  judged.filter((one): one is Judged & Judged<Of> => one.sort === sort)

export const isBroken = ({ verdict }: Pick<Judged, 'verdict'>): boolean => verdict === 'broken'

/** Whether other pods than the recorded ones were at its ends, and other policies select them. */
function hasOtherEnds(was: Tried, is: Tried, before: Facts, now: Facts): boolean {
  const differs = (end: 'from' | 'to', direction: 'Egress' | 'Ingress') => {
    const [one, other] = was[end] === is[end] ? [] : [podOf(before, was[end]), podOf(now, is[end])]
    return one !== undefined && other !== undefined && !isAlike(now.kube, one, other, direction)
  }
  // A recorded flow chooses its client by that rule itself.
  return !(is.sort === 'egress' && is.flow) && (differs('from', 'Egress') || differs('to', 'Ingress'))
}

/** A controller that drops a route without pods answers 404. */
const hasLostRoute = (was: Tried, is: Tried): boolean =>
  was.sort === 'north-south' &&
  is.sort === 'north-south' &&
  is.kind === 'ingress' &&
  is.status === 404 &&
  was.status !== 404

function flowPaths(before: Facts, { judgedFlows }: Facts): Judged<'flow'>[] {
  // A switch that was taken back has left its drops in the nodes' tables.
  const wasOnFlannel = Object.values(before.nodes).some(({ handover }) => handover?.network === 'flannel')
  const isOutdated = (flow: JudgedFlow) =>
    wasOnFlannel && isFailing(flow) && flow.droppedMs !== null && flow.droppedMs < Date.parse(before.readAt)
  const { flows = [], untilMs = 0 } = judgedFlows ?? {}
  return flows
    .filter((seen) => !isOutdated(seen))
    .map((seen) => {
      const ends = { from: seen.client, to: seen.server, port: 0, name: seen.name, key: `flow ${seen.name}` }
      return { ...ends, sort: 'flow', seen, text: dropText(seen, untilMs), ...verdictOfFlow(seen) }
    })
}

/** Of all paths that `now` has tried. */
export function judge(record: Facts, now: Facts): Judged[] {
  const families = [...probeFamilies, 'newPods' as const].filter((family) => now[family])
  const before = followed(record, now)
  const [{ nameOf, editOf }, moves] = [editorOf(before, now), movesOf(before, now)]
  const tried = new Map(pathsOf(now, families).map((path) => [path.key, path]))

  function seenOf({ path: was }: Listed): Tried & Pick<Judged, 'isWithdrawn'> {
    const is = tried.get(was.key)
    if (is && !hasOtherEnds(was, is, before, now)) return hasLostRoute(was, is) ? { ...is, result: 'silent' } : is
    const isLost = was.sort === 'north-south' && was.result === 'answers' && isWithdrawn(was, moves, now)
    return isLost ? { ...was, result: 'silent', isWithdrawn: true } : { ...was, result: 'untried' }
  }

  function judged({ path, should, doubt = null }: Listed): Judged {
    const edit = isAsExpected(should, path.result) ? null : (editOf(path, should) ?? doubt)
    return { ...path, should, edit, verdict: verdictOf(should, path.result, edit), name: nameOf(path, should) }
  }

  const recorded = listOfRecord(before, now, families)
  const [known, unrecorded] = [
    new Set(recorded.map(({ path }) => path.key)),
    unrecordedFinder(before, now, [...tried.values()]),
  ]
  const listed = [
    ...recorded.map((one) => ({ ...one, path: seenOf(one) })),
    ...[...tried.values()].flatMap((path) => (known.has(path.key) ? [] : (unrecorded(path) ?? []))),
  ]
  return [...listed.map(judged), ...flowPaths(record, now)]
}
