import { changesNothing, serve } from '../api/requests.ts'
import { runCommand } from '../node/run-command.ts'
import { between } from '../random.ts'
import { advanceTo, happen, react } from './evolve.ts'
import { apiServers, schedule, servers } from './schedule.ts'
import {
  type Answer,
  type ClusterState,
  type CommandFate,
  isReached,
  kubeletLives,
  type SentCommand,
  type WorldEvent,
} from './state.ts'

/** The way from a node to the operator, ms. */
const backMs = (state: ClusterState) => between(state, 1, 3)

/** How long the product waits for a connection, and for the headers of the API's answer (src/access/kube/tunnel.ts). */
const connectMs = 10_000
const headersMs = 10_000

const timedOut: Answer = { kind: 'unreachable', reason: 'Headers Timeout Error' }

const unknown = (reason: string, durationMs: number): Answer => ({
  kind: 'outcome',
  outcome: { kind: 'unknown', reason, stdout: '', stderr: '', durationMs },
})

/** What arrives of a command's stdin when the connection is cut. */
const arrived = (command: SentCommand, fate: CommandFate): SentCommand =>
  fate.kind === 'cut'
    ? { ...command, stdin: Buffer.from(command.stdin).subarray(0, fate.bytes).toString('utf8') }
    : command

function answerTo(state: ClusterState, event: Extract<WorldEvent, { kind: 'command' }>): [Answer, number] {
  const { command, fate } = event
  const node = state.nodes[event.node]
  if (!node || !isReached(node)) return [unknown('the connection was lost: no answer to keep-alives', 15_000), 15_000]
  if (state.operatorAway) return [{ kind: 'unreachable', reason: 'connect: timed out' }, connectMs]
  if (node.noSsh) return [{ kind: 'unreachable', reason: 'connect: connection refused' }, 50]
  if (fate.kind === 'hangs') return [unknown('its time is over', command.timeoutMs), command.timeoutMs]
  if (fate.kind === 'fails')
    return [
      { kind: 'outcome', outcome: { kind: 'exited', code: 1, stdout: '', stderr: 'it failed', durationMs: 5 } },
      5,
    ]
  const { code, stdout, stderr, tookMs } = runCommand(state, node, arrived(command, fate))
  const isLost = node.losesAnswer === 'any' || node.losesAnswer === command.mode
  if (isLost) delete node.losesAnswer
  if (isLost || fate.kind !== 'arrives') return [unknown('the connection was lost: ECONNRESET', tookMs), tookMs]
  if (tookMs > command.timeoutMs) return [unknown('its time is over', command.timeoutMs), command.timeoutMs]
  return [{ kind: 'outcome', outcome: { kind: 'exited', code, stdout, stderr, durationMs: tookMs } }, tookMs]
}

/**
 * The way to the API is SSH to a server, and the client keeps to one until a request fails there. A server whose etcd member is
 * cut off accepts the connection, and never answers. @returns null: the request arrives
 */
function lostOnTheWay(state: ClusterState): [Answer, number] | null {
  if (state.operatorAway) return [{ kind: 'unreachable', reason: 'connect: timed out' }, connectMs]
  const listening = servers(state).filter((node) => isReached(node) && !node.noSsh && kubeletLives(node))
  if (listening.length === 0) return [{ kind: 'unreachable', reason: 'no server answers' }, 200]
  if (state.apiHangs) return [timedOut, headersMs]
  const { tunnel } = state
  const first = tunnel === undefined ? 0 : tunnel.index + (state.nowMs >= tunnel.failsAtMs ? 1 : 0)
  const { etcdCutOff, index } = listening.find((node) => node.index >= first) ?? listening[0]
  if (!etcdCutOff) return null
  if (tunnel?.index !== index || state.nowMs >= tunnel.failsAtMs)
    state.tunnel = { index, failsAtMs: state.nowMs + headersMs }
  return [timedOut, headersMs]
}

const kindOfWrite = (request): string => ('object' in request ? request.object : request).kind

function served(state: ClusterState, event: Extract<WorldEvent, { kind: 'request' }>): [Answer, number] {
  const lost = lostOnTheWay(state)
  if (lost) return lost
  if (apiServers(state).length === 0) return [{ kind: 'unreachable', reason: 'no server answers' }, 200]
  if (state.writesHang && !changesNothing(event.request) && kindOfWrite(event.request) !== 'Lease')
    return [timedOut, headersMs]
  if (event.fate === 'refused')
    return [{ kind: 'kube-error', status: 500, message: 'etcdserver: request timed out' }, 20]
  const answer = serve(state, event.request)
  if (event.fate === 'unanswered') return [{ kind: 'unreachable', reason: 'the connection was lost' }, 50]
  return [answer, event.fate === 'late' ? 20_000 : 2]
}

const isRead = (event: Extract<WorldEvent, { kind: 'command' | 'request' }>): boolean =>
  event.kind === 'command' ? event.command.mode === 'read' : changesNothing(event.request)

/** What comes of an answer that was on its way when the operator's machine lost its network. */
function missed(answer: Answer): Answer {
  if (answer.kind === 'awake' || answer.kind === 'unreachable') return answer
  const reason = 'the connection was lost'
  return answer.kind === 'outcome' ? unknown(reason, answer.outcome.durationMs) : { kind: 'unreachable', reason }
}

/** Takes the next event; null: nothing will ever happen. An answer is for whoever waits for it. */
export function nextEvent(state: ClusterState): { reply: number; answer: Answer } | 'world' | null {
  const event = state.events.shift()
  if (event === undefined) return null
  advanceTo(state, event.atMs)
  if (event.kind === 'reply')
    return { reply: event.reply, answer: state.operatorAway ? missed(event.answer) : event.answer }
  if (event.kind === 'due') happen(state, event.key)
  else {
    const [answer, tookMs] = event.kind === 'command' ? answerTo(state, event) : served(state, event)
    schedule(state, {
      kind: 'reply',
      reply: event.reply,
      answer,
      atMs: state.nowMs + tookMs + backMs(state),
    })
  }
  // What was only read moves nothing.
  if (event.kind === 'due') react(state, event.key)
  else if (!isRead(event)) react(state)
  return 'world'
}
