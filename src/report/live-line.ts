import { clearLine, cursorTo } from 'node:readline'
import { shorten } from './table.ts'

/** The last line of a terminal, drawn again when its text changes. */
export function liveLine(stream: NodeJS.WriteStream) {
  let shown = ''
  return {
    show(text: string) {
      if (text === shown) return
      shown = text
      cursorTo(stream, 0)
      // A wrapped line cannot be redrawn.
      stream.write(shorten(text, stream.columns - 1))
      clearLine(stream, 1)
    },
    clear() {
      shown = ''
      cursorTo(stream, 0)
      clearLine(stream, 0)
    },
  }
}
