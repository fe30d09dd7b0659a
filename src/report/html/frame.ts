import { createHash } from 'node:crypto'
import { html, Markup } from './html.ts'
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
