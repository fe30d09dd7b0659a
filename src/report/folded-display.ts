import { duration } from '../base/duration.ts'
import { visible } from '../base/visible.ts'
import type { Now } from './renderer.ts'
import { StepDisplay } from './step-display.ts'

/** A longer list does not fit a terminal, and listr2 draws all of it again for each row that changes. */
export const mostRows = 12
const shownRows = 5
const row = 'nodes'

/** A step with many targets, as one row: how many are done, those that failed, and those that have been at work for longest. */
export class FoldedDisplay extends StepDisplay {
  readonly #count: number
  readonly #now: Now
  /** In the order in which they began. */
  readonly #working = new Map<string, { text: string; sinceMs: number }>()
  readonly #failures: string[] = []
  #doneCount = 0

  constructor(title: string, targets: readonly string[], parallel: boolean, stream: NodeJS.WriteStream, now: Now) {
    super(title, [row], parallel, stream, now)
    this.#count = targets.length
    this.#now = now
  }

  override started(target: string, text: string): void {
    this.#working.set(target, { text, sinceMs: this.#now() })
  }

  override said(target: string, message: string): void {
    const { sinceMs = this.#now() } = this.#working.get(target) ?? {}
    this.#working.set(target, { text: `${visible(target)}: ${message}`, sinceMs })
  }

  override awaited(node: string, message: string): void {
    if (this.#working.has(node)) this.said(node, message)
    else super.said(row, `${this.#countText()}\n${message}`)
  }

  override ended(target: string, text: string, failed: boolean): void {
    this.#working.delete(target)
    if (failed) this.#failures.push(text)
    else this.#doneCount += 1
  }

  override tick(status: string): void {
    const atWork = [...this.#working.values()].map(
      ({ text, sinceMs }) => `${text} (${duration(Math.max(1, Math.round((this.#now() - sinceMs) / 1000)) * 1000)})`,
    )
    const lines = [...this.#failures, ...atWork].slice(0, shownRows)
    if (lines.length > 0) super.said(row, [`${this.#countText()}, ${atWork.length} in progress`, ...lines].join('\n'))
    super.tick(status)
  }

  override close(isCutShort: boolean): Promise<void> {
    const isFailed = this.#failures.length > 0 || (isCutShort && this.#doneCount < this.#count)
    super.ended(row, [this.#countText(), ...this.#failures].join('\n'), isFailed)
    return super.close(isCutShort)
  }

  #countText(): string {
    const failed = this.#failures.length === 0 ? '' : `, ${this.#failures.length} failed`
    return `${this.#doneCount} of ${this.#count} nodes done${failed}`
  }
}
