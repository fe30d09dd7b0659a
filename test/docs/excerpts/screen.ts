/**
 * What a person sees of a command on a simulated cluster. The product's own functions make every text. This file calls them in the
 * order of src/cli/, whose commands need real files and SSH. Every question is answered with yes.
 */
import { failureOf, failureText } from '../../../src/cli/failure.ts'
import { previewOf } from '../../../src/cli/rollback-preview.ts'
import { readJournal } from '../../../src/engine/journal.ts'
import { rollbackTowards } from '../../../src/engine/next-commands.ts'
import { foldState } from '../../../src/engine/state.ts'
import { verification, verifiedFamilies } from '../../../src/evidence/diagnosis/verification.ts'
import { compareEvidence } from '../../../src/report/evidence-counts.ts'
import { preflightText } from '../../../src/report/findings-text.ts'
import { leftOpenText } from '../../../src/report/left-open.ts'
import { nodesText, nodeTable } from '../../../src/report/node-table.ts'
import { planText } from '../../../src/report/plan-text.ts'
import { type Ask, guidedOperator } from '../../../src/report/prompts.ts'
import { plainRenderer } from '../../../src/report/renderer.ts'
import { runEndText } from '../../../src/report/run-end.ts'
import { statusText } from '../../../src/report/status-text.ts'
import { verifyText } from '../../../src/report/verify-text.ts'
import { readNodes } from '../../../src/run/nodes-now.ts'
import { goalOfRun } from '../../../src/run/rollback-runs.ts'
import { readRollback } from '../../../src/run/rollback-unfinished.ts'
import { testedLine } from '../../../src/run/tested-line.ts'
import { accessOf, readerOf } from '../../simulator/operator/context.ts'
import { journalBytes } from '../../simulator/operator/disk.ts'
import type { Site } from '../../simulator/owner/site.ts'
import { unaltered } from '../../simulator/play.ts'
import type { Story } from '../../simulator/sick/story.ts'

/** Fits a page, also inside a numbered list. */
const pageWidth = 100
const terminalOf = (width: number) => ({ colour: false, width, verbose: false })
const never = () => Promise.reject(new Error('a screen only reads, and never chooses a rollback at a question'))

export interface Screen {
  text: string
  /** Absent for a command that only reads. */
  exitCode?: number | 'killed'
}

/** The newest first. */
const runsOf = (site: Site) =>
  Promise.all(
    site.runs.map(async ({ of: { runId, plan }, disk }) => {
      const read = async () => journalBytes(disk)
      const journal = await readJournal({ name: 'journal', read, append: never, cut: never })
      return { runId, dir: '', plan, journal, state: foldState(journal) }
    }),
  )

const unmeasured = '[… what was interrupted, and for how long]'

function endOf({ runs: [{ disk }] }: Site, run) {
  const [before, after] = ['before', 'after'].map((name) =>
    JSON.parse(disk.files[`records/${name}.json`]?.text ?? 'null'),
  )
  return { ...run, before, after, attempts: [], beforehand: [], stateDir: '/home/you/home-cluster/.migrate' }
}

/** Prints a question with its answers, and takes the yes that covers the most steps. */
const sayingYes = (write: (text: string) => void): Ask => ({
  async select(message, choices) {
    write(`? ${message}\n${choices.map(({ name }) => `  ${name}\n`).join('')}\n`)
    const [yes] = ['go-on', 'go'].flatMap((wanted) => choices.filter(({ value }) => value === wanted))
    return yes?.value ?? null
  },
})

