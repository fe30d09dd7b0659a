import type { Pod } from './api.ts'
import { newcomerIds, type Path } from './paths.ts'

/** Times are wall-clock, in ms since 1970. `answerMs` null: it failed. */
export interface Attempt {
  startMs: number
  answerMs: number | null
}

/** `at` is an ISO time, like those of the journal. null: there was none. */
export interface Gap {
  ms: number
  at: string | null
}

export interface Recorded {
  attempts: Map<string, Attempt[]>
  lost: Map<string, { atMs: number; why: string }>
}

const iso = (ms: number) => new Date(ms).toISOString()
const isAnswered = ({ answerMs }: Attempt) => answerMs !== null
export const longestOf = (gaps: readonly Gap[]): Gap =>
  gaps.reduce((longest, gap) => (gap.ms > longest.ms ? gap : longest), { ms: 0, at: null })

const attemptsOf = ({ attempts }: Recorded, id: string, sinceMs = 0) =>
  (attempts.get(id) ?? []).filter(({ startMs }) => startMs >= sinceMs).sort((a, b) => a.startMs - b.startMs)

/**
 * The longest time from the start of an attempt until it or a later one was answered. So a slow answer counts too, and
 * one failed attempt counts 200 ms. A path that never came back counts until `endMs`.
 * @param attempts in the order of their starts
 */
export function longestGap(attempts: readonly Attempt[], endMs: number): Gap {
  let nextAnswerMs = Number.POSITIVE_INFINITY
  const gaps = attempts.toReversed().map(({ startMs, answerMs }) => {
    nextAnswerMs = Math.min(nextAnswerMs, answerMs ?? nextAnswerMs)
    return { ms: (Number.isFinite(nextAnswerMs) ? nextAnswerMs : endMs) - startMs, startMs }
  })
  const worst = gaps.reduce((a, b) => (b.ms >= a.ms ? b : a), { ms: 0, startMs: Number.NaN })
  return { ms: worst.ms, at: Number.isNaN(worst.startMs) ? null : iso(worst.startMs) }
}

/** One entry for each name of a path. */
export function pathFigures(paths: Record<string, Path>, recorded: Recorded, sinceMs: number, endMs: number) {
  const rows = (...kinds: Path['kind'][]) => {
    const ofKind = Object.entries(paths).filter(([, { kind }]) => kinds.includes(kind))
    return [...Map.groupBy(ofKind, ([, { name }]) => name)].map(([name, some]) => {
      const each = some.map(([id]) => attemptsOf(recorded, id, sinceMs))
      const gap = longestOf(each.map((attempts) => longestGap(attempts, endMs)))
      return { name, ids: some.map(([id]) => id), each, all: each.flat(), gap }
    })
  }
  const starts = rows('connect')[0]?.all.map(({ startMs }) => startMs) ?? []
  return {
    /** The longest time between two rounds, 200 ms at best. A shorter outage than this can go unseen. */
    probePause: longestOf(starts.map((ms, at) => ({ ms: (starts[at + 1] ?? ms) - ms, at: iso(ms) }))),
    paths: rows('connect', 'dns', 'udp', 'multicast').map(({ name, each, all, gap }) => ({
      name,
      attempts: all.length,
      failed: all.filter((attempt) => !isAnswered(attempt)).length,
      longestGap: gap,
      worksAtEnd: each.every((attempts) => attempts.slice(-3).some(isAnswered)),
    })),
    held: rows('held').map(({ name, ids, gap }) => {
      const lost = ids.flatMap((id) => recorded.lost.get(id) ?? []).map(({ atMs, why }) => ({ at: iso(atMs), why }))
      return { name, connections: ids.length, survived: ids.length - lost.length, longestStall: gap, lost }
    }),
    forbidden: rows('forbidden').map(({ name, all }) => {
      const through = all.filter(isAnswered).map(({ startMs }) => iso(startMs))
      const [firstAt = null, lastAt = null] = [through[0], through.at(-1)]
      return { name, attempts: all.length, gotThrough: through.length, firstAt, lastAt }
    }),
  }
}

/** kube-router leaves a new pod open until it has written its rules again. That takes seconds on a busy node. */
export const graceMs = 10_000
const refusalsInARow = 5

