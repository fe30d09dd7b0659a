import { ProcessOutput, Spinner } from 'listr2'
import wrapAnsi from 'wrap-ansi'
import { asCalled } from '../base/called.ts'

/**
 * The last lines of a terminal, which listr2 draws again and again. What the process writes meanwhile appears above them.
 * @param lines what they are now
 */
export function liveArea(stream: NodeJS.WriteStream, lines: (spinner: string) => readonly string[]) {
  const output = new ProcessOutput(stream, process.stderr)
  const spinner = new Spinner()
  /** The terminal would break a line in the middle of a word. */
  const wrapped = (text: readonly string[]) =>
    wrapAnsi(asCalled(text.join('\n')), stream.columns || Number.POSITIVE_INFINITY, { trim: false })
  return {
    /** These lines stay on the screen. */
    print: (text: readonly string[]) => output.persist(wrapped(text)),
    show() {
      if (spinner.isRunning()) return
      output.hijack()
      spinner.start(() => output.update(wrapped(lines(spinner.fetch()))))
    },
    hide() {
      spinner.stop()
      output.clear()
      output.release()
    },
  }
}
