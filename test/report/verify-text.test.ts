import { expect, test } from 'vitest'
import { asRecords } from '../../src/evidence/baseline/compare-pairs.ts'
import { comparePeriods } from '../../src/evidence/baseline/compare-periods.ts'
import { checkOf } from '../../src/model/steps/finding.ts'
import { trialFinding } from '../../src/moves/in-place/trial.ts'
import { type Verified, verifiedSchema } from '../../src/report/json-reports.ts'
import { verdictOf, verifyTable, verifyText } from '../../src/report/verify-text.ts'
import { someEvidence, someSeries } from '../evidence/baseline/some-evidence.ts'
import { someFacts } from '../support/some-facts.ts'
import { pairsKept } from '../traffic/judge/kept.ts'

const ok = '.'.repeat(240)
const inBursts = '......xxxx...............xx.......xxx...'.repeat(6)
const evidence = {
  before: { pairs: null, rejected: 4, kubeRouter: 224, flannel: 12, ipsets: 342 },
  now: { pairs: null, rejected: null, kubeRouter: 0, flannel: 0, ipsets: 0 },
  pairs: { lost: 0, opened: 0, notComparable: 0 },
}

const verified = (now: [id: string, text: string, allowed?: boolean][]): Verified => {
  const before = someEvidence([
    someSeries('edge/cli>shop/web', inBursts),
    someSeries('pay/cli>shop/web', 'x'.repeat(40), false),
    someSeries('shop/cli>shop/web', ok),
  ])
  const after = someEvidence(now.map(([id, text, allowed = true]) => someSeries(id, text, allowed)))
  return {
    kind: 'verify',
    against: { baseline: '/tmp/before.json', fromMs: 0, untilMs: 120_000 },
    watched: { fromMs: 0, untilMs: 60_000, file: '/tmp/after.json' },
    findings: [{ id: 'some-check', level: 'fine', title: 'host ports forward to their pods', detail: '3 of 3' }],
    evidence,
    compared: comparePeriods(before, after),
    flows: null,
  }
}

/** With the judge's findings about the pairs of both periods. */
function judged(result: Verified): Verified {
  const { before, now } = asRecords(result.compared.pairs)
  const found = pairsKept({ ...someFacts(), reachability: before }, { ...someFacts(), reachability: now })
  return { ...result, findings: [...result.findings, ...found] }
}

test('a line that loses packets is no reason for WORSE, and the first line says that more attempts fail', () => {
  const lossy = judged(verified([['shop/cli>shop/web', '.....t'.repeat(40)]]))
  expect(lossy.compared).toMatchObject({ failures: { change: 'worse' }, verdicts: { worse: 0 } })
  expect(verdictOf(lossy)).toBe('same')
  expect(verifyText(lossy, { colour: false, width: 200, verbose: false })[0]).toMatch(/more attempts fail than before/)
  expect(verdictOf(judged(verified([['shop/cli>shop/web', '.t'.repeat(120)]])))).toBe('worse')
})

test('counts the new pods whose first connection failed, if pods started in both periods', () => {
  const withPods = (...firsts: string[]) => ({
    ...someEvidence([someSeries('shop/cli>shop/web', ok)]),
    freshPods: firsts.map((first, number) => ({
      pod: `shop/job-${number}`,
      to: 'shop/web',
      port: 80,
      attempts: [first, 'ok'].map((outcome, at) => [at * 500, 1, outcome]),
    })),
  })
  const row = (before, after) =>
    verifyText(
      { ...verified([]), compared: comparePeriods(before, after) },
      { colour: false, width: 200, verbose: false },
    ).find((line) => line.startsWith('new pods'))
  expect(row(withPods('refused', 'refused', 'ok'), withPods('ok', 'timeout'))).toMatch(/failed +2 of 3 +1 of 2$/)
  expect(row(withPods('refused'), withPods())).toBeUndefined()
})

