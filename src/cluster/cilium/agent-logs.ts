import { mustRun, script } from '../../access/ssh/run.ts'
import { maskKnownPatterns } from '../../access/ssh/secrets.ts'
import { shellFile } from '../../base/shell-file.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { World } from '../../model/steps/world.ts'

type Agent = Facts['kube']['cilium']['agents'][number]

const readScript = shellFile(import.meta.url, './read-agent-logs.sh')
const timeoutMs = 10_000
const backupName = 'cilium-agent.log'

/** Where an operator finds the whole log. */
export const whereAgentLog = (node: string): string => `the run's folder, backups/${node}/${backupName}`

/**
 * Copies the agent's log from a node to the run's folder: it is deleted with the agent's pod.
 * @returns the lines that say why the agent ended. Empty when the node has no log
 * @throws MigrateError when the node does not answer
 */
export async function keepAgentLog(world: Pick<World, 'nodes' | 'backups'>, node: string): Promise<string[]> {
  const command = script('agent-logs', readScript, [])
  const { stdout } = await mustRun(world.nodes.get(node), { ...command, mode: 'read', timeoutMs })
  if (stdout === '') return []
  const text = maskKnownPatterns(stdout)
  await world.backups.put(node, backupName, Buffer.from(text))
  return lastErrors(text)
}

/** Begins the key of a note with the last errors of a node's agent. The node's name follows. */
export const agentErrors = 'agent-errors '

const mostLines = 3
const mostChars = 300

/**
 * The last fatal errors, else the last errors, else the last line. Containerd writes the time, the stream and a flag before
 * each line.
 */
export function lastErrors(log: string): string[] {
  const lines = log
    .split('\n')
    .filter((line) => !line.startsWith('== '))
    .map((line) => line.replace(/^\S+ std(?:out|err) [FP] /, ''))
    .filter((line) => line.trim() !== '')
  const fatal = lines.filter((line) => /\blevel=(?:fatal|panic)\b|^(?:panic|Error): /.test(line))
  const errors = fatal.length > 0 ? fatal : lines.filter((line) => /\blevel=error\b/.test(line))
  const told = errors.length > 0 ? [...new Set(errors)].slice(-mostLines) : lines.slice(-1)
  return told.map((line) => (line.length > mostChars ? `${line.slice(0, mostChars)}...` : line))
}

/** Attempts of a container that ended for the same reason, one after the other, before waiting ends. */
const mostAttempts = 3

interface Failing {
  restarts: number
  reason: string | null
  attempts: number
}

/**
 * For a rollback. Finds an agent that can't start: one of its containers has ended three times for the same reason since the first call.
 * Call it with facts as they change. What happens while the API is down does not count, because agents need it to start.
 */
export function failingAgents(): (facts: Facts) => Agent | null {
  let known: Map<string, Failing> | null = null
  return ({ kube: { reachable, cilium } }) => {
    const before = known
    known = reachable ? new Map(cilium.agents.map((one) => [one.name, failingNow(one, before)])) : null
    return cilium.agents.find(({ name }) => (known?.get(name)?.attempts ?? 0) >= mostAttempts) ?? null
  }
}

function failingNow({ name, restarts, ended = null }: Agent, known: Map<string, Failing> | null): Failing {
  // An agent that was there before may have crashed for a reason that is repaired by now.
  const before = known?.get(name) ?? { restarts: known === null ? restarts : -1, reason: null, attempts: 0 }
  if (ended === null || restarts === before.restarts) return before
  const isSame = before.reason === null || before.reason === ended
  return { restarts, reason: ended, attempts: isSame ? before.attempts + restarts - before.restarts : 1 }
}
