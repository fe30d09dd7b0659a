import type { z } from 'zod'
import { UnknownOutcomeError, UnreachableError } from '../../access/ssh/errors.ts'
import type { Node } from '../../access/ssh/node.ts'
import { shellFile } from '../../base/shell-file.ts'
import { unlessAborted } from '../../base/within.ts'
import { clockOffsetMs } from '../../model/facts/family.ts'
import type { RejectSamples } from './evidence.ts'
import { type Difference, difference, parseSamples, type RejectSample } from './reject-samples.ts'
import { askBaseline, type baselineRequests } from './requests.ts'
import { messageOf, pause, type WatchTime } from './watch-time.ts'

/** Only the host's own iptables can read its rules. */
export const readingRules = {
  savers: `${shellFile(import.meta.url, './savers.sh')}\nlist_savers`,
  reduce: shellFile(import.meta.url, './reject-counters.awk'),
}

type Slice = z.infer<(typeof baselineRequests)['sample-rejects']['answer']>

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
  samples: number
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
  const tally = new Tally(node.name)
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
      tally.add(slice, sentMs, clock.nowMs())
      options.onSample?.(tally.progress)
      await pause(clock, Math.min(slice.dueMs - slice.endMs, untilMs - clock.nowMs()), signal)
    } catch (error) {
      if (!(error instanceof UnknownOutcomeError || error instanceof UnreachableError)) {
        tally.problems.add(messageOf(error))
        break
      }
      await pause(clock, retryMs, signal)
      tally.lostMs += clock.nowMs() - sentMs
      tally.lostWhy = error.message
    }
  }
  return tally.result(cpuMs / Math.max(clock.nowMs() - startedMs, 1), options.podAt)
}

/** Puts all slices of one node together, and converts times to the operator's clock. */
class Tally {
  readonly problems = new Set<string>()
  lostMs = 0
  lostWhy = ''
  private before: RejectSample | null = null
  private readonly increments: (Difference['increments'][number] & { atMs: number })[] = []
  private readonly samplesMs: number[] = []
  private readonly reconcilesMs: number[] = []
  private readonly gaps: (Difference['gaps'][number] & { atMs: number })[] = []
  /** Known only at the end, because a sample that caught a gap may not show kube-router's version. */
  private emptyIsGap = false
  private rejects = 0
  private readonly node: string

  constructor(node: string) {
    this.node = node
  }

  get progress(): RejectProgress {
    const isUnread = this.samplesMs.length === 0 && this.problems.size > 0
    return {
      samples: this.samplesMs.length,
      rejects: isUnread ? null : this.rejects,
      reconciles: this.reconcilesMs.length,
    }
  }

  add(slice: Slice, sentMs: number, answeredMs: number): void {
    const offsetMs = clockOffsetMs(slice, { sentMs, answeredMs })
    for (const sample of parseSamples(slice.samples)) this.addSample(sample, Math.round(sample.atMs - offsetMs))
    for (const failure of slice.failures) this.problems.add(`${this.node}: the rules could not be read: ${failure}`)
  }

  private addSample(sample: RejectSample, atMs: number): void {
    const { increments, reconciled, gaps } = difference(this.before, sample)
    this.before = sample
    this.samplesMs.push(atMs)
    if (reconciled) this.reconcilesMs.push(atMs)
    for (const gap of gaps) this.gaps.push({ atMs, ...gap })
    this.emptyIsGap ||= sample.emptyIsGap
    for (const { address, count } of increments) {
      this.increments.push({ atMs, address, count })
      this.rejects += count
    }
  }

  result(cpuShare: number, podAt: PodAt): RejectSamples {
    const named = ({ address, atMs }: { address: string; atMs: number }) => {
      const { namespace = 'unknown', name = address } = podAt(address, atMs) ?? {}
      return { namespace, pod: name }
    }
    const byPod = new Map<string, RejectSamples['rejects'][number]>()
    for (const { address, atMs, count } of this.increments) {
      const { namespace, pod } = named({ address, atMs })
      const one = byPod.getOrInsert(`${namespace}/${pod}`, { namespace, pod, increments: [] })
      const last = one.increments.at(-1)
      // A pod may be in two chains: in two rule sets, or in one from before and one from after a sync.
      if (last?.[0] === atMs) last[1] += count
      else one.increments.push([atMs, count])
    }
    const seconds = Math.round(this.lostMs / 1000)
    const lost = this.lostMs > 0 ? [`${this.node}: no connection for ${seconds} s: ${this.lostWhy}`] : []
    const problems = [...this.problems, ...lost]
    return {
      node: this.node,
      samplesMs: this.samplesMs,
      cpuShare,
      reconcilesMs: this.reconcilesMs,
      rejects: [...byPod.values()],
      gaps: this.gaps
        .filter((gap) => gap.certain || this.emptyIsGap)
        .map((gap) => ({ atMs: gap.atMs, ...named(gap), what: gap.what })),
      problem: problems.length > 0 ? problems.join('; ') : null,
    }
  }
}