test('lists what changed, with numbers, and counts the rest', () => {
  const text = verifyText(
    judged(
      verified([
        ['edge/cli>shop/web', ok],
        ['pay/cli>shop/web', 't'.repeat(20), false],
        ['shop/cli>shop/web', 't'.repeat(240)],
      ]),
    ),
    { colour: false, width: 200, verbose: true },
  )
  expect(text[0]).toBe('WORSE than before.')
  expect(text[1]).toBe('Watched for 1 min. Compared with the 2 min in /tmp/before.json.')
  expect(text.find((line) => line.startsWith('attempts that failed'))).toMatch(
    /\d+ % \([\d.]+ to \d+\) .*p = |p < 0\.001/,
  )
  expect(text).toContain('3 probed connections: 1 worse, 1 fixed, 1 still blocked, in another way')
  const under = (title: string) => text[text.indexOf(title) + 1]
  expect(under('Worse')).toMatch(
    /shop\/cli -> shop\/web:8080 {2}0 of 240 failed or late {2}240 of 240 failed or late .*no attempt connects now/,
  )
  expect(under('Fixed')).toMatch(
    /edge\/cli -> shop\/web:8080 {2}54 of 240 failed or late in 18 bursts, longest 2 s, more clustered than by chance {2}0 of 240 failed or late/,
  )
  expect(under('Still blocked, in another way')).toMatch(/pay\/cli.*refused before, timeout now.*expected/)
  expect(text.join('\n')).toMatch(/1 check passed\n +host ports forward to their pods/)
  expect(text.slice(-3)).toEqual([
    'Saved the measurements in /tmp/after.json',
    '',
    'To see which run you can roll back: migrate status',
  ])
  expect(text.join('\n')).not.toContain('Not comparable')
})

const screen = { colour: false, width: 80, verbose: false }
const well = verified([
  ['edge/cli>shop/web', ok],
  ['pay/cli>shop/web', 't'.repeat(20), false],
  ['shop/cli>shop/web', ok],
])

test('when all is well, it says so first, and fits on a screen', () => {
  const text = verifyText({ ...well, findings: [...well.findings, trialFinding] }, screen)
  expect(text[0]).toBe('Nothing that was checked is worse than before.')
  expect(text.length).toBeLessThan(24)
  expect(Math.max(...text.map((line) => line.length))).toBeLessThanOrEqual(80)
})

test('a check without an answer is no good verdict', () => {
  const findings = [checkOf('x', 'the tunnel is up').unknown('a1 is down')]
  expect(verifyText({ ...well, findings }, screen)[0]).toBe('Not verified: a check could not be made.')
})

test('names of pods cannot control the terminal, and lines fit its width', () => {
  const named = verified([['shop/cli\u001b[31m>shop/web', ok]])
  const text = verifyText(named, { colour: false, width: 100, verbose: true })
  expect(text.join('\n')).not.toContain('\u001b')
  expect(text.join('\n')).toContain('\\x1b[31m')
  expect(Math.max(...text.map((line) => line.length))).toBeLessThanOrEqual(100)
})

test('--json is what its schema says', () => {
  const one = verified([['edge/cli>shop/web', ok]])
  expect(verifiedSchema.parse(JSON.parse(JSON.stringify(one)))).toEqual(JSON.parse(JSON.stringify(one)))
})

test('against a run: its name, and one attempt each', () => {
  const against = { runId: 'r1', recordedAt: '2026-11-21T10:00:00Z' }
  const text = verifyText(
    { ...verified([]), against, watched: null, compared: null },
    { colour: false, width: 100, verbose: false },
  )
  expect(text[1]).toBe('Compared with what run r1 recorded at 2026-11-21T10:00:00Z.')
})

const before = { pairs: { tried: 60, worked: 32 }, rejected: 7, kubeRouter: 296, flannel: 16, ipsets: 456 }

test('before and now. What was not measured is not a zero', () => {
  const now = { pairs: { tried: 60, worked: 31 }, rejected: null, kubeRouter: 0, flannel: 0, ipsets: 0 }
  expect(verifyTable({ before, now, pairs: { lost: 2, opened: 1, notComparable: 0 } }, 100)).toEqual([
    '                                                    before  now',
    'probed connections that work                        32      31',
    'probed connections that fail                        28      29',
    'connections lost                                            2',
    'connections newly open                                      1',
    'connections not comparable                                  0',
    'packets refused since the last sync of kube-router  7       -',
    "kube-router's chains and rules                      296     0",
    "kube-router's ipsets                                456     0",
    "flannel's chains and rules                          16      0",
  ])
  const untried = { ...before, pairs: null }
  const none = { lost: 0, opened: 0, notComparable: 0 }
  expect(verifyTable({ before: untried, now, pairs: none }, 100)[1]).toMatch(/^probed connections that work +- +31$/)
  expect(verifyTable({ before: untried, now: untried, pairs: none }, 100)[1]).toMatch(/^packets refused/)
})

test('a loss that the plan named is not called nothing', () => {
  const findings = [
    checkOf('foretold-paths', 'pods reach NodePorts').warns('as the plan announced, a/b lost one', 'use its name'),
  ]
  expect(verifyText({ ...well, findings }, screen)[0]).toMatch(
    /^Some connections no longer work, as the plan announced\./,
  )
})
