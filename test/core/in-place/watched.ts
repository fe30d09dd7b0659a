/** The probe of bench/in-place/, as the judge of a part. */
import { expect } from 'vitest'
import type { Figures } from '../../../bench/in-place/figures.ts'
import { staysOpen } from '../../../bench/in-place/judge.ts'
import { type Allowed, observe } from '../../../bench/in-place/observe.ts'
import { show } from '../../../bench/in-place/show.ts'
import type { Lab } from '../../../src/lab/lab.ts'

/** The node that is cut off and loses its power. No lasting path of the probe has an end there. */
export const victim = 's2'

/** Each new pod makes all three servers write their rules, and the checks of `migrate` wait for it. */
const newPodEveryMs = 45_000

export async function watched(
  lab: Lab,
  work: () => Promise<unknown>,
  judge: (figures: Figures) => string[] = staysOpen,
  allowed?: Allowed,
): Promise<void> {
  const figures = await observe(lab, work, { newPodEveryMs, ...allowed })
  console.log(show(figures))
  expect.soft(judge(figures)).toEqual([])
}

/** The pods of a node that is off are away, and restart when it boots. ServiceLB has one on every node. */
export function withoutVictim(figures: Figures, ofServiceLb: string): Figures {
  const elsewhere = <One extends { what: string }>(notes: One[]) =>
    notes.filter(({ what }) => !what.includes(`newcomer-${victim}-`) && !what.includes(ofServiceLb))
  const { restarted, replaced, addressChanged } = figures.pods
  return {
    ...figures,
    newcomers: figures.newcomers.filter(({ node }) => node !== victim),
    pods: {
      ...figures.pods,
      restarted: elsewhere(restarted),
      replaced: elsewhere(replaced),
      addressChanged: elsewhere(addressChanged),
    },
  }
}
