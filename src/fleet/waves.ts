/** What a wave does next, and when the fleet stops. Pure. */
import { type Action, type Control, isFailure, type Member, type Settings, type State } from './model.ts'
import { untilOpenMs } from './windows.ts'

export type InWave = Pick<Member, 'name' | 'state' | 'hours' | 'arrivedMs' | 'verifiedMs'>
export type Next = { jobs: [name: string, action: Action][] } | { waitMs: number } | 'done'

const longestGapMs = 600_000

/** The time counts from the last arrival in that state, so that the whole wave has had all of it. null: it has no such time. */
export function verifiedUntilMs(state: State, lastArrivedMs: number | null, settings: Settings): number | null {
  const forMs = state === 'trial' ? settings.trialMs : state === 'moved' ? settings.verifyForMs : 0
  return forMs === 0 ? null : (lastArrivedMs ?? 0) + forMs
}

/** The time of the next `verify` for each cluster in this state. Empty when all have passed their last one. */
function verifications(members: readonly InWave[], state: State, settings: Settings): { name: string; atMs: number }[] {
  const arrived = members.filter((member) => member.state === state)
  const lastMs = Math.max(...arrived.map(({ arrivedMs }) => arrivedMs ?? 0))
  const endMs = verifiedUntilMs(state, lastMs, settings)
  if (endMs === null) return []
  const gapMs = Math.min((endMs - lastMs) / 3, longestGapMs)
  return arrived.flatMap(({ name, verifiedMs }) =>
    (verifiedMs ?? 0) < endMs ? { name, atMs: Math.min((verifiedMs ?? 0) + gapMs, endMs) } : [],
  )
}

/** @param members of one wave, with no job under way */
export function nextInWave(members: readonly InWave[], settings: Settings, nowMs: number): Next {
  const all = (state: State): InWave[] => members.filter((member) => member.state === state)
  const inWindow = (list: InWave[], action: Action) =>
    list.map(({ name, hours }) => ({ name, action, atMs: nowMs + untilOpenMs(hours, nowMs) }))
  const verified = (state: State) =>
    verifications(members, state, settings).map((one) => ({ ...one, action: 'verify' as const }))
  // One that has missed its window is not waited for: a later wave takes it.
  const moves = [
    ...inWindow(all('approved'), 'move').filter(({ atMs }) => atMs <= nowMs),
    ...inWindow(all('stopped'), 'move'),
  ]
  const stages = [moves, verified('trial'), inWindow(all('trial'), 'commit'), verified('moved')]
  const stage = stages.find((tasks) => tasks.length > 0)
  if (stage === undefined) return 'done'
  // A wave that waits for a window is watched meanwhile.
  const watched = members.flatMap(({ name, state, verifiedMs }) =>
    verifiedUntilMs(state, 0, settings) === null
      ? []
      : { name, action: 'verify' as const, atMs: (verifiedMs ?? 0) + longestGapMs },
  )
  const isDue = ({ atMs }: { atMs: number }): boolean => atMs <= nowMs
  const due = (stage.some(isDue) ? stage : watched).filter(isDue)
  if (due.length > 0) return { jobs: due.map(({ name, action }) => [name, action]) }
  return { waitMs: Math.min(...[...stage, ...watched].map(({ atMs }) => atMs)) - nowMs }
}

/** Twice what the wave before has moved. So a canary that was held back is followed by another canary. */
export const nextWaveSize = ({ waveSize, settings }: Control, moved: number): number =>
  Math.min(settings.largestWave, Math.max(waveSize, 2 * moved))

/**
 * Why the fleet stops after this cluster was held. null: it goes on.
 * @param failures of the wave, with this one
 */
export function stopReason(
  { name, cause }: Pick<Member, 'name' | 'cause'>,
  { wave, failures, settings }: Pick<Control, 'wave' | 'failures' | 'settings'>,
  members: number,
): string | null {
  if (cause === 'lost-node') return `${name} has a node that no longer answers`
  if (!isFailure(cause) || failures * 100 < settings.failuresPercent * members) return null
  return `${failures} of ${members} in wave ${wave} failed, and the limit is ${settings.failuresPercent}%`
}
