import { DefaultRenderer, Listr, ListrLogger, type ListrTaskWrapper, ProcessOutput } from 'listr2'
import { duration } from '../base/duration.ts'
import { visible } from '../base/visible.ts'
import type { Now } from './renderer.ts'

type Wrapper = Pick<
  ListrTaskWrapper<unknown, typeof DefaultRenderer, typeof DefaultRenderer>,
  'title' | 'output' | 'skip'
>

/** Listr2's renderer, which can release the screen and draw again. */
class PausableRenderer extends DefaultRenderer {
  /** Whether to redraw was decided before. Otherwise listr2 would check process.stdout. */
  static override nonTTY = true

  #state: 'drawing' | 'paused' | 'ended' | 'ended while paused' = 'drawing'

  pause(): void {
    if (this.#state !== 'drawing') return
    super.end()
    this.#state = 'paused'
  }

  continue(): void {
    if (this.#state !== 'paused' && this.#state !== 'ended while paused') return
    const wasEnded = this.#state === 'ended while paused'
    this.render()
    this.#state = 'drawing'
    if (wasEnded) this.end()
  }

  override end(): void {
    if (this.#state === 'paused') this.#state = 'ended while paused'
    if (this.#state !== 'drawing') return
    super.end()
    this.#state = 'ended'
  }
}

/** One line of the display: a target of a step. The engine updates it, and listr2 draws it. */
interface Row {
  text: string
  startedMs: number | null
  timeoutMs: number | null
  message: string
  wrapper: Wrapper | null
  hasEnded: boolean
  outcome: PromiseWithResolvers<void>
}

/** One step on the screen. Listr2 only draws: its tasks wait for the results of the real ones. */
export class StepDisplay {
  readonly #title: string
  readonly #rows: ReadonlyMap<string, Row>
  readonly #parallel: boolean
  readonly #stream: NodeJS.WriteStream
  readonly #now: Now
  readonly #renderers: PausableRenderer[] = []
  #done: Promise<unknown> = Promise.resolve()
  #closed = false
  #status = ''
  #step: Wrapper | null = null

  constructor(title: string, targets: readonly string[], parallel: boolean, stream: NodeJS.WriteStream, now: Now) {
    this.#title = title
    this.#rows = new Map(targets.map((target) => [target, newRow(target)]))
    this.#parallel = parallel
    this.#stream = stream
    this.#now = now
  }

  /** Starts to draw. The last display must have ended: listr2 saves the stream's `write` as it is now. */
  begin(): void {
    const renderers = this.#renderers
    class Captured extends PausableRenderer {
      constructor(...args: ConstructorParameters<typeof DefaultRenderer>) {
        super(...args)
        renderers.push(this)
      }
    }
    const rows = [...this.#rows.values()].map((row) => ({
      title: row.text,
      task: (_context: unknown, wrapper: Wrapper) => this.#attach(row, wrapper),
    }))
    const list = new Listr<unknown, typeof DefaultRenderer, typeof DefaultRenderer>(
      [
        {
          title: this.#title,
          task: (_context, step) => {
            this.#step = step
            this.tick(this.#status)
            return step.newListr(rows, { concurrent: this.#parallel, exitOnError: false })
          },
        },
      ],
      {
        renderer: Captured,
        // The engine handles Ctrl-C. Listr2's own listener would end the process at once.
        registerSignalListeners: false,
        exitOnError: false,
        rendererOptions: {
          collapseSubtasks: false,
          collapseErrors: false,
          logger: new ListrLogger({
            useIcons: true,
            toStderr: [],
            processOutput: new ProcessOutput(this.#stream, process.stderr),
          }),
        },
      },
    )
    this.#done = list.run()
  }

  async #attach(row: Row, wrapper: Wrapper): Promise<void> {
    row.wrapper = wrapper
    wrapper.title = row.text
    if (this.#closed && !row.hasEnded) wrapper.skip(`${row.text}: not started`)
    this.#draw(row)
    await row.outcome.promise
  }

  #draw(row: Row): void {
    if (row.wrapper === null || row.hasEnded) return
    const elapsed = row.startedMs === null ? null : duration(Math.floor((this.#now() - row.startedMs) / 1000) * 1000)
    const limit = row.timeoutMs === null ? '' : ` of at most ${duration(row.timeoutMs)}`
    row.wrapper.title = elapsed === null || elapsed === '0 ms' ? row.text : `${row.text} (${elapsed}${limit})`
    if (row.message !== '') row.wrapper.output = row.message
  }

  started(target: string, text: string, timeoutMs: number): void {
    const row = this.#rows.get(target)
    if (row === undefined) return
    Object.assign(row, { text, timeoutMs, startedMs: this.#now() })
    this.#draw(row)
  }

  /** @param remainingMs if the row's deadline has moved */
  said(target: string, message: string, remainingMs?: number): void {
    const row = this.#rows.get(target)
    if (row === undefined) return
    row.message = message
    row.startedMs ??= this.#now()
    if (remainingMs !== undefined) row.timeoutMs = this.#now() - row.startedMs + remainingMs
    this.#draw(row)
  }

  /** Shows it under the node's row, or else under the first that has not ended. */
  awaited(node: string, message: string): void {
    const open = [...this.#rows].flatMap(([target, { hasEnded }]) => (hasEnded ? [] : target))
    const target = open.includes(node) ? node : open[0]
    if (target !== undefined) this.said(target, message)
  }

  ended(target: string, text: string, failed: boolean): void {
    const row = this.#rows.get(target)
    if (row === undefined) return
    row.text = text
    row.hasEnded = true
    if (row.wrapper !== null) row.wrapper.title = text
    if (failed) row.outcome.reject(new Error(text))
    else row.outcome.resolve()
  }

  /** @param status stands under the title while the step runs */
  tick(status: string): void {
    this.#status = status
    if (this.#step !== null && status !== '') this.#step.output = status
    for (const row of this.#rows.values()) this.#draw(row)
  }

  pause(): void {
    for (const renderer of this.#renderers) renderer.pause()
  }

  continue(): void {
    for (const renderer of this.#renderers) renderer.continue()
  }

  /**
   * Leaves the last picture on the screen. Rows without news are marked as not started.
   * @param isCutShort the run has stopped, so what has not ended must not get a check mark
   */
  async close(isCutShort: boolean): Promise<void> {
    this.#closed = true
    const unfinished = isCutShort ? [...this.#rows.values()].filter(({ hasEnded }) => !hasEnded) : []
    for (const { wrapper, text } of unfinished) wrapper?.skip(`${text}: not finished`)
    if (unfinished.length > 0) this.#step?.skip(this.#title)
    for (const row of this.#rows.values()) row.outcome.resolve()
    await this.#done
  }
}

/** Steps without targets have one row, named by their kind. */
const lookingAt: Readonly<Record<string, string>> = { gate: 'checking', record: 'reading' }

function newRow(target: string): Row {
  const row = {
    text: lookingAt[target] ?? visible(target),
    startedMs: null,
    timeoutMs: null,
    message: '',
    wrapper: null,
    hasEnded: false,
    outcome: Promise.withResolvers<void>(),
  }
  // A row may fail before listr2 waits for it. That must not count as an unhandled rejection.
  row.outcome.promise.catch(() => {})
  return row
}
