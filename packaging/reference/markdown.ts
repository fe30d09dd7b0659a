const row = (cells: readonly string[]): string =>
  `| ${cells.map((cell) => cell.replaceAll('|', '\\|')).join(' | ')} |\n`

export const table = (head: readonly string[], rows: readonly (readonly string[])[]): string =>
  [head, head.map(() => '---'), ...rows].map(row).join('')

export const code = (text: string): string => `\`${text}\``

const [begin, end] = ['<!-- Written by npm run schema -->\n', '<!-- End -->\n']

/** The page with new texts between its pairs of marks, in their order. The rest is written by hand, and stays. */
export function withGenerated(page: string, texts: readonly string[]): string {
  const [head = '', ...parts] = page.split(begin)
  if (parts.length !== texts.length || parts.some((part) => !part.includes(end)))
    throw new Error(`"${page.split('\n')[0]}" needs ${texts.length} times the lines ${begin}${end}`)
  return [head, ...parts.map((part, at) => `\n${texts[at]}\n${part.slice(part.indexOf(end))}`)].join(begin)
}
