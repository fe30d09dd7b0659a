import { UnknownOutcomeError, UnreachableError } from '../../access/ssh/errors.ts'
import type { Node } from '../../access/ssh/node.ts'
import { shellFile } from '../../base/shell-file.ts'
import { unlessAborted } from '../../base/within.ts'
import { clockOffsetMs } from '../../model/facts/family.ts'
import { sum } from '../statistics/blocks.ts'
import type { RejectSamples } from './evidence.ts'
import { type Difference, difference, parseSamples, type RejectSample } from './reject-samples.ts'
import { askBaseline } from './requests.ts'
import { messageOf, pause, type WatchTime } from './watch-time.ts'

/** Only the host's own iptables can read its rules. */
export const readingRules = {
  savers: `${shellFile(import.meta.url, './savers.sh')}\nlist_savers`,
  reduce: shellFile(import.meta.url, './reject-counters.awk'),
}

/** What one sample has shown, with its time by the operator's clock. */
type Seen = Difference & Pick<RejectSample, 'atMs' | 'emptyIsGap'>

/**
 * Each command on the node samples for this long. Progress is reported that often, and sampling ends then even if the operator's
 * machine is gone. Nothing is lost between two commands, because the counters are in the kernel.
 */
const sliceMs = 5_000
/** Extra time for the connection, sudo, and one iptables-save on a busy node. */
const slackMs = 30_000
const retryMs = 1_000

/** What was counted since the start. */
export interface RejectProgress {
  /** null: the rules could not be read. */
  rejects: number | null
  reconciles: number
}

type PodAt = (address: string, atMs: number) => { namespace: string; name: string } | undefined

interface SampleRejectsOptions extends WatchTime {
  /** Is asked at the end, when the API has told of every pod that kube-router knew. */
  podAt: PodAt
  /** It takes a fifth of the CPU time, and so samples less often. */
  isLight?: boolean
  onSample?: (progress: RejectProgress) => void
}

/**
 * Samples kube-router's REJECT counters on a node, once a second, or less often if that would take more than 2 % of a core. Only
 * reads, and leaves nothing on the node. It goes on after a lost connection; `problem` then says for how long there was none.
 */
export async function sampleRejects(node: Node, options: SampleRejectsOptions): Promise<RejectSamples> {
  const { clock, signal } = options
  const seen: Seen[] = []
  const problems = new Set<string>()
  const lost = { ms: 0, why: '' }
  let before: RejectSample | null = null
  const startedMs = clock.nowMs()
  const untilMs = startedMs + options.durationMs
  let cpuMs = 0
  while (!signal?.aborted && clock.nowMs() < untilMs) {
    const sentMs = clock.nowMs()
    const spentMs = cpuMs * (options.isLight ? 5 : 1)
    const pace = { lengthMs: Math.min(sliceMs, untilMs - sentMs), spentMs, sinceMs: sentMs - startedMs }
    const how = { mode: 'read', timeoutMs: pace.lengthMs + slackMs, maxOutputBytes: 8 * 1024 ** 2 } as const
    try {
      const asked = askBaseline(node, 'sample-rejects', { ...pace, ...readingRules }, how)
      // The request on the node ends by itself.
      const slice = await unlessAborted(signal, asked, () => null)
      if (slice === null || signal?.aborted) break
      cpuMs += slice.cpuMs
      const offsetMs = clockOffsetMs(slice, { sentMs, answeredMs: clock.nowMs() })
      for (const sample of parseSamples(slice.samples)) {
        seen.push({
          ...difference(before, sample),
          atMs: Math.round(sample.atMs - offsetMs),
          emptyIsGap: sample.emptyIsGap,
        })
        before = sample
      }
      for (const failure of slice.failures) problems.add(`${node.name}: the rules could not be read: ${failure}`)
      options.onSample?.({
        rejects:
          seen.length === 0 && problems.size > 0
            ? null
            : sum(seen.flatMap(({ increments }) => increments.map(({ count }) => count))),
        reconciles: seen.filter(({ reconciled }) => reconciled).length,
      })
      await pause(clock, Math.min(slice.dueMs - slice.endMs, untilMs - clock.nowMs()), signal)
    } catch (error) {
      if (!(error instanceof UnknownOutcomeError || error instanceof UnreachableError)) {
        problems.add(messageOf(error))
        break
      }
      await pause(clock, retryMs, signal)
      lost.ms += clock.nowMs() - sentMs
      lost.why = error.message
    }
  }
  if (lost.ms > 0) problems.add(`${node.name}: no connection for ${Math.round(lost.ms / 1000)} s: ${lost.why}`)
  return {
    node: node.name,
    samplesMs: seen.map(({ atMs }) => atMs),
    cpuShare: cpuMs / Math.max(clock.nowMs() - startedMs, 1),
    reconcilesMs: seen.filter(({ reconciled }) => reconciled).map(({ atMs }) => atMs),
    ...byPod(seen, options.podAt),
    problem: problems.size > 0 ? [...problems].join('; ') : null,
  }
}

function byPod(seen: readonly Seen[], podAt: PodAt): Pick<RejectSamples, 'rejects' | 'gaps'> {
  const named = (address: string, atMs: number) => {
    const { namespace = 'unknown', name = address } = podAt(address, atMs) ?? {}
    return { namespace, pod: name }
  }
  const rejects = new Map<string, RejectSamples['rejects'][number]>()
  for (const { atMs, increments } of seen)
    for (const { address, count } of increments) {
      const { namespace, pod } = named(address, atMs)
      const one = rejects.getOrInsert(`${namespace}/${pod}`, { namespace, pod, increments: [] })
      const last = one.increments.at(-1)
      // A pod may be in two chains: in two rule sets, or in one from before and one from after a sync.
      if (last?.[0] === atMs) last[1] += count
      else one.increments.push([atMs, count])
    }
  // Known only at the end, because a sample that caught a gap may not show kube-router's version.
  const emptyIsGap = seen.some((one) => one.emptyIsGap)
  const gaps = seen.flatMap(({ atMs, gaps: own }) =>
    own
      .filter(({ certain }) => certain || emptyIsGap)
      .map(({ address, what }) => ({ atMs, ...named(address, atMs), what })),
  )
  return { rejects: [...rejects.values()], gaps }
}
