import { Composer, type CST, Document, Lexer, LineCounter, Parser, type YAMLError } from 'yaml'
import { InputError } from '../errors.ts'
import { limits, refusePast } from './limits.ts'
import { lineAt } from './text.ts'
import { yamlValue } from './yaml-value.ts'

export interface YamlFile {
  /** Its name, for errors. */
  file: string
  value: unknown
  /** The value as helm reads the same text. */
  helmValue(): unknown
  document: Document
  lines: LineCounter
}

/** Keeps texts of the file short enough for a line of an error. */
export const shorten = (text: string, chars = 80): string => (text.length > chars ? `${text.slice(0, chars)}...` : text)

/** One error for a file's mistakes, a line for each of the first. */
export function mistakes(lines: readonly string[], next: string): InputError {
  const shown = lines.slice(0, 30).map((line) => shorten(line, 500))
  if (lines.length > shown.length) shown.push(`... and ${lines.length - shown.length} more`)
  return new InputError(shown.join('\n'), { next })
}

interface Form {
  /** The file may have several documents. */
  several?: true
  /** Of a key that its map has already, the last wins, as for helm. Otherwise that is a mistake. */
  lastWins?: true
}

/**
 * Parses a YAML or JSON file that a person wrote. An empty one has the value null.
 * @throws InputError past a limit, or with `file:line:column` of each mistake. No value is quoted: it may be a secret
 */
export const parseYamlFile = (text: string, file: string, next = `Fix ${file}`, form: Form = {}): YamlFile =>
  parseYamlFiles(text, file, next, form)[0]

/** The same, with each document. */
export function parseYamlFiles(text: string, file: string, next: string, form: Form): [YamlFile, ...YamlFile[]] {
  refusePast(limits.yamlLines, lineAt(text, text.length - 1), file)
  const lines = new LineCounter()
  const where = (offset: number) => {
    const { line, col } = lines.linePos(offset)
    return `${file}:${Math.max(line, 1)}:${Math.max(col, 1)}`
  }
  const found: string[] = []
  const wrong = (offset: number, what: string) => void found.push(`${where(offset)} ${what}`)
  const valueAs = ({ contents }: Document, asHelm: boolean) => {
    const twice = (offset: number, key: string) => wrong(offset, `${shorten(key)}: this key appears twice; remove one`)
    const value = found.length === 0 && yamlValue(contents, { asHelm, where, wrong, ...(!form.lastWins && { twice }) })
    if (found.length > 0) throw mistakes(found, next)
    return value
  }

  const composed = new Composer({ uniqueKeys: false }).compose(tokensOf(text, lines, where), true, text.length)
  const [first, ...others] = composed
  const document: Document = first ?? new Document()
  const fence = document.errors.length === 0 ? -1 : text.search(/^```/m)
  if (fence !== -1)
    throw mistakes([`${where(fence)} this line is Markdown, not YAML; remove each line that begins with \`\`\``], next)
  // What follows a tab is misread, and its errors would mislead.
  const tab = document.errors.find(({ code }) => code === 'TAB_AS_INDENT')
  for (const error of tab === undefined ? document.errors : [tab]) wrong(error.pos[0], advice(error, text))
  // A `---` at the end begins a document with nothing in it.
  const further = others.filter(({ contents }) => contents !== null && contents.range[0] !== contents.range[1])
  if (further[0] !== undefined && !form.several)
    wrong(further[0].range[0], 'a second YAML document begins here; expected one in a file')
  else refusePast(limits.yamlDocuments, further.length + 1, file)
  for (const { errors } of others) for (const error of errors) wrong(error.pos[0], advice(error, text))
  const read = (one: Document) => ({
    file,
    value: valueAs(one, false),
    helmValue: () => valueAs(one, true),
    document: one,
    lines,
  })
  return [read(document), ...further.map(read)]
}

function tokensOf(text: string, lines: LineCounter, where: (offset: number) => string): CST.Token[] {
  const parser = new Parser(lines.addNewLine)
  lines.addNewLine(0)
  const tokens: CST.Token[] = []
  let count = 0
  for (const word of new Lexer().lex(text)) {
    tokens.push(...parser.next(word))
    // Blanks, line ends and the lexer's own marks sort before "!".
    if (word >= '!' && ++count > limits.yamlTokens.most) refusePast(limits.yamlTokens, count, where(parser.offset))
    // The stack also holds the document and the word in hand.
    const levels = parser.stack.length - 2
    if (levels > limits.levels.most) refusePast(limits.levels, levels, where(parser.offset))
  }
  return [...tokens, ...parser.end()]
}

/** Explains the most common mistakes. For others: the parser's message, up to where it quotes the text. */
function advice(error: YAMLError, text: string): string {
  if (error.code === 'TAB_AS_INDENT') return 'the line is indented with a tab; use spaces'
  const [offset] = error.pos
  const around = text.slice(Math.max(0, offset - 80), offset + 80)
  const hint = around.includes('\u00a0') ? '. There are no-break spaces near here; use plain ones' : ''
  return `not valid YAML: ${error.message.replace(/(: | sequence ).*/s, '')}${hint}`
}
