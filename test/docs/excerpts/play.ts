/** Plays stories on the simulator, and cuts named excerpts out of what `migrate` prints. */
import type { Site } from '../../simulator/owner/site.ts'
import { flannelSite } from '../../simulator/sick/sites.ts'
import { Story } from '../../simulator/sick/story.ts'
import { screenOf } from './screen.ts'

/** Chooses the lines that a page shows. */
export type Cut = (lines: string[]) => string[]

export interface Command {
  /** As the page shows it. Trouble may follow after a comma, as in test/simulator/sick/main.ts: `migrate resume, kill at 40s`. */
  run: `migrate ${string}`
  /** The story fails with another exit code. Without it, `run`, `resume` and `rollback` must end with 0. */
  exits?: number | 'killed'
  /** By the names under which pages ask for them. */
  excerpts?: Record<string, Cut>
}

/** It begins on flannel. One server has the agents a1 and a2, and three servers have a1. */
export interface ManualStory {
  servers: 1 | 3
  /**
   * A text is an event of test/simulator/sick/main.ts: `down:s1`, `wait 60s`, `heal`. Its commands are not shown or checked.
   * A function changes the cluster or the inventory.
   */
  events: (Command | string | ((site: Site) => void))[]
}

function placeOf(lines: readonly string[], pattern: RegExp, start = 0): number {
  const at = lines.findIndex((line, index) => index >= start && pattern.test(line))
  if (at < 0) throw new Error(`no line matches ${pattern} in:\n${lines.join('\n')}`)
  return at
}

export const whole: Cut = (lines) => lines

export const lastLines =
  (count: number): Cut =>
  (lines) =>
    lines.slice(-count)

export const firstLines =
  (count: number): Cut =>
  (lines) =>
    lines.slice(0, count)

export const firstParagraph: Cut = (lines) => lines.slice(0, lines.includes('') ? lines.indexOf('') : undefined)

/** The last line that is not indented, with what follows it: how a command says why it stopped. */
export const lastMessage: Cut = (lines) => lines.slice(lines.findLastIndex((line) => /^\S/.test(line)))

/** The first question, with its answers. */
export const firstQuestion: Cut = (lines) => firstParagraph(lines.slice(placeOf(lines, /^\? /)))

/** From the first line that matches, to the end, or up to the next line that matches `before`. */
export const from =
  (first: RegExp, before?: RegExp): Cut =>
  (lines) => {
    const start = placeOf(lines, first)
    return lines.slice(start, before && placeOf(lines, before, start + 1))
  }

/** Several cuts, with a mark for the lines between them. */
export const joined =
  (...cuts: Cut[]): Cut =>
  (lines) =>
    cuts.flatMap((cut, at) => [...(at === 0 ? [] : ['[…]']), ...cut(lines)])

/** The ids of plans and runs differ each time. */
const withoutIds = (text: string): string => text.replace(/\b\d{8}-\d{6}-[0-9a-f]{4}\b/g, '20260101-200000-1a2b')

/** @param hear gets each command with its whole screen */
export async function excerptsOf({ servers, events }: ManualStory, hear = (_: string) => {}) {
  const story = new Story(flannelSite(servers, false))
  story.site.state.pace = 1
  const found: [name: string, text: string][] = []
  for (const event of events) {
    if (typeof event === 'string') await story.play(event)
    if (typeof event === 'function') event(story.site)
    if (typeof event !== 'object') continue
    const { run, exits = 0, excerpts = {} } = event
    const { text, exitCode = exits } = await screenOf(story, run.replace('migrate ', ''))
    hear(`$ ${run}\n${text}\n`)
    if (exitCode !== exits) throw new Error(`"${run}" ended with ${exitCode}, and not with ${exits}:\n${text}`)
    const lines = withoutIds(text).trimEnd().split('\n')
    for (const [name, cut] of Object.entries(excerpts)) found.push([name, cut(lines).join('\n').trimEnd()])
  }
  return found
}
