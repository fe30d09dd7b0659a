import { isIP } from 'node:net'
import { withDigests } from '../../access/program/request.ts'
import { CommandFailedError } from '../../access/ssh/errors.ts'
import type { Node, Nodes } from '../../access/ssh/node.ts'
import { mustRun, script } from '../../access/ssh/run.ts'
import { runFolder, unitName } from '../../access/ssh/state-folder.ts'
import { FailedError } from '../../base/errors.ts'
import { shellFile } from '../../base/shell-file.ts'
import { clusterPace } from '../../cluster/host/pace.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { NetworkGuards } from '../../model/steps/world.ts'

/*
 * A guard is a systemd timer on a node. If it is not renewed or disarmed in time, it looks whether the node is cut off
 * (node-program/internal/host/cut_off.go). Only then does it restore the node's links, addresses, routes, rules and sysctls as they
 * were when it was armed, and remove what Cilium has added since, except pods' links. This needs nothing but the node (restore.sh).
 */

const armScript = withDigests(shellFile(import.meta.url, './arm.sh'))
const bootScript = shellFile(import.meta.url, './boot.sh')
const disarmScript = shellFile(import.meta.url, './disarm.sh')
const fireScript = shellFile(import.meta.url, './fire.sh')
const forgetScript = shellFile(import.meta.url, './forget.sh')
const lookScript = shellFile(import.meta.url, './look.sh')
const releaseScript = shellFile(import.meta.url, './release-agent.sh')
const renewScript = shellFile(import.meta.url, './renew.sh')
const restoreScript = shellFile(import.meta.url, './restore.sh')
const saveScript = shellFile(import.meta.url, './save.sh')

/** How long after its last renewal a guard fires, unless a node is slow. */
export const guardMs = 120_000

/** The same for this cluster. All its guards have one time, because a step that is given up waits for all. */
export const guardMsOf = (facts: Facts): number => guardMs * clusterPace(facts)

/** The guard has fired, so the node's network is no longer as the step left it. Read first what the guard did. */
export class GuardFiredError extends FailedError {}

/** The guard's folder and the name of its units, which every script gets. */
const guardOf = (run: string) => [`${runFolder(run)}/guard`, unitName(run, 'guard')]

/** The addresses that a node asks. A few are enough, and the gateway is asked too. */
function peersOf(name: string, members: readonly Member[]): string {
  const others = members.filter((one) => one.name !== name && isIP(one.internalIp) !== 0)
  const readyFirst = others.toSorted((a, b) => Number(b.ready) - Number(a.ready))
  return readyFirst
    .slice(0, 8)
    .map(({ internalIp }) => internalIp)
    .join(' ')
}

type Member = Pick<Facts['kube']['nodes'][number], 'name' | 'internalIp' | 'ready'>

export function networkGuards(
  nodes: Pick<Nodes, 'get'>,
  timeMs = guardMs,
  members: readonly Member[] = [],
): NetworkGuards {
  const timeoutMs = timeMs / 8
  // Rules may have to be read several times.
  const armingMs = 3 * timeoutMs
  // A busy node answers late. Two renewals still fit into the half of the guard's time after which a step is given up.
  const renewingMs = timeMs / 4
  return {
    timeMs,
    async arm(name, run, { agent, tables, always }, afterMs) {
      const seconds = [afterMs, timeMs].map((ms) => String(Math.ceil(ms / 1000)))
      const scripts = [fireScript, bootScript, saveScript, restoreScript]
      const peers = always ? 'always' : peersOf(name, members)
      const args = [...guardOf(run), ...seconds, ...scripts, peers, agent ? 'agent' : '-', ...tables]
      const { stdout } = await change(nodes.get(name), 'arm-guard', armScript, args, armingMs)
      return stdout.trim() === 'renewed' ? 'renewed' : 'armed'
    },
    async renew(name, run) {
      await change(nodes.get(name), 'renew-guard', renewScript, guardOf(run), renewingMs)
    },
    async disarm(name, run) {
      const node = nodes.get(name)
      await node.reconnect()
      await change(node, 'disarm-guard', disarmScript, guardOf(run), timeoutMs)
    },
    async look(name, run) {
      const command = script('look-at-guard', lookScript, guardOf(run))
      const { stdout } = await mustRun(nodes.get(name), { ...command, mode: 'read', timeoutMs })
      const [first = '', ...receipt] = stdout.trimEnd().split('\n')
      const [kind = '', at, whole] = first.split(' ')
      if (kind === 'none' || kind === 'armed' || kind === 'gone' || kind === 'restoring') return { kind }
      const lines = (mark: string) =>
        receipt.filter((line) => line.startsWith(mark)).map((line) => line.slice(mark.length))
      if (kind === 'spared')
        return { kind, why: lines('spared: ')[0] ?? "the record of why the node's safety timer fired is lost" }
      if (kind !== 'fired')
        throw new FailedError(`unexpected state of the safety timer (guard) on ${name}: ${first}`, { host: name })
      const [why] = lines('why: ')
      const did = { done: lines('done: '), failed: lines('failed: ') }
      return { kind, atMs: firedAtMs(at), whole: whole === 'yes', ...did, ...(why && { why }) }
    },
    async forget(name, run) {
      await change(nodes.get(name), 'forget-guard', forgetScript, guardOf(run), timeoutMs)
    },
    async release(name) {
      await change(nodes.get(name), 'release-agent', releaseScript, [], timeoutMs)
    },
  }
}

/** 0: the record is unreadable. Guards of 0.1.0 wrote up to nine digits after the seconds where `date` is uutils'. */
function firedAtMs(record = ''): number {
  if (/^\d{1,13}$/.test(record)) return Number(record)
  return /^\d{14,19}$/.test(record) ? Number(record.slice(0, 10)) * 1000 : 0
}

/** @throws GuardFiredError when the script ends with 95 */
async function change(node: Node, name: string, text: string, args: readonly string[], limitMs: number) {
  try {
    return await mustRun(node, {
      ...script(name, text, args),
      mode: 'write',
      timeoutMs: limitMs,
      needsProgram: text === armScript,
      isUrgent: text === renewScript || text === disarmScript,
    })
  } catch (error) {
    if (!(error instanceof CommandFailedError) || error.status !== 95) throw error
    throw new GuardFiredError(`${node.name}: its guard timer has fired, to restore the node's network`, {
      host: node.name,
    })
  }
}