/** `run`, `resume` and `rollback`. Their lines lack the time of day, which would change with each edit of the simulator. */
async function driven(story: Story, line: string, width: number): Promise<Screen> {
  const { site } = story
  const terminal = terminalOf(width)
  const option = (name: string) => new RegExp(`--${name} ([\\w-]+)`).exec(line)?.[1]
  let [text, table, warned] = ['', '', []]
  site.preview = async (context, rollback) => {
    const { text: preview, costs } = await previewOf(context, rollback, { ...terminal, isAsked: true })
    ;[text, warned] = [preview, costs]
  }
  const write = (part: string) => {
    text += part.replace(/^\d\d:\d\d:\d\d {2}/, '')
  }
  const renderer = plainRenderer(write, () => site.state.nowMs, option('until'))
  const asking = { ask: sayingYes(write), write, renderer, text: terminal, rollbackPreview: never }
  story.alter = (context) => {
    const guided = guidedOperator({ ...asking, plan: context.plan })
    const goOnWithout = async (cost: string) => warned.includes(cost) || (await guided.goOnWithout(cost))
    const emit = (event) => {
      if (event.kind === 'nodes-seen') table = nodeTable(event.nodes, terminal, event.changes)
      renderer.handle(event)
    }
    return { ...context, emit, ...(!line.includes('--yes') && { operator: { ...guided, goOnWithout } }) }
  }
  const { code } = await story.play(line)
  story.alter = unaltered
  site.preview = undefined
  if (code === 'killed') return { text, exitCode: code }
  const [run] = await runsOf(site)
  // The simulator's probes measure nothing, so the first line would only say that.
  if (site.thrown === undefined)
    text += runEndText(endOf(site, run), width).replace(/^Interruptions were not.*/m, unmeasured)
  if (run !== undefined) text += leftOpenText(run.plan, run.state, width)
  if (site.thrown !== undefined) text += failureText(failureOf(site.thrown))
  return { text: text + table, exitCode: code }
}

async function status(site: Site, width: number, withNodes: boolean): Promise<string> {
  const { simulation, inventory } = site
  const runs = await runsOf(site)
  const isRollback = runs[0]?.state.direction === 'rollback'
  const text = statusText(inventory.cluster.name, runs, null, width, { isRollbackShown: isRollback })
  if (!isRollback && !withNodes) return text
  if (!isRollback) {
    const now = await simulation.drive(() => simulation.process('alice', (one) => readNodes(accessOf(one, inventory))))
    return text + nodesText(now, terminalOf(width))
  }
  const [{ state }, { plan, facts }] = [runs[0], site.runs[0].of]
  const open = {
    plan,
    facts,
    state,
    goal: goalOfRun({ plan, facts }, state.rollbackTo),
    command: rollbackTowards(state.rollbackTo),
  }
  const read = await simulation.drive(() =>
    simulation.process('alice', (one) => readRollback(accessOf(one, inventory), open)),
  )
  return text + nodesText(read, terminalOf(width))
}

/** Without a baseline, so it compares with what the run recorded. */
async function verified({ simulation, inventory, runs: [{ of, disk }] }: Site): Promise<string> {
  const before = JSON.parse(disk.files['records/before.json'].text)
  const now = await simulation.drive(() =>
    simulation.process('alice', (one) => readerOf(one, inventory).read(verifiedFamilies(), 'all', null, { before })),
  )
  const result = {
    against: { runId: of.runId, recordedAt: before.readAt },
    findings: verification(inventory, before, now),
    evidence: compareEvidence(before, now),
  }
  const lacking = { watched: null, compared: null, left: [], flows: null }
  return verifyText({ kind: 'verify', ...result, ...lacking }, terminalOf(pageWidth)).join('\n')
}

/** @param line what follows `migrate` */
export async function screenOf(story: Story, line: string, width = pageWidth): Promise<Screen> {
  const { site } = story
  const terminal = terminalOf(width)
  switch (line) {
    case 'preflight':
      return { text: preflightText((await site.plan()).plan.findings, terminal).join('\n') }
    case 'plan -o plan.json':
      site.saved = await site.plan()
      return { text: planText(site.saved.plan, { ...terminal, tested: testedLine(site.saved, site.inventory) }) }
    case 'status':
    case 'status --nodes':
      return { text: await status(site, width, line !== 'status') }
    case 'verify':
      return { text: await verified(site) }
    default:
      if (!/^(run|resume|rollback)\b/.test(line)) throw new Error(`the simulator can't show: migrate ${line}`)
      return await driven(story, line, width)
  }
}