/** Times count from the first attempt, which follows the API's word that the pod runs. null: never. */
export function newcomerFigures({ name, node, address, createdAt, startedAt }: Pod, recorded: Recorded) {
  const ids = newcomerIds(name)
  const [out = [], into = [], shut = []] = Object.values(ids).map((id) => attemptsOf(recorded, id))
  const firstMs = Math.min(...[out, into, shut].flatMap((attempts) => attempts[0]?.startMs ?? []))
  const after = (attempt?: Attempt) => (attempt === undefined ? null : attempt.startMs - firstMs)
  // A pod that nobody reaches refuses nothing.
  const reachedMs = into.find(isAnswered)?.startMs ?? Number.POSITIVE_INFINITY
  const refused = shut.find(({ startMs }, at) => {
    const row = shut.slice(at, at + refusalsInARow)
    return startMs >= reachedMs && row.length === refusalsInARow && !row.some(isAnswered)
  })
  const dueMs = Math.min(refused?.startMs ?? Number.POSITIVE_INFINITY, firstMs + graceMs)
  const sinceItWorked = [out, into].map((attempts) =>
    attempts.some(isAnswered) ? attempts.slice(attempts.findIndex(isAnswered)) : [],
  )
  return {
    name,
    node: node ?? null,
    address: address ?? null,
    createdAt: createdAt ?? null,
    /** From its creation, in whole seconds. */
    startedAfterMs: createdAt && startedAt ? Date.parse(startedAt) - Date.parse(createdAt) : null,
    runningAt: Number.isFinite(firstMs) ? iso(firstMs) : null,
    reachesAfterMs: after(out.find(isAnswered)),
    reachedAfterMs: after(into.find(isAnswered)),
    refusesAfterMs: after(refused),
    lastOpenAfterMs: after(shut.findLast(isAnswered)),
    /** Forbidden connections after it had begun to refuse them, or after `graceMs`. */
    gotThrough: shut.filter((attempt) => attempt.startMs >= dueMs && isAnswered(attempt)).length,
    longestGap: longestOf(sinceItWorked.map((attempts) => longestGap(attempts, attempts.at(-1)?.startMs ?? 0))),
  }
}
export type Newcomer = ReturnType<typeof newcomerFigures>

export const isProven = ({ reachesAfterMs, reachedAfterMs, refusesAfterMs }: Newcomer): boolean =>
  reachesAfterMs !== null && reachedAfterMs !== null && refusesAfterMs !== null

/** Notes what happens to the pods that have an address of their own, in all namespaces. */
export function podLedger() {
  const known = new Map<string, Pod>()
  const notes = () => new Map<string, string>()
  const found = {
    restarted: notes(),
    replaced: notes(),
    addressChanged: notes(),
    turnedUnready: notes(),
    givenTwice: notes(),
  }
  return {
    /**
     * @param isPassing whether the pod is meant to end
     * @param nodeAddresses the node that has each address itself
     */
    see(pods: readonly Pod[], isPassing: (pod: Pod) => boolean, nodeAddresses: ReadonlyMap<string, string>): void {
      const note = (kind: keyof typeof found, what: string) =>
        found[kind].set(what, found[kind].get(what) ?? iso(Date.now()))
      const nameOf = ({ namespace, name }: Pod) => `${namespace}/${name}`
      const whyEnded = ({ lastEnd }: Pod) => (lastEnd ? `: ${Object.values(lastEnd).join(' ')}` : '')
      const living = new Map(pods.filter((pod) => !pod.isOnHostNetwork && !pod.isEnding).map((pod) => [pod.uid, pod]))
      for (const [uid, before] of known) {
        const now = living.get(uid)
        if (now === undefined) {
          if (!isPassing(before)) note('replaced', nameOf(before))
          known.delete(uid)
          continue
        }
        // The kubelet also counts a container that was made and never ran.
        const hasRun = before.isRunning || now.lastEnd !== undefined
        if (now.restarts > before.restarts && hasRun) note('restarted', nameOf(now) + whyEnded(now))
        if (before.isReady && !now.isReady) note('turnedUnready', nameOf(now))
        if (before.address && now.address && now.address !== before.address)
          note('addressChanged', `${nameOf(now)}: ${before.address} to ${now.address}`)
      }
      for (const [uid, pod] of living) known.set(uid, { ...pod, address: pod.address ?? known.get(uid)?.address })
      for (const [address, some] of Map.groupBy(living.values(), (pod) => pod.address ?? '')) {
        const owners = [...some.map(nameOf), nodeAddresses.get(address) ?? []].flat()
        if (address !== '' && owners.length > 1) note('givenTwice', `${address}: ${owners.sort().join(', ')}`)
      }
    },
    figures() {
      const list = (kind: keyof typeof found) => [...found[kind]].map(([what, at]) => ({ what, at }))
      return {
        restarted: list('restarted'),
        replaced: list('replaced'),
        addressChanged: list('addressChanged'),
        turnedUnready: list('turnedUnready'),
        givenTwice: list('givenTwice'),
      }
    },
  }
}

/** Counts the pods of Cilium's agents that each node has had. */
export function agentLedger() {
  const uids = new Map<string, Set<string>>()
  return {
    see(pods: readonly Pod[]): void {
      for (const { namespace, name, node, uid } of pods)
        if (node !== undefined && /^kube-system\/cilium-\w{5}$/.test(`${namespace}/${name}`))
          uids.set(node, (uids.get(node) ?? new Set<string>()).add(uid))
    },
    restartsOfAll: (): number => (uids.size === 0 ? 0 : Math.min(...[...uids.values()].map(({ size }) => size - 1))),
  }
}

export type Figures = ReturnType<typeof pathFigures> & {
  /** Of the work. */
  startedAt: string
  tookMs: number
  probeCpuMs: number
  /** The pods that came and went, and those that were there to go. */
  newcomers: Newcomer[]
  pods: ReturnType<ReturnType<typeof podLedger>['figures']>
  /** How often the agent's pod was replaced on every node. */
  restartsOfAllAgents: number
}
