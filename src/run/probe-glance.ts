/** What the probes of a run see just now, for the screen. The run does not depend on it. */

import type { Nodes } from '../access/ssh/node.ts'
import { nullIfFailed } from '../base/errors.ts'
import { firstFew } from '../model/steps/finding.ts'
import { latestAttempts } from '../traffic/probes/continuous.ts'

export interface ProbeGlance extends AsyncDisposable {
  /** The last answer; null while nothing is probed. Asks the nodes again if that is old. */
  text(): string | null
}

export function probeGlance(nodes: Nodes, runId: string, nowMs: () => number): ProbeGlance {
  // However large the cluster is, two commands a second at most.
  const everyMs = Math.max(3_000, 500 * nodes.names.length)
  let dueMs = nowMs() + everyMs
  let seen: string | null = null
  let asking = Promise.resolve()
  let isOver = false

  const ofNode = (name: string) => latestAttempts(nodes.get(name), runId).catch(nullIfFailed)

  async function ask(): Promise<void> {
    const answers = await Promise.all(nodes.names.map(ofNode))
    const sum = (key: 'tried' | 'connected') => answers.reduce((all, one) => all + (one?.[key] ?? 0), 0)
    const silent = nodes.names.filter((_, at) => answers[at] === null)
    const lacking = silent.length > 0 ? `, without results from ${firstFew(silent, 3)}` : ''
    seen = sum('tried') === 0 ? null : `Probes: ${sum('connected')} of ${sum('tried')} paths connect${lacking}`
    dueMs = nowMs() + everyMs
  }

  return {
    text() {
      if (isOver || nowMs() < dueMs) return seen
      // After a question, the last answer may be hours old.
      if (nowMs() > dueMs + everyMs) seen = null
      dueMs = Number.POSITIVE_INFINITY
      asking = ask()
      return seen
    },
    async [Symbol.asyncDispose]() {
      isOver = true
      await asking
    },
  }
}
