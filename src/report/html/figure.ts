import * as Plot from '@observablehq/plot'
import { parseHTML } from 'linkedom'
import { visible } from '../../base/visible.ts'
import { html, Markup } from './html.ts'

/** Marks, scales and sizes of one picture. Its colours are variables in style.ts. Plot escapes markup, but foreign text needs `visible`. */
export type Picture = Omit<Plot.PlotOptions, 'document' | 'className' | 'ariaLabel' | 'style' | 'title' | 'caption'>

export interface Figure {
  /** What it shows, in a few words. */
  title: string
  /** The result in one or two sentences. Also read aloud in place of the picture. */
  says: string
  /** A function draws it twice: wide for a desktop, narrow for a phone. */
  picture: Picture | ((width: number) => Picture)
  /** What the colours and signs mean. */
  legend?: Markup
  /** The numbers behind it. */
  table: Markup
}

const wideWidth = 1100
const narrowWidth = 350
const leastScale = 0.85

export const isNarrow = (width: number) => width <= narrowWidth

/**
 * A picture as static SVG, with alternative text and its numbers folded below. Wide pictures scroll in their own box.
 */
export function figure({ title, says, picture, legend, table }: Figure): Markup {
  const alternative = `${title}. ${says}`
  const pictures =
    typeof picture === 'function'
      ? [draw(picture(wideWidth), alternative, 'wide'), draw(picture(narrowWidth), alternative, 'narrow')]
      : draw(picture, alternative, '')
  return html`<figure>
<figcaption><strong>${title}</strong> ${says}</figcaption>
${legend ?? null}
<div class="scroll" tabindex="0" role="group" aria-label="${title} (picture)">${pictures}</div>
<details class="numbers"><summary>Numbers: ${lowerFirst(title)}</summary>
${table}</details>
</figure>`
}

/** Shortens a name to this width. The middle is cut, because names differ at both ends. */
export function shortened(text: string, pixels: number): string {
  const shown = visible(text)
  // DejaVu Sans, the widest of the usual fonts, at 11 px.
  const length = Math.max(4, Math.floor(pixels / 7.3))
  if (shown.length <= length) return shown
  const head = Math.ceil((length - 1) / 2)
  return `${shown.slice(0, head)}…${shown.slice(shown.length - (length - 1 - head))}`
}

function draw(picture: Picture, alternative: string, size: 'wide' | 'narrow' | ''): Markup {
  const { document } = parseHTML('<!doctype html><html lang="en"></html>')
  const svg = Plot.plot({ ...picture, document, className: 'plot', ariaLabel: visible(alternative) })
  svg.setAttribute('role', 'img')
  // A little smaller is easier to read than cut off.
  const width = Number(svg.getAttribute('width'))
  if (width > wideWidth && width * leastScale <= wideWidth) svg.setAttribute('width', String(wideWidth))
  svg.setAttribute('class', `plot ${size}`.trimEnd())
  // style.ts has the same rules, and the page's policy allows no other style.
  for (const style of svg.querySelectorAll('style')) style.remove()
  // The picture has one name. Names of single marks would only disturb screen readers.
  for (const group of svg.querySelectorAll('g')) group.removeAttribute('aria-label')
  return new Markup(svg.outerHTML)
}

const lowerFirst = (text: string) => text.charAt(0).toLowerCase() + text.slice(1)
