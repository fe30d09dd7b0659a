import { CommandFailedError, UnreachableError } from '../../src/access/ssh/errors.ts'
import { GuardFiredError, guardMs } from '../../src/changes/guard/network-guards.ts'
import type { TaskContext } from '../../src/engine/model.ts'
import type { GuardState, NetworkGuards } from '../../src/model/steps/world.ts'
import { ToyClock } from '../engine/toy/clock.ts'

const receipt = { whole: true, done: ['set eth0 up', "hold Cilium's agent down"], failed: [] }

/** Guards that fire when their time is up. After that the node can be reached again. */
export class FakeGuards implements NetworkGuards {
  timeMs = guardMs
  readonly clock = new ToyClock()
  /** All calls that reached a node, in order. */
  readonly calls: string[] = []
  /** Nodes that cannot be reached until their guard fires. */
  readonly cut = new Set<string>()
  /** How long a call to such a node takes to fail. */
  hangMs = 15_000
  /** How long every call takes. */
  slowMs = 0
  readonly held = new Set<string>()
  readonly armed = new Map<string, { dueMs: number; afterMs: number; agent: boolean }>()
  readonly receipts = new Map<string, Extract<GuardState, { kind: 'fired' }>>()

  async #reach(call: string, node: string): Promise<void> {
    if (this.slowMs > 0) await this.clock.sleep(this.slowMs)
    this.fireDue()
    if (this.cut.has(node)) {
      await this.clock.sleep(this.hangMs)
      throw new UnreachableError(`${node}: no answer`)
    }
    this.calls.push(`${call} ${node}`)
  }

  /** Fires the guards whose time is up. */
  fireDue(): void {
    for (const [node, { dueMs, agent }] of this.armed) {
      if (this.clock.nowMs() < dueMs) continue
      this.armed.delete(node)
      this.cut.delete(node)
      if (agent) this.held.add(node)
      this.receipts.set(node, { kind: 'fired', atMs: dueMs, ...receipt })
    }
  }

  #refuseFired(node: string): void {
    if (this.receipts.has(node))
      throw new GuardFiredError(`${node}: its guard timer has fired, to restore the node's network`)
  }

  async arm(node: string, _run: string, { agent }: { agent: boolean }, afterMs: number): Promise<'armed' | 'renewed'> {
    await this.#reach('arm', node)
    this.#refuseFired(node)
    const was = this.armed.has(node)
    this.armed.set(node, { dueMs: this.clock.nowMs() + afterMs, afterMs, agent })
    return was ? 'renewed' : 'armed'
  }

  async renew(node: string): Promise<void> {
    await this.#reach('renew', node)
    this.#refuseFired(node)
    const one = this.armed.get(node)
    if (one === undefined) throw new CommandFailedError(`${node}: no guard is armed`, 1, '', {})
    one.dueMs = this.clock.nowMs() + one.afterMs
  }

  async disarm(node: string): Promise<void> {
    await this.#reach('disarm', node)
    this.#refuseFired(node)
    this.armed.delete(node)
  }

  async look(node: string): Promise<GuardState> {
    await this.#reach('look', node)
    return this.receipts.get(node) ?? { kind: this.armed.has(node) ? 'armed' : 'none' }
  }

  async forget(node: string): Promise<void> {
    await this.#reach('forget', node)
    this.receipts.delete(node)
  }

  async release(node: string): Promise<void> {
    await this.#reach('release', node)
    this.held.delete(node)
  }

  /** All calls except `look` and `renew`. */
  acts(): string[] {
    return this.calls.filter((call) => !/^(look|renew) /.test(call))
  }
}

/** A task that keeps notes, each key once, as the engine does. */
export function noting(notes: Map<string, string>, signal = new AbortController().signal): TaskContext {
  return {
    runId: 'r',
    signal,
    remainingMs: () => 600_000,
    say: () => {},
    note: async (key, message) => {
      if (!notes.has(key)) notes.set(key, message)
    },
  }
}
