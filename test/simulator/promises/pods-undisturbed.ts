import { holdMs } from '../../../src/moves/in-place/pace.ts'
import type { Sighting } from '../sighting.ts'
import type { EnginePromise } from './promise.ts'

/** A request takes effect a moment after it was sent, and a keeper looks once a second. */
export const longestApartMs = holdMs.most + 2_000

type Seen = Sighting & { atMs: number }

/** A boot ends the pods of its node, which is not our doing. */
function disturbed(before: Seen, now: Seen): string[] {
  return Object.entries(now.pods).flatMap(([pod, { boots, sandbox, ip }]) => {
    const was = before.pods[pod]
    if (was === undefined || was.sandbox === null || was.boots !== boots) return []
    if (was.sandbox !== sandbox) return [`${pod} was restarted, or lost its interface`]
    return was.ip === ip ? [] : [`${pod} had the address ${was.ip}, and then ${ip}`]
  })
}

const givenTwice = ({ pods }: Seen): string[] =>
  [...Map.groupBy(Object.keys(pods), (pod) => pods[pod]?.ip)].flatMap(([ip, owners]) =>
    ip && owners.length > 1 ? [`${owners.join(' and ')} have the address ${ip}`] : [],
  )

/** For how long pods did not reach each other, each time. */
export function timesApartMs(seen: readonly Seen[], endMs: number): number[] {
  return seen.flatMap(({ apart, atMs }, at) => {
    if (apart.length === 0 || (seen[at - 1]?.apart.length ?? 0) > 0) return []
    return [(seen.slice(at).find((later) => later.apart.length === 0)?.atMs ?? endMs) - atMs]
  })
}

/** P18. Judged after everything that happens in the cluster, in runs that keep the pod range. */
export const podsUndisturbed: EnginePromise = {
  id: 'P18',
  says: 'no pod restarts, no address changes, policies are enforced in every moment, and nodes differ only for a short time',
  broken({ trace, simulation }) {
    const seen = trace.filter((entry) => entry.kind === 'seen')
    const broken = [
      ...seen.flatMap((now, at) => disturbed(seen[at - 1] ?? now, now)),
      ...seen.flatMap(givenTwice),
      ...seen.flatMap(({ open }) => open.map((pod) => `no policy was enforced for ${pod}`)),
      ...timesApartMs(seen, simulation.state.nowMs)
        .filter((ms) => ms > longestApartMs)
        .map((ms) => `pods did not reach each other for ${Math.round(ms / 1000)} s`),
    ]
    return [...new Set(broken)]
  },
}
