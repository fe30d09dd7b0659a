/**
 * Whether a pod of Cilium is still starting. Pure. It is, until the kubelet has repeated a failed attempt. To stop a healthy cluster
 * that is slow is worse than to wait, so a failure that is itself a sign of work in progress does not count.
 */
import { timeMs } from '../../access/kube/objects.ts'
import type { PodFailures } from '../../access/kube/pod-failures.ts'
import { createRedactor } from '../../access/ssh/secrets.ts'
import { lastErrors } from './agent-logs.ts'

/** What a wait has seen of a pod, since the API last began to answer. */
export interface Watched {
  forMs: number
  /** Of its containers, in that time. What happened earlier may be repaired by now. */
  restarts: number
  /** At the look before this one. Absent: there was none. */
  before?: PodFailures | undefined
}

/** Secrets are masked in it. */
export interface StartFailure {
  because: string
  /** The lines that say why its container ended. Absent: no container has crashed. */
  log?: string[]
}

const leastAttempts = 3

/**
 * The kubelet restarts a container or a pull after 10 s, and then after 20 s. It tries a mount for the seventh time after 31.5 s.
 * So each of them shows within a minute.
 */
const leastMs = 25_000

const mostChars = 400

/** Secrets are masked before the text is cut, because half of one would not be recognised. */
const quoted = (text: string): string => createRedactor().mask(text).slice(0, mostChars)

/**
 * The kubelet's messages while something else is in progress: its caches fill after a restart of the API, containerd is busy, or a
 * pull has broken off and keeps its layers.
 */
const inProgress = /timed out|deadline exceeded|not registered|failed to (sync|fetch token|copy|reserve)/i

/** Warnings such as `Unhealthy` are no attempts to start the pod. Nor is `Error: ImagePullBackOff`, which only repeats a state. */
const lastingOf = ({ warnings }: PodFailures) =>
  warnings.filter(
    ({ reason, message }) => /Failed|^Err/.test(reason) && !inProgress.test(message) && !/^Error: \w+$/.test(message),
  )

const attemptsIn = (warnings: PodFailures['warnings']): number => warnings.reduce((sum, { count }) => sum + count, 0)

function refusal(now: PodFailures, { before }: Watched): StartFailure | null {
  const all = lastingOf(now)
  // An event stays for an hour after its cause is repaired.
  if (before === undefined || attemptsIn(all) <= attemptsIn(lastingOf(before))) return null
  const times = all.flatMap((one) => [timeMs(one.firstTimestamp) ?? [], timeMs(one.lastTimestamp) ?? []].flat())
  const [firstMs = 0, ...later] = times.toSorted((a, b) => a - b)
  const hasLasted = later.some((ms) => ms - firstMs >= leastMs)
  const last = all.toSorted((a, b) => a.lastTimestamp.localeCompare(b.lastTimestamp)).at(-1)
  if (last === undefined || attemptsIn(all) < leastAttempts || !hasLasted) return null
  return { because: `Kubernetes has tried ${attemptsIn(all)} times, and says: ${quoted(last.message)}` }
}

/** SIGKILL and SIGTERM: the kubelet ends a container so if it is too slow for its probes. */
const killed = [137, 143]

/** The kubelet reports the end of a log: at most 2048 bytes, so the first line may have lost the name of a secret. */
const wholeLines = (tail: string): string => (Buffer.byteLength(tail) < 2_000 ? tail : tail.replace(/^.*/, ''))

function crash({ ended }: PodFailures, watched: Watched): StartFailure | null {
  const last = ended.find(
    ({ restarts, exitCode, reason }) =>
      Math.min(restarts, watched.restarts) + 1 >= leastAttempts &&
      exitCode !== 0 &&
      (reason === 'OOMKilled' || !killed.includes(exitCode)),
  )
  if (last === undefined || watched.forMs < leastMs) return null
  const { container, restarts, reason, exitCode, message } = last
  return {
    because: quoted(`Its container ${container} has ended ${restarts + 1} times (${reason}, exit code ${exitCode})`),
    log: lastErrors(createRedactor().mask(wholeLines(message))),
  }
}

/** For a pod that is not ready. null: it may still start. */
export const startFailure = (now: PodFailures, watched: Watched): StartFailure | null =>
  crash(now, watched) ?? refusal(now, watched)
