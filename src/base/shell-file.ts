import { readFileSync } from 'node:fs'
import { quote } from './quote.ts'

const texts = new Map<string, string>()

/**
 * The text of a `.sh`, `.awk`, `.pl` or `.py` file that runs on a node. The comment at its top is for readers and is left out.
 *
 * A file may use its neighbours as any shell script does: `. ./other.sh`, `"$(cat ./program.awk)"`. A node has none of these
 * files, so their texts are put in their place here.
 * @param caller `import.meta.url`; `path` is relative to it
 */
export function shellFile(caller: string, path: string): string {
  const { href } = new URL(path, caller)
  return texts.getOrInsertComputed(href, () =>
    readFileSync(new URL(href), 'utf8')
      .replace(/^(#(?!!).*\n)+\n/, '')
      .replace(/^\. (\.\S+)$/gm, (_line, other: string) => shellFile(href, other))
      .replace(/"\$\(cat (\.[^\s)]+)\)"/g, (_word, other: string) => quote(shellFile(href, other)))
      .trimEnd(),
  )
}
