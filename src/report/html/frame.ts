import { createHash } from 'node:crypto'
import { html, Markup, type Part } from './html.ts'
import { style as ofReport } from './style.ts'

const allowed = (text: string) => `'sha256-${createHash('sha256').update(text).digest('base64')}'`

/**
 * A whole page. Only its own style and script apply: injected markup would have no effect.
 * @param script may fetch from the page's own address. Without it, nothing is fetched
 */
export function frame(title: string, body: Markup, script = '', moreStyle = ''): string {
  const style = ofReport + moreStyle
  const scripts = script === '' ? '' : ` script-src ${allowed(script)}; connect-src 'self';`
  const policy = `default-src 'none'; style-src ${allowed(style)};${scripts} base-uri 'none'; form-action 'none'`
  const { text } = html`<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta http-equiv="Content-Security-Policy" content="${policy}">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta name="color-scheme" content="light dark">
<meta name="referrer" content="no-referrer">
<title>${title}</title>
<style>${new Markup(style)}</style>
</head>
<body>
${body}
${script === '' ? null : html`<script>${new Markup(script)}</script>\n`}</body>
</html>
`
  return text
}

/** The sections of a page, below links to them. @param first stands before them */
export const withContents = (
  sections: readonly [id: string, title: string, content: Part][],
  first: Part = null,
) => html`
<nav aria-label="Contents"><ol>${sections.map(([id, title]) => html`<li><a href="#${id}">${title}</a></li>`)}</ol></nav>
<main>${first}
${sections.map(([id, title, content]) => html`<section id="${id}"><h2>${title}</h2>\n${content}\n</section>\n`)}</main>
`

export const figuresMarkup = (figures: readonly KeyFigure[]): Markup =>
  html`<dl class="key">${figures.map(({ name, value, note }) => html`<div><dt>${name}</dt> <dd>${value}</dd> <dd class="note">${note}</dd></div> `)}</dl>`

export interface KeyFigure {
  name: string
  value: Part
  note: Part
}
