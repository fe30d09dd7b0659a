/** What the check finds if only some kinds of probes have results. */
import { checkTraffic } from '../../../src/traffic/check.ts'
import { isBroken, judge } from '../../../src/traffic/judge/judge.ts'
import { probeFamilies } from '../../../src/traffic/judge/paths.ts'
import { someFacts, someInventory } from '../../support/some-facts.ts'

export const only = (facts, ...families) => ({
  reachability: null,
  ...Object.fromEntries(
    Object.entries(facts).filter(([key]) => families.includes(key) || !probeFamilies.includes(key)),
  ),
})

export const checked = (before, now, waits = false) => checkTraffic(someInventory, before ?? undefined, now, { waits })

/** @param lacking what the check says of the other kinds */
const keptOf =
  (lacking: RegExp, ...families) =>
  (before, now) =>
    checked(before, only(now, ...families)).filter(({ detail }) => !lacking.test(detail))

const [noPairs, noWays] = ['it was not recorded which pods', 'That record lacks traffic|DNS was not tested']
export const pairsKept = keptOf(new RegExp(noWays), 'reachability')
export const waysKept = keptOf(new RegExp(`${noPairs}|DNS was not tested`), 'ways', 'entrances')
export const entrancesKept = keptOf(new RegExp(`${noPairs}|${noWays}`), 'entrances')
export const datagramsKept = keptOf(new RegExp(`${noPairs}|${noWays}`), 'datagrams')
export const lostIn = (before, now) => judge(before, now).filter((one) => isBroken(one) && one.should === 'answer')

export function flowFindings(judgedFlows) {
  const facts = only(someFacts())
  return checked(facts, { ...facts, judgedFlows }, true).filter(({ id }) => id === 'flows-hold')
}
