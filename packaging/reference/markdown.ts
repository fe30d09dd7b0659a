const row = (cells: readonly string[]): string =>
  `| ${cells.map((cell) => cell.replaceAll('|', '\\|')).join(' | ')} |\n`

export const table = (head: readonly string[], rows: readonly (readonly string[])[]): string =>
  [head, head.map(() => '---'), ...rows].map(row).join('')

export const code = (text: string): string => `\`${text}\``

const [begin, end] = ['<!-- Written by npm run schema -->\n', '<!-- End -->\n']

/** The page with new text between its two marks. The rest is written by hand, and stays. */
export function withGenerated(page: string, text: string): string {
  const [from, to] = [page.indexOf(begin), page.indexOf(end)]
  if (from < 0 || to < from) throw new Error(`"${page.split('\n')[0]}" needs the lines ${begin}${end}`)
  return `${page.slice(0, from)}${begin}\n${text}\n${page.slice(to)}`
}
