/** The findings about what is tried for each node: large packets to the others, and a new pod. Pure. */
import type { Finding } from '../../engine/model.ts'
import { about, firstFew } from '../../model/steps/finding.ts'
import type { Judged } from './judge.ts'
import { ifAny, intendedFindings } from './wording.ts'

export const largePackets = about('large-packets', 'large packets arrive on other nodes')
export const newPods = about('new-pods', 'a new pod gets an address, and reaches DNS and Services')

const untried = <One extends Judged>(paths: readonly One[]): One[] => paths.filter(({ result }) => result === 'untried')
const ifAllAnswer = <One extends Judged>(paths: readonly One[]): readonly One[] =>
  paths.every(({ result }) => result === 'answers') ? paths : []

/** @param isAnyBroken then it is no wonder that a direction could not be tried */
export const largeFindings = (paths: readonly Judged<'large'>[], isAnyBroken: boolean): Finding[] => [
  ...intendedFindings(largePackets, paths),
  ...ifAny(isAnyBroken ? [] : untried(paths), (some) =>
    largePackets.unsure(
      `large packets were not tested in ${some.length} of ${paths.length} directions between nodes, because no connection there stays open for long enough, and pings get no answer: ${firstFew(some.map(({ fromNode, toNode }) => `${fromNode} -> ${toNode}`))}`,
    ),
  ),
  ...ifAny(ifAllAnswer(paths), ({ length }) =>
    largePackets.fine(`they arrived in all ${length} directions between nodes`),
  ),
]

export const newPodFindings = (paths: readonly Judged<'new-pod'>[]): Finding[] => [
  ...intendedFindings(newPods, paths),
  ...[...Map.groupBy(untried(paths), ({ how }) => how)].map(([how, some]) =>
    newPods.unsure(
      `no new pod was tested on ${firstFew([...new Set(some.map(({ fromNode }) => fromNode))])}: ${how}`,
      'start a pod there yourself',
    ),
  ),
  ...ifAny(ifAllAnswer(paths), (some) =>
    newPods.fine(`tested on ${firstFew([...new Set(some.map(({ fromNode }) => fromNode))])}`),
  ),
]
