import * as Plot from '@observablehq/plot'
import type { JudgedFlow, JudgedFlows } from '../../traffic/judge/flows.ts'
import { flowCounts } from '../../traffic/judge/flows.ts'
import { dateAndTime } from '../times.ts'
import { figure, type Picture, shortened } from './figure.ts'
import { boxHeight, type FlowMap, flowMap, type Look, lookOf } from './flow-map.ts'
import { html, htmlTable, type Markup } from './html.ts'
import type { ReportData } from './report-data.ts'

const strokes: Readonly<Record<Look, Plot.LineOptions>> = {
  dropped: { stroke: 'var(--bad)', strokeWidth: 2.5 },
  'not seen yet': { stroke: 'var(--axis)', strokeWidth: 1, strokeDasharray: '4 3' },
  works: { stroke: 'var(--done)', strokeWidth: 1 },
}

function picture({ width, height, boxes, lines }: FlowMap): Picture {
  const ink = (otherwise: string) => (box: FlowMap['boxes'][number]) => (box.isBroken ? 'var(--bad)' : otherwise)
  return {
    width,
    height,
    margin: 0,
    x: { type: 'identity', axis: null },
    y: { type: 'identity', axis: null },
    color: { type: 'identity' },
    marks: [
      Plot.rect(boxes, {
        x1: ({ x, width }) => x - width / 2,
        x2: ({ x, width }) => x + width / 2,
        y1: ({ y }) => y - boxHeight / 2,
        y2: ({ y }) => y + boxHeight / 2,
        r: 4,
        fill: ({ isBroken }) => (isBroken ? 'var(--worse)' : 'var(--raised)'),
        stroke: ink('var(--axis)'),
      }),
      lines.map(({ look, points }) =>
        Plot.line(points, { x: 'x', y: 'y', curve: 'basis', markerEnd: 'arrow', ...strokes[look] }),
      ),
      Plot.text(boxes, { x: 'x', y: 'y', text: ({ name, width }) => shortened(name, width), fill: 'var(--ink)' }),
    ],
  }
}

const states: Readonly<Record<JudgedFlow['state'], string>> = {
  dropped: 'dropped',
  'just-dropped': 'dropped just now',
  'partly-dropped': 'dropped for some clients',
  unanswered: 'gets no answer',
  'new-drop': 'dropped; not known to have worked',
  'not-seen': 'not seen yet',
  works: 'works',
}
const time = (ms: number | null) => (ms === null ? '-' : dateAndTime(ms))
/** A page with more is slow to open. */
const mostRows = 2_000

function compared(judged: JudgedFlows): Markup {
  const { flows, untilMs, leftOut } = judged
  const dropped = flows.filter((flow) => lookOf(flow) === 'dropped').slice(0, mostRows)
  const drops = htmlTable(
    'Dropped',
    ['Flow', 'State', 'Why', 'Pods since the switch'],
    dropped.map(({ name, state, accepted, intended, reason, remedy, unwell }) => [
      html`<code>${name}</code>`,
      `${states[state]}${accepted ? ', accepted' : ''}`,
      `${reason}${intended ? `. ${intended}` : remedy === null ? '' : `. To do: ${remedy}`}`,
      unwell.join(', '),
    ]),
  )
  const table = htmlTable(
    flows.length > mostRows ? `The first ${mostRows} flows. To get all: migrate verify --json` : 'All flows',
    ['Flow', 'State', 'Last on flannel, UTC', 'Last answered, UTC'],
    flows
      .slice(0, mostRows)
      .map((flow) => [html`<code>${flow.name}</code>`, states[flow.state], time(flow.beforeMs), time(flow.answeredMs)]),
  )
  const map = flowMap(flows)
  const says = `${flowCounts(judged)}, as of ${time(untilMs)} UTC.`
  const legend = html`<p class="note">Arrows go from client to server. Thick: dropped. Dashed: not seen yet. Thin: works. DNS, and nodes that reach their own pods, are drawn only if dropped.</p>`
  return html`${map.boxes.length === 0 ? html`<p>${says}</p>${table}` : figure({ title: 'Who talks to whom', says, picture: picture(map), legend, table })}
${dropped.length === 0 ? null : drops}
${leftOut.map((one) => html`<p>The list of dropped flows may be incomplete: ${one}.</p>`)}`
}

/** The cluster's own traffic, before and on Cilium. */
export const flowSection = ({ flows }: ReportData): Markup =>
  flows === null
    ? html`<p>Flows were not compared. The comparison needs a move in place that was planned after migrate baseline, and a check after the switch to Cilium.</p>`
    : compared(flows)
