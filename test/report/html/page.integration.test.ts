import { createHash } from 'node:crypto'
import { parseHTML } from 'linkedom'
import { expect, test } from 'vitest'
import type { JournalEntry, JournalRecord } from '../../../src/engine/records.ts'
import { comparePeriods } from '../../../src/evidence/baseline/compare-periods.ts'
import { outagesOf } from '../../../src/evidence/outages/outages.ts'
import { reportPage } from '../../../src/report/html/page.ts'
import type { ReportData } from '../../../src/report/html/report-data.ts'
import { interruptedText } from '../../../src/report/run-end.ts'
import { measuredRun, oneServerRun, recordedRun } from './report-fixture.ts'

type Page = ReturnType<typeof parseHTML>['document']
const documents = new Map<ReportData, Page>()
/** Only read: the same data is the same document. */
function documentOf(data: ReportData): Page {
  const document = documents.get(data) ?? parseHTML(reportPage(data)).document
  documents.set(data, document)
  return document
}
const textOf = (data: ReportData, selector: string) =>
  documentOf(data).querySelector(selector)?.textContent?.replaceAll(/\s+/g, ' ') ?? ''

test('fetches nothing and runs nothing: the page forbids everything but its own style', () => {
  const page = reportPage(measuredRun)
  const { document } = parseHTML(page)
  expect(document.querySelectorAll('script, link, img, iframe, object, embed, form, base').length).toBe(0)
  const attributes = [...document.querySelectorAll('*')].flatMap((element) => [...element.attributes])
  const names = new Set(attributes.map(({ name }) => name.toLowerCase()))
  expect(
    [...names].filter((name) => name.startsWith('on') || ['src', 'style', 'srcset', 'action'].includes(name)),
  ).toEqual([])
  const links = attributes.filter(({ name }) => /href$/i.test(name)).map(({ value }) => value)
  expect(links.filter((link) => !/^#[a-z]+$/.test(link))).toEqual([])
  const [style, ...others] = document.querySelectorAll('style')
  expect(others).toEqual([])
  expect(style?.textContent).not.toMatch(/url\(|@import|@font-face/)
  const hash = createHash('sha256')
    .update(/<style>(.*)<\/style>/s.exec(page)?.[1] ?? '')
    .digest('base64')
  const policy = document.querySelector('meta[http-equiv]')?.getAttribute('content') ?? ''
  expect(policy).toContain(`default-src 'none'; style-src 'sha256-${hash}'`)
})

test('the key figures of a recorded run', () => {
  expect(textOf(recordedRun, '.outcome')).toBe('Finished')
  expect(textOf(recordedRun, '.key')).toMatch(/Took 1 min 35 s 37 steps, 58 changes done\. Paused for 3\.8 s more/)
  expect(textOf(recordedRun, '.key')).toMatch(/Kubernetes API down for 4\.4 s planned: about 1 min/)
  expect(textOf(recordedRun, '.key')).toMatch(
    /Longest interruption of a connection 5\.5 s 16 of 18 connections were interrupted/,
  )
  expect(textOf(recordedRun, '.key')).toMatch(/Connections that still work 33 of 33 0 worse, 0 better, of 60 tried/)
  expect(textOf(recordedRun, '#story figcaption')).toMatch(
    /58 changes on 4 nodes and in the API.*killed once, and the run was resumed/,
  )
  expect(textOf(recordedRun, '#connectivity figcaption')).toMatch(/Refused at once before, and timing out now: 10/)
  expect(textOf(recordedRun, '#findings')).toMatch(/Checks of the run: 17 fine/)
})

test('it begins with what moved to what, whether that worked, what was interrupted, and what was accepted', () => {
  expect(textOf(recordedRun, '.story')).toMatch(
    /^This run was to move the pods from flannel and kube-router to Cilium.*\. It finished.*\. Interrupted: Kubernetes API, down for 4\.4 s; .*\. No harm was accepted\.$/,
  )
  const findings = [{ level: 'warns', kind: 'note', title: 't', detail: 'd', accept: ['a:b', 'a:c'] }]
  expect(textOf({ ...recordedRun, plan: { ...recordedRun.plan, findings } }, '.story')).toContain(
    'Accepted harms: a:b, a:c.',
  )
})

test('with one server, the API has the same figure as on the last screen', () => {
  const beganMs = Date.parse(oneServerRun.journal[0].time)
  const attempts = Array.from({ length: 60 }, (_, n) => ({
    id: 'a/x>service:default/kubernetes:443',
    atMs: beganMs + n * 500,
    durationMs: 5,
    outcome: n >= 20 && n < 29 ? 'refused' : 'ok',
  }))
  const data = { ...oneServerRun, attempts, pairs: outagesOf(attempts) }
  const figure = /Kubernetes API +up to 4\.5 s at a time/
  expect(interruptedText(data, 100)).toMatch(figure)
  expect(textOf(data, '.key')).toMatch(figure)
})

test("after a rollback, the tiles do not show the run's last record as the present", () => {
  const endMs = Date.parse(recordedRun.journal.at(-1).time)
  const after = (...records: JournalRecord[]) => {
    const all = [{ kind: 'rollback-started', to: null, operator: 'o' } as const, ...records]
    return {
      ...recordedRun,
      journal: [...recordedRun.journal, ...all.map((one, at) => later(900 + at, endMs + 1000, one))],
    }
  }
  const findings = [{ id: 'pairs-kept', level: 'blocks', title: 't', detail: 'nine pods are cut off' }]
  const worse = after({ kind: 'rollback-finished', to: null, findings })
  for (const data of [worse, after({ kind: 'stopped', reason: 'a1 starts no pods' })])
    expect(textOf(data, '.key')).toMatch(/interruption of a connection not known .* still work not known/)
  expect(textOf(worse, 'header')).toMatch(/It was rolled back, and the last check failed\..*nine pods are cut off/)
  expect(textOf(after({ kind: 'rollback-finished', to: null }), '.key')).toContain('not counted since the rollback')
})

test('every change is there, with its whole diff', () => {
  const document = documentOf(recordedRun)
  const changing = recordedRun.plan.steps.filter(({ tasks }) => tasks.length > 0)
  expect(document.querySelectorAll('#changes details.step').length).toBe(changing.length)
  const shown = [...document.querySelectorAll('#changes pre')].map((pre) => pre.textContent)
  for (const { after } of changing.flatMap(({ tasks }) => tasks.flatMap(({ rendering }) => rendering.diffs ?? [])))
    for (const line of (after ?? '').split('\n').filter((one) => one !== ''))
      expect(
        shown.some((text) => text?.includes(line)),
        line,
      ).toBe(true)
})

test('every picture has alternative text and a table', () => {
  const document = documentOf(measuredRun)
  const figures = [...document.querySelectorAll('figure')]
  expect(figures.length).toBe(5)
  for (const figure of figures) {
    expect(figure.querySelectorAll('details.numbers tbody tr').length).toBeGreaterThan(0)
    for (const svg of figure.querySelectorAll('svg')) {
      expect(svg.getAttribute('role')).toBe('img')
      expect(svg.getAttribute('aria-label')?.length).toBeGreaterThan(60)
    }
  }
})

test('says what was not measured, and which command measures it', () => {
  const bare: ReportData = { ...recordedRun, before: null, after: null, pairs: [] }
  expect(textOf(bare, '#outages')).toMatch(/were not measured\. The step “measure” was skipped/)
  expect(textOf(bare, '#connectivity')).toMatch(/was not measured.*migrate baseline --duration 10m/)
  expect(textOf(bare, '#rejects')).toMatch(/were not measured before this run.*were not measured after this run/)
  expect(textOf(bare, '#findings')).toMatch(/not diagnosed.*migrate diagnose --duration 60s/)
  expect(documentOf(bare).querySelectorAll('figure').length).toBe(1)
})

test('two equal figures are no difference that may be chance', () => {
  const { evidence } = measuredRun.verification
  const tiles = textOf({ ...measuredRun, comparison: comparePeriods(evidence, evidence) }, '.key')
  expect(tiles).toMatch(/Refused packets per hour 0 → 0 ?before → after: no change/)
  expect(tiles).not.toMatch(/chance/)
})

test('with evidence from before and after: rates with intervals, causes with figures, better pairs', () => {
  expect(textOf(measuredRun, '.key')).toMatch(/Refused packets per hour 2,148 → 0/)
  expect(textOf(measuredRun, '#rejects figcaption')).toMatch(/358 packets, or 2,148 \([\d,]+ to [\d,]+\) per hour/)
  expect(textOf(measuredRun, '#connectivity figcaption')).toMatch(/Worse: 0\. Better: 14\./)
  expect(textOf(measuredRun, '.finding')).toMatch(/2,112\/h.*1,830 to 2,400/)
  expect(textOf(measuredRun, '.finding')).toMatch(/\? unknown variant B/)
  expect(textOf(measuredRun, '#findings')).toMatch(/gone ?\d+ of \d+ probes .* before, 0 of \d+ now/)
})

test('policies that mean something else under Cilium, with their connections', () => {
  expect(textOf(recordedRun, '#policies')).toMatch(/33 connections did not change.*Opened.*: none.*Closed.*: none/)
  expect(textOf(measuredRun, '#policies table')).toMatch(
    /Opened.*shop\/web.*edge\/a -> shop\/web:8080\/TCP.*2 more.*edge\/e/,
  )
  expect(textOf({ ...recordedRun, policies: null }, '#policies')).toMatch(/Not compared/)
})

test('foreign text is never markup', () => {
  const evil = '</title></svg></style></pre><script>alert(1)</script><img src=x onerror=alert(1)> "\u202e\u001b[2J'
  const everywhere = <T>(value: T): T =>
    JSON.parse(JSON.stringify(value), (key, one: unknown) =>
      typeof one === 'string' &&
      /^(title|why|error|detail|summary|what|subject|after|from|to|id|pod|claim|figure|text|manifest|operator|cluster|client|server)$/.test(
        key,
      )
        ? `${one}${evil}`
        : one,
    )
  const page = reportPage(everywhere(measuredRun))
  const { document } = parseHTML(page)
  expect(document.querySelectorAll('script, img, [onerror]').length).toBe(0)
  expect(document.querySelectorAll('section').length).toBe(8)
  expect(page).not.toMatch(/[\u202e\u001b]/)
  expect(page).toContain('\\u202e\\x1b[2J')
})

const later = (seq: number, atMs: number, record: JournalRecord): JournalEntry => ({
  seq,
  prev: '0'.repeat(64),
  time: new Date(atMs).toISOString(),
  ...record,
})

test('a failed run is reported as failed', () => {
  const until = recordedRun.journal.slice(0, 167)
  const last = until.at(-1)
  if (last?.kind !== 'intent') throw new Error('the fixture ends otherwise')
  const { taskId, stepId, target, seq } = last
  const failed = later(167, Date.parse(last.time) + 9_000, {
    kind: 'failed',
    taskId,
    stepId,
    target,
    intent: seq,
    error: 'no sandbox after 10 min',
    inDoubt: false,
  })
  const data = { ...recordedRun, journal: [...until, failed], after: null }
  expect(textOf(data, '.outcome')).toBe('Unfinished')
  expect(textOf(data, '#story')).toMatch(/1 failed\./)
  expect(textOf(data, '#story')).toMatch(/s2: Recreate every pod.*: failed: no sandbox after 10 min/)
  expect(textOf(data, '#changes')).toMatch(/1 done, 1 failed, 2 not started/)
})

test.each([1, 2, 28, 112, 167, 168, 200])('a run that ended after entry %i has a report', (count) => {
  const data = { ...recordedRun, journal: recordedRun.journal.slice(0, count), after: null }
  expect(textOf(data, '.outcome')).toMatch(/^Unfinished/)
  expect(reportPage(data)).not.toMatch(/NaN|undefined|Invalid/)
})

test('marks pairs that also failed before the run', () => {
  const interrupted = recordedRun.pairs.find(({ outages }) => outages.length > 0)
  const beforehand = interrupted ? [interrupted.id] : []
  const page = reportPage({ ...recordedRun, beforehand })
  expect(page).toContain('also failed before the run')
  expect(page).toContain('connections were interrupted, and 1 of them also failed before the run')
  expect(reportPage(recordedRun)).not.toContain('also failed before the run')
})

test('several interruptions of a pair have one label, so that none lies on another', () => {
  const [pair] = recordedRun.pairs.filter(({ outages }) => outages.length > 0)
  const [outage] = pair?.outages ?? []
  if (!pair || !outage) throw new Error('nothing was interrupted in the fixture')
  const outages = [1_000, 2_500].map((lengthMs) => ({ ...outage, lengthMs, endMs: outage.startMs + lengthMs }))
  const pageWith = (some: typeof outages) => reportPage({ ...recordedRun, pairs: [{ ...pair, outages: some }] })
  expect(pageWith(outages)).toContain('>1 s, 2.5 s</text>')
  expect(pageWith([...outages, ...outages])).toMatch(/>4 times, up to [^<]*<\/text>/)
})
