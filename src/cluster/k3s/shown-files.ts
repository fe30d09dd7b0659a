/**
 * K3s' files as facts and plans have them: with `***` for each comment, and for each value that is not known to be harmless. All
 * else stays byte for byte, so that an edit of a flag gives the same diff as in the file. A text that has marks already, also
 * those of an earlier release, comes out as its file would.
 */
import { isMap, isNode, isScalar, isSeq, type Pair, parseDocument, type Scalar, visit } from 'yaml'
import { memoized } from '../../base/yaml-text.ts'
import { hidden, shownVariable } from '../../model/facts/secrets.ts'
import { isOwnLine } from './flag-edits.ts'
import { isHiddenFlag, shownFlag, shownWords } from './shown-flags.ts'

const withoutComments = (text: string): string =>
  text.replace(/#[^\r\n]*/g, (comment) => (isOwnLine(comment) ? comment : `# ${hidden}`))

/** A part of the text, and what is shown in its place. */
type Piece = [start: number, end: number, shown: string]

function shownScalar(text: string, { range, value, type }: Scalar, show: (value: string) => string): Piece {
  const [start = 0, end = 0] = range ?? []
  const [written, shown] = [text.slice(start, end), show(String(value ?? ''))]
  // The first line of a block can have a comment.
  if (shown === String(value ?? '')) return [start, end, written.replace(/^[|>].*/, withoutComments)]
  // Without quotes, YAML would read a mark as an alias.
  const isPlain = type === 'PLAIN' && /^\w[\w.=*/@:-]*$/.test(shown)
  return [
    start,
    end,
    (isPlain ? shown : type === 'QUOTE_SINGLE' && !/['\n]/.test(shown) ? `'${shown}'` : JSON.stringify(shown)) +
      /\s*$/.exec(written)?.[0],
  ]
}

const isEmpty = (value: unknown): boolean =>
  isSeq(value) ? value.items.every(isEmpty) : isScalar(value) && (value.value ?? '') === ''

function piecesOf(text: string, { key, value }: Pair, isFlow: boolean, keepsEmpty: boolean): Piece[] {
  if (!isScalar(key) || !isNode(value)) return []
  const [name, [keyStart = 0, keyEnd = 0]] = [String(key.value).replace(/\+$/, ''), key.range ?? []]
  const [start = 0, end = 0] = value.range ?? []
  const ofKey: Piece = [keyStart, keyEnd, text.slice(keyStart, keyEnd)]
  if (isHiddenFlag(name)) {
    if (keepsEmpty && isEmpty(value)) return [ofKey]
    if (isFlow) return [ofKey, [start, end, ` "${hidden}"`.slice(start === end ? 0 : 1)]]
    const last = text.slice(0, end).trimEnd().length
    const lineEnd = last + text.slice(last).search(/\r?\n|$/)
    const below = text.slice(keyEnd, lineEnd).split('\n').slice(1)
    const lines = below.map((line) => line.replace(/\S.*/s, `# ${hidden}`))
    return [ofKey, [keyEnd, lineEnd, [`: "${hidden}"`, ...lines].join('\n')]]
  }
  const pieces = [ofKey]
  visit(value, { Scalar: (_key, scalar) => void pieces.push(shownScalar(text, scalar, (one) => shownFlag(name, one))) })
  return pieces
}

/** undefined: K3s can't read it either. */
function configWithMarks(text: string, keepsEmpty: boolean): string | undefined {
  const document = parseDocument(text, { uniqueKeys: false, version: '1.1' })
  const { contents, errors } = document
  if (errors.length > 0) return undefined
  if (!isMap(contents))
    return contents === null || (isScalar(contents) && contents.value === null) ? withoutComments(text) : undefined
  let [shown, at] = ['', 0]
  const pieces = contents.items.flatMap((pair) => piecesOf(text, pair, contents.flow === true, keepsEmpty))
  for (const [start, end, piece] of pieces) {
    shown += withoutComments(text.slice(at, start)) + piece
    at = end
  }
  return shown + withoutComments(text.slice(at))
}

/** An empty value has a mark too, because stored runs know a file by the digest of this text. */
const shownConfig = memoized((text) => configWithMarks(text, false))

/** The text from which flags are read. An empty value stays empty, because K3s takes it for none. */
export const configForFlags = memoized((text) => configWithMarks(text, true) ?? text)

const unquoted = (word: string): string => word.replace(/"((?:[^"\\]|\\.)*)"|'([^']*)'/gs, '$1$2')

/** An empty proxy is none. */
const shownAssignment = (name: string, value: string): string =>
  value === '' && /_proxy$/i.test(name) ? '' : shownVariable(name, value)

/** A value goes on in the next line while a quote is open, or after a backslash. */
const assignment =
  /^([ \t]*(?:export )?([A-Za-z_]\w*)[ \t]*=)((?:"(?:[^"\\]|\\[\s\S])*"|'[^']*')?(?:\\\r?\n|.)*)|^.*\S.*/gm

const shownEnvironment = (text: string): string =>
  text.replace(assignment, (line, start?: string, name = '', written = '') => {
    if (start === undefined) return `# ${hidden}`
    const value = unquoted(written.trim())
    const shown = shownAssignment(name, value)
    return shown === value && shown !== hidden ? line : start + shown
  })

/** A comment between continued lines, or a word. One with an open quote takes the rest. */
const wordInUnit = /^[ \t]*[#;].*|(?:"(?:[^"\\]|\\[\s\S])*"|'[^']*'|["'][\s\S]*|\\.|[^\s"'\\])+/gm

function withWords(text: string, show: (words: string[]) => string[]): string {
  const isComment = (word: string, at: number) => at > 0 && text[at - 1] === '\n' && /^[ \t]*[#;]/.test(word)
  const found = [...text.matchAll(wordInUnit)].filter(({ 0: word, index }) => !isComment(word, index))
  const words = found.map(([word]) => unquoted(word))
  const shown = new Map(show(words).map((one, at) => [found[at]?.index, one === words[at] ? undefined : one]))
  return text.replace(wordInUnit, (word, at: number) => {
    if (isComment(word, at)) return `# ${hidden}`
    const [other, quote = ''] = [shown.get(at), /^["']/.exec(word)?.[0]]
    return other === undefined ? word : other === hidden ? hidden : quote + other + quote
  })
}

/** Of another program than K3s, only its name. */
export function shownCommand(words: readonly string[]): string[] {
  const [program = '', role] = words
  if (program.endsWith('/modprobe')) return [...words]
  if (role === 'server' || role === 'agent') return [program, ...shownWords(words.slice(1))]
  return words.map((word, at) => (at === 0 || /^[\w/.-]*(killall|pkill)[\w.-]*$/.test(word) ? word : hidden))
}

function shownVariableWord(word: string): string {
  const [, name, value = ''] = /^([A-Za-z_]\w*)=(.*)$/s.exec(word) ?? []
  return name === undefined ? hidden : `${name}=${shownAssignment(name, value)}`
}

const harmlessDirectives =
  /^(Description|Documentation|Wants|Requires|After|Before|Conflicts|WantedBy|Type|EnvironmentFile|KillMode|Delegate|User|Limit[A-Z]+|TasksMax|Timeout\w*Sec|Restart|RestartSec|StartLimit\w+)$/

/** A comment, or a line with those that continue it. */
const lineInUnit = /^[ \t]*[#;].*|^(?:.*\\\r?\n(?:[ \t]*[#;].*\r?\n)*)*.+/gm

const shownUnit = (text: string): string =>
  text.replace(lineInUnit, (line) => {
    if (/^\s*(\[\w+\])?\s*$/.test(line)) return line
    const [, start, name = '', value = ''] = /^([ \t]*([A-Za-z]+)[ \t]*=)(.*)$/s.exec(line) ?? []
    if (start === undefined) return `# ${hidden}`
    if (name.startsWith('Exec')) return start + withWords(value, shownCommand)
    if (name === 'Environment') return start + withWords(value, (words) => words.map(shownVariableWord))
    return harmlessDirectives.test(name) || value.trim() === '' ? line : start + hidden
  })

/** @param isConfig it is config.yaml or one of its drop-ins */
export function shownFile(path: string, text: string, isConfig: boolean): string {
  if (isConfig) return shownConfig(text) ?? `# ${hidden}\n`
  return /\.service(\.d\/[^/]+\.conf)?$|\/service\.d\/[^/]+\.conf$/.test(path)
    ? shownUnit(text)
    : shownEnvironment(text)
}
