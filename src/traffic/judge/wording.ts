/** What the findings about all sorts of paths have in common. They put verdicts into words, and decide none. Pure. */
import type { Finding } from '../../engine/model.ts'
import { howToAccept } from '../../model/facts/accepted.ts'
import type { Judged } from './judge.ts'
import type { Edit } from './verdict.ts'

/** Those that were meant to answer, and have this edit. */
export const edited = <One extends Judged>(paths: readonly One[], reason: Edit['reason']): One[] =>
  paths.filter(({ should, edit }) => should === 'answer' && edit?.reason === reason)

/** No finding without a path. */
export const ifAny = <One>(paths: readonly One[], finding: (some: readonly One[]) => Finding): Finding[] =>
  paths.length === 0 ? [] : [finding(paths)]

/** One finding for each text that explains their edits. */
export const forEachWhy = <One extends Judged>(
  paths: readonly One[],
  finding: (why: string, some: readonly One[]) => Finding,
): Finding[] => [...Map.groupBy(paths, ({ edit }) => edit?.why ?? '')].map(([why, some]) => finding(why, some))

/** Of more clients, all are suggested. */
const namedClients = 3
/** When more are lost, the network is at fault. */
const mostNames = 10

/** With the names that accept the loss of these paths, also at the end of its advice. */
export function orAccept(finding: Finding, paths: readonly { name: string }[]): Finding {
  const byServer = Map.groupBy(new Set(paths.map(({ name }) => name)), (name) => name.replace(/^\S+/, '*'))
  const names = [...byServer].flatMap(([all, some]) => (some.length > namedClients ? all : some))
  const which = names.length > mostNames ? `the first ${mostNames}` : names.length === 1 ? 'this path' : 'these paths'
  const accept = names.slice(0, mostNames)
  return { ...finding, fix: `${finding.fix}. To accept the loss of ${which}, ${howToAccept(accept)}`, accept }
}
