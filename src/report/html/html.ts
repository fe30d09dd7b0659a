import { visibleLines } from '../../base/visible.ts'

/** Markup that is safe in a page. Made by `html`, which escapes everything else. */
export class Markup {
  readonly text: string
  constructor(text: string) {
    this.text = text
  }
}

export type Part = Markup | string | number | null | readonly Part[]

/**
 * A piece of a page. Inserted text is always escaped, for elements and for quoted attributes, and invisible characters
 * are spelled out. null adds nothing. A list adds its parts one after the other.
 */
export function html(strings: TemplateStringsArray, ...parts: readonly Part[]): Markup {
  return new Markup(strings.reduce((done, text, index) => done + textOf(parts[index - 1] ?? null) + text))
}

function textOf(part: Part): string {
  if (part === null) return ''
  if (part instanceof Markup) return part.text
  if (typeof part === 'object') return part.map(textOf).join('')
  return escaped(String(part))
}

const entities: Readonly<Record<string, string>> = {
  '&': '&amp;',
  '<': '&lt;',
  '>': '&gt;',
  '"': '&quot;',
  "'": '&#39;',
}

function escaped(text: string): string {
  return visibleLines(text).replace(/[&<>"']/g, (character) => entities[character] ?? character)
}

type Column = string | { title: string; isNumber: true }

/** A column that is aligned right, with digits of one width. */
export const numeric = (title: string): Column => ({ title, isNumber: true })

/** A table that scrolls in its own box. The first cell of a row is its heading. */
export function htmlTable(caption: string, columns: readonly Column[], rows: readonly (readonly Part[])[]): Markup {
  const heads = columns.map((column) => (typeof column === 'string' ? { title: column, isNumber: false } : column))
  const kind = (index: number) => (heads[index]?.isNumber ? 'number' : 'text')
  const cells = (row: readonly Part[]) =>
    row.map((part, index) =>
      index === 0
        ? html`<th scope="row" class="${kind(index)}">${part}</th> `
        : html`<td class="${kind(index)}">${part}</td> `,
    )
  return html`<div class="scroll" tabindex="0" role="group" aria-label="${caption} (table)"><table>
<caption>${caption}</caption>
<thead><tr>${heads.map(({ title }, index) => html`<th scope="col" class="${kind(index)}">${title}</th>`)}</tr></thead>
<tbody>${rows.map((row) => html`<tr>${cells(row)}</tr>\n`)}</tbody>
</table></div>`
}

/** The first three, and the others folded. */
export const folded = (parts: readonly Part[]): Markup =>
  html`${parts.slice(0, 3)}${parts.length > 3 ? html`<details><summary>${parts.length - 3} more</summary>${parts.slice(3)}</details>` : null}`

/** What the report is missing, and how to get it. */
export function notMeasured(what: string, how: string, command: string | null = null): Markup {
  return html`<p class="missing"><strong>${what}</strong> ${how}${command === null ? null : html` <code>${command}</code>`}</p>`
}
