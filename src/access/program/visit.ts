/** A node gets the program when a command first needs it, and keeps it until the move has ended, or for some hours. */
import { nullIfFailed } from '../../base/errors.ts'
import { shellFile } from '../../base/shell-file.ts'
import { UnreachableError } from '../ssh/errors.ts'
import type { Command, Node, Nodes, Outcome } from '../ssh/node.ts'
import { script, scriptWithInput, succeeded, withRun } from '../ssh/run.ts'
import { architectureOf, type Builds, programDigests } from './builds.ts'

const putScript = shellFile(import.meta.url, './put.sh')
const leaveScript = shellFile(import.meta.url, './leave.sh')

/** How find.sh ends without the program. */
const lacksProgram = (outcome: Outcome): boolean => outcome.kind === 'exited' && outcome.code === 97

/** For one piece, and for unpacking and checking it all on a slow node. */
const sendingMs = 10 * 60_000
const leavingMs = 5_000

/** Adds up the time in which some work is under way. */
function stopwatch() {
  let [running, sinceMs, endedMs] = [0, 0, 0]
  return {
    totalMs: (): number => endedMs + (running > 0 ? performance.now() - sinceMs : 0),
    async during<Result>(work: () => Promise<Result>): Promise<Result> {
      if (running++ === 0) sinceMs = performance.now()
      try {
        return await work()
      } finally {
        if (--running === 0) endedMs += performance.now() - sinceMs
      }
    },
  }
}

/** Both scripts count as reading: they leave nothing that lasts. */
function visit(node: Node, builds: Builds, uploads: ReturnType<typeof stopwatch>): Node & { leave(): Promise<void> } {
  let sending: Promise<Outcome> | undefined
  let isAnswering = false
  async function send(lacking: Outcome): Promise<Outcome> {
    const architecture = architectureOf(lacking.stdout.trimEnd().split('\n').at(-1) ?? '')
    if (architecture === undefined) return { ...lacking, stderr: 'its CPU is neither amd64 nor arm64' }
    const put = scriptWithInput('put-program', putScript, [programDigests[architecture]], await builds(architecture))
    return await uploads.during(() =>
      node.run({ ...put, sends: "the nodes' program", mode: 'read', timeoutMs: sendingMs }),
    )
  }
  async function run(command: Command, sendsLeft: number): Promise<Outcome> {
    const outcome = await node.run(command)
    if (!lacksProgram(outcome) || sendsLeft === 0) return outcome
    sending ??= send(outcome).finally(() => {
      sending = undefined
    })
    const sent = await sending
    return succeeded(sent) ? await run(command, sendsLeft - 1) : sent
  }
  return {
    ...withRun(node, async (command) => {
      try {
        // Another migrate that leaves just then takes the program along.
        const outcome = await (command.needsProgram ? run(command, 2) : node.run(command))
        isAnswering = outcome.kind !== 'unknown'
        return outcome
      } catch (error) {
        if (error instanceof UnreachableError) isAnswering = false
        throw error
      }
    }),
    async leave() {
      // Closing must not wait for a node that is down. One that has not needed the program may have it from an earlier command.
      if (!isAnswering) return
      const leave = script('leave', leaveScript, [])
      // If this fails, the program removes itself.
      await node.run({ ...leave, mode: 'read', timeoutMs: leavingMs, isUrgent: true }).catch(nullIfFailed)
    },
  }
}

/** The same nodes, on which commands with `needsProgram` work. */
export function withProgram(nodes: Nodes, builds: Builds): Nodes {
  const visits = new Map<string, ReturnType<typeof visit>>()
  const uploads = stopwatch()
  return {
    names: nodes.names,
    programSendingMs: uploads.totalMs,
    get: (name) => visits.getOrInsertComputed(name, () => visit(nodes.get(name), builds, uploads)),
    async close(program = 'goes') {
      if (program === 'goes') await Promise.all([...visits.values()].map((one) => one.leave()))
      await nodes.close()
    },
  }
}
