/** Whether the matrix in the trial is the one after the commit (P29), for pods that moved and for pods that started since. */
import type { Lab } from '../../src/lab/lab.ts'
import type { Operator } from '../../test/lab/support/default-k3s/operator.ts'
import { behindFirewall } from '../../test/lab/support/owners-firewall.ts'
import { cells, idOf } from '../matrix/cells.ts'
import { compareWithTrial, show } from '../matrix/compare.ts'
import type { Recording } from '../matrix/outcome.ts'
import { recreatePods } from '../matrix/workload.ts'
import { recordings } from './judges.ts'
import type { Judged } from './report.ts'

const hosts = ['without a firewall', 'with a firewall'] as const
export type Look = Record<(typeof hosts)[number], Recording[]>

/** Clients and servers, with and without policies. The others stay as they moved, so that both kinds go through the commit. */
const recreated = ['near', 'caged-far', 'guarded', 'sticky-1']

const toOwnNode = cells.filter(
  ({ from, to, protocol }) => from === 'pod on the same node' && to === 'node' && protocol === 'TCP',
)

/** A firewall that closes nothing would compare as equal, too. */
function firewallProblems(end: Look): string[] {
  const opens = (all: Recording[]) =>
    all.some((one) => toOwnNode.some((cell) => one.cells[idOf(cell)]?.fate === 'arrives'))
  return opens(end['without a firewall']) && !opens(end['with a firewall'])
    ? []
    : ["after the commit, the firewall does not decide whether a pod reaches its node's ports"]
}

/** @param pairs by which pods they had */
export function judgeLooks(pairs: Record<string, [trial: Look, end: Look]>): Judged {
  const compared = Object.entries(pairs).flatMap(([pods, [trial, end]]) =>
    hosts.flatMap((host) =>
      trial[host].map((before, at) => {
        const after = end[host][at]
        if (after === undefined) throw new Error('a recording after the commit is missing')
        return { title: `${pods}, ${host}`, ...compareWithTrial(before, after) }
      }),
    ),
  )
  const unlisted = compared.filter(({ unnamed }) => unnamed.length > 0)
  return {
    problems: [
      ...unlisted.map((one) => `the commit has changed, for ${one.title}: ${show(one)}`),
      ...new Set(Object.values(pairs).flatMap(([, end]) => firewallProblems(end))),
    ],
    figures: {
      cellsCompared: cells.length * compared.length,
      cellsChanged: compared.flatMap(({ named, unnamed }) => [...named.values(), unnamed].flat()).length,
      cellsUnlisted: unlisted.flatMap(({ unnamed }) => unnamed).length,
    },
  }
}

export function trialBesideEnd(lab: Lab, operator: Operator): Record<'inTrial' | 'atEnd', () => Promise<Judged>> {
  const look = async (stop: string): Promise<Look> => ({
    'without a firewall': await recordings(lab, operator, stop),
    'with a firewall': await behindFirewall(lab, () => recordings(lab, operator, `${stop}-firewall`)),
  })
  async function lookTwice(stop: string): Promise<[asTheyAre: Look, recreated: Look]> {
    const first = await look(`${stop}-kept`)
    await recreatePods(lab, recreated)
    return [first, await look(`${stop}-recreated`)]
  }
  let trial: [moved: Look, started: Look] | undefined
  return {
    async inTrial() {
      trial = await lookTwice('trial')
      return { problems: [] }
    },
    async atEnd() {
      if (trial === undefined) throw new Error('the trial was not recorded')
      const [[moved, started], [kept, later]] = [trial, await lookTwice('move')]
      return judgeLooks({
        'pods that moved': [moved, kept],
        'pods that started in the trial': [started, kept],
        'pods that start in the trial and afterwards': [started, later],
      })
    },
  }
}
