/** Reads the edits of Helm values out of a finding's advice, as a person would. */
import { parse } from 'yaml'
import type { Finding } from '../../src/engine/model.ts'

/** undefined removes the key. */
export type Edit = [path: string, value: unknown]

const value = String.raw`\{.*\}|\[[^\]]*\]|"[^"]*"|[\w./:-]*\w`
const key = String.raw`[a-zA-Z][\w.-]*\w`
const isKey = (word: string) => !['the', 'these', 'that', 'it', 'its'].includes(word)

/** @param subject the key that the finding is about */
function editsIn(text: string, subject: string | undefined): Edit[] {
  const removed = [...text.matchAll(new RegExp(`\\bremove (${key})`, 'g'))].map(([, path = '']) => path).filter(isKey)
  const [, written = ''] = /\b(?:write|add) (.*)/.exec(text) ?? []
  const pairs = [...written.matchAll(new RegExp(`(?:^|, | and )(${key}): (${value})`, 'g'))]
  const [, there] = new RegExp(`^(${value}) there`).exec(written) ?? []
  return [
    ...removed.map((path): Edit => [path, undefined]),
    ...pairs.map(([, path = '', given = '']): Edit => [path, parse(given)]),
    ...(subject && /remove the line/.test(text) ? [[subject, undefined] as Edit] : []),
    ...(subject && there ? [[subject, parse(there)] as Edit] : []),
  ]
}

/** One list for each way out that is an edit of the values. */
export function egressKept({ detail, fix = '' }: Finding): Edit[][] {
  const subject = new RegExp(`^[^ ]+: (${key}) `).exec(detail)?.[1]
  return fix
    .split(/, or |\. Or,? /)
    .filter((way) => !/in the inventory/.test(way))
    .map((way) => editsIn(way, subject))
    .filter((edits) => edits.length > 0)
}
