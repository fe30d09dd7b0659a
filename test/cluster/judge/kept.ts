/** The judge's findings for one kind of probe at a time. */
import { trafficKept } from '../../../src/cluster/judge/checks.ts'
import { judge } from '../../../src/cluster/judge/judge.ts'
import { lostPaths } from '../../../src/cluster/judge/lost-paths.ts'
import { recordedFamilies } from '../../../src/cluster/judge/paths.ts'

const keptOf =
  (...families) =>
  (before, now) =>
    trafficKept(before ?? undefined, now, families)

export const pairsKept = keptOf('reachability')
export const waysKept = keptOf('ways', 'entrances')
export const entrancesKept = keptOf('entrances')
export const datagramsKept = keptOf('datagrams')
export const lostIn = (before, now) => lostPaths(judge(before, now, recordedFamilies))
