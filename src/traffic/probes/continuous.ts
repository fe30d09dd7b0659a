import { fetchFile } from '../../access/ssh/files.ts'
import type { Node } from '../../access/ssh/node.ts'
import { mustRun, mustWrite, script } from '../../access/ssh/run.ts'
import { runFolder, unitName } from '../../access/ssh/state-folder.ts'
import { FailedError } from '../../base/errors.ts'
import { shellFile } from '../../base/shell-file.ts'
import type { Target } from './pairs.ts'
import { askProbe } from './requests.ts'

const stopScript = shellFile(import.meta.url, './stop-probe.sh')
const forgetScript = shellFile(import.meta.url, './forget-probe.sh')
const latestScript = shellFile(import.meta.url, './latest-attempts.sh')

const timeoutMs = 20_000

/** How often a node probes, and for how long. */
export interface Pace {
  /** From the start of one round to the start of the next. */
  intervalMs: number
  /** An attempt that takes longer has failed. */
  attemptMs: number
  /** The probe then ends by itself, even if the operator's machine is gone. */
  lifetimeMs: number
}

/**
 * During a run, an outage is measured to half a second. That would take a third of a slow node's CPU, and time out for want of it.
 * @param slowness as `probePaceOf` gives it
 */
export const runPace = (slowness: number): Pace => ({
  intervalMs: 250 * 2 ** slowness,
  attemptMs: 1000 * slowness,
  lifetimeMs: 4 * 3_600_000,
})

export const probeFolder = (run: string) => `${runFolder(run)}/probe`
const unitOf = (run: string) => unitName(run, 'probe')

/**
 * Lets a node probe these targets again and again, in a transient unit that survives a lost connection. A running probe goes
 * on with the new targets. One that has ended, because the node was switched off, starts again and keeps its results.
 */
export async function probeContinuously(
  node: Node,
  run: string,
  targets: readonly Target[],
  pace: Pace,
): Promise<void> {
  const request = { folder: probeFolder(run), unit: unitOf(run), targets, ...pace }
  await askProbe(node, 'follow-targets', request, { mode: 'write', timeoutMs })
}

/**
 * Lets the probe on a node start no more attempts, and waits for those that have begun. If it were stopped at once, the slowest
 * attempts would be missing, and those are the ones that fail.
 */
export async function finishProbe(node: Node, run: string, { intervalMs, attemptMs }: Pace): Promise<void> {
  const request = { folder: probeFolder(run), unit: unitOf(run), withinMs: intervalMs + attemptMs + 1000 }
  await askProbe(node, 'finish-probe', request, { mode: 'write', timeoutMs: request.withinMs + timeoutMs })
}

/** Stops the probe on a node. Its results stay there. Returns whether there are any. Can be repeated. */
export async function stopProbe(node: Node, run: string): Promise<boolean> {
  const { stdout } = await mustWrite(node, script('stop-probe', stopScript, [probeFolder(run), unitOf(run)]), timeoutMs)
  if (stdout !== 'none\n' && stdout !== 'there\n')
    throw new FailedError(`${node.name}: unexpected output when the probe was stopped`)
  return stdout === 'there\n'
}

/**
 * Stops the probe on a node and copies its results, if there are any, to `localPath`, with mode 0600. They stay on the node
 * until `forgetProbe`, so this can be repeated.
 */
export async function collectProbe(node: Node, run: string, localPath: string): Promise<void> {
  if (await stopProbe(node, run)) await fetchFile(node, `${probeFolder(run)}/results`, localPath)
}

/** Removes the probe's files from a node. */
export async function forgetProbe(node: Node, run: string): Promise<void> {
  await mustWrite(node, script('forget-probe', forgetScript, [probeFolder(run)]), timeoutMs)
}

/** How many paths a node has tried in the last seconds, and how many of them connect. */
export async function latestAttempts(node: Node, run: string): Promise<{ tried: number; connected: number }> {
  const command = script('latest-attempts', latestScript, [probeFolder(run)])
  const { stdout } = await mustRun(node, { ...command, mode: 'read', timeoutMs: 5_000 })
  const [, tried = 0, connected = 0] = /^(\d{1,4}) (\d{1,4})\n$/.exec(stdout) ?? []
  return { tried: Number(tried), connected: Number(connected) }
}
