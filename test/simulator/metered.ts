import { constants, gzipSync } from 'node:zlib'
import type { Answer, ApiRequest, ClusterState, SentCommand } from './cluster/state.ts'
import { recognise } from './node/script.ts'
import { Simulation } from './simulation.ts'

export interface Line {
  /** In each direction. All nodes share it. */
  bitsPerSecond: number
  roundTripMs: number
  /** By the name of a script or request: the least time that it takes on its node. */
  commandMs: Readonly<Record<string, number>>
}

/** Less than this passes the transfers of other connections, as TCP lets it. */
const smallBytes = 4_000

/** A simulation that counts what crosses the operator's line, and lets that take its time. It keeps no trace of commands. */
export class MeteredSimulation extends Simulation {
  readonly counts = { commands: 0, requests: 0, objects: 0, sentBytes: 0, receivedBytes: 0 }
  /** Of this process, for all that the cluster does. */
  worldMs = 0
  override tracesWrites = false
  readonly #line: Line
  readonly #busyUntilMs = { sentBytes: 0, receivedBytes: 0 }
  /** By reply: the command's name, and the time before which it can't have ended. */
  readonly #asked = new Map<number, { name: string; endMs: number }>()

  constructor(state: ClusterState, line: Line) {
    super(state, state)
    this.#line = line
  }

  /** @returns how long they take to arrive */
  #carry(way: 'sentBytes' | 'receivedBytes', bytes: number): number {
    const { nowMs } = this.state
    const sendingMs = (bytes * 8_000) / this.#line.bitsPerSecond
    this.counts[way] += bytes
    this.#busyUntilMs[way] = Math.max(this.#busyUntilMs[way], nowMs) + sendingMs
    return Math.ceil(this.#line.roundTripMs / 2 + (bytes < smallBytes ? sendingMs : this.#busyUntilMs[way] - nowMs))
  }

  protected override next(): void {
    const before = process.threadCpuUsage()
    super.next()
    const { user, system } = process.threadCpuUsage(before)
    this.worldMs += (user + system) / 1000
  }

  override sent(): void {}

  override sendCommand(node: string, command: SentCommand, reply: number): void {
    this.counts.commands += 1
    const call = recognise(command)
    const name = call.kind === 'script' ? call.name : ''
    // SSH opens a session first.
    const afterMs =
      this.#line.roundTripMs + this.#carry('sentBytes', command.argv.join(' ').length + command.stdin.length)
    this.#asked.set(reply, { name, endMs: this.state.nowMs + afterMs + (this.#line.commandMs[name] ?? 0) })
    this.wakeAfter(afterMs, () => super.sendCommand(node, command, reply))
  }

  override sendRequest(request: ApiRequest, reply: number): void {
    this.counts.requests += 1
    this.wakeAfter(this.#carry('sentBytes', JSON.stringify(request).length), () => super.sendRequest(request, reply))
  }

  override expectReply(send: (reply: number) => void, receive: (answer: Answer) => void): void {
    let own = 0
    super.expectReply(
      (reply) => {
        own = reply
        send(reply)
      },
      (answer) => (answer.kind === 'awake' ? receive(answer) : this.#bringBack(own, answer, receive)),
    )
  }

  #bringBack(reply: number, answer: Answer, receive: (answer: Answer) => void): void {
    const { name, endMs = 0 } = this.#asked.get(reply) ?? {}
    this.#asked.delete(reply)
    if (answer.kind === 'objects') this.counts.objects += answer.objects.length
    // As the script of the facts does. The other simulations save that time.
    if (answer.kind === 'outcome' && name === 'facts')
      answer.outcome.stdout = gzipSync(Buffer.from(answer.outcome.stdout, 'base64'), {
        level: constants.Z_BEST_SPEED,
      }).toString('base64')
    const bytes = answer.kind === 'outcome' ? answer.outcome.stdout.length : JSON.stringify(answer).length
    this.wakeAfter(Math.max(0, endMs - this.state.nowMs) + this.#carry('receivedBytes', bytes), () => receive(answer))
  }
}
