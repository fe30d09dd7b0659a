/**
 * Everything that could control a terminal or change how a line reads: control characters (escape sequences begin with
 * one), marks that reverse the writing direction, invisible characters, line separators, halves of surrogate pairs.
 */
const unsafe = /[\p{Cc}\p{Cf}\p{Cs}\p{Zl}\p{Zp}\p{Default_Ignorable_Code_Point}]/gu

const named: Readonly<Record<string, string>> = { '\n': '\\n', '\t': '\\t', '\r': '\\r' }

function escaped(character: string): string {
  const code = character.codePointAt(0) ?? 0
  // A byte that was not UTF-8 (ssh/text.ts).
  if (code >= 0xdc80 && code <= 0xdcff) return `\\x${hex(code & 0xff, 2)}`
  if (code > 0xffff) return `\\u{${code.toString(16)}}`
  return named[character] ?? (code < 0x100 ? `\\x${hex(code, 2)}` : `\\u${hex(code, 4)}`)
}

const hex = (code: number, digits: number) => code.toString(16).padStart(digits, '0')

/** Text from a node, the API or a file, made safe for one line of a terminal: unsafe characters are escaped. */
export function visible(text: string): string {
  return text.replace(unsafe, escaped)
}

/** The same for text of several lines: line breaks stay, tabs become spaces. */
export function visibleLines(text: string): string {
  return text
    .split('\n')
    .map((line) => visible(line.replaceAll('\t', '    ')))
    .join('\n')
}

/** JSON for a program, ending in a line break. It is safe on a terminal too, and parses to the same value. */
export function printedJson(value: unknown, indent = 0): string {
  const unicodeEscapes = (found: string) => found.replace(/[\s\S]/g, (unit) => `\\u${hex(unit.charCodeAt(0), 4)}`)
  const text = JSON.stringify(value, null, indent)
  // JSON escapes line breaks inside strings, so one that is left belongs to the layout.
  return `${text.replace(unsafe, (found) => (found === '\n' ? found : unicodeEscapes(found)))}\n`
}
