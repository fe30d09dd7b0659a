import { readFileSync } from 'node:fs'
import { z } from 'zod'
import { planSchema } from '../../../src/engine/plan.ts'
import type { JournalEntry } from '../../../src/engine/records.ts'
import { comparePeriods } from '../../../src/evidence/baseline/compare-periods.ts'
import type { Evidence } from '../../../src/evidence/baseline/evidence.ts'
import { diagnose } from '../../../src/evidence/diagnosis/diagnose.ts'
import type { PairOutages } from '../../../src/evidence/outages/outages.ts'
import type { Facts } from '../../../src/model/facts/facts.ts'
import type { ReportData } from '../../../src/report/html/report-data.ts'
import { reachabilitySchema } from '../../../src/traffic/probes/facts.ts'
import { someFacts } from '../../support/some-facts.ts'

const folder = new URL('../../fixtures/report/', import.meta.url)
const record = z.object({ readAt: z.string(), reachability: reachabilitySchema })
const runSchema = z.object({
  runId: z.string(),
  plan: planSchema,
  records: z.object({ before: record, after: record }),
  pairs: z.array(z.custom<PairOutages>()),
})

const run = runSchema.parse(JSON.parse(readFileSync(new URL('run.json', folder), 'utf8')))
const journal = readFileSync(new URL('journal.jsonl', folder), 'utf8')
  .trimEnd()
  .split('\n')
  .map((line) => JSON.parse(line) as JournalEntry)

const facts = ({ readAt, reachability }: z.infer<typeof record>): Facts => ({
  ...someFacts(),
  cluster: run.plan.cluster,
  readAt,
  reachability,
})

/** A run of the practice cluster whose operator was killed while pods were moved, and who resumed. */
export const recordedRun: ReportData = {
  toolVersion: '0.1.0',
  madeAt: '2026-11-21T13:05:00.000Z',
  runId: run.runId,
  runDir: `/home/op/.migrate/${run.plan.cluster}/runs/${run.runId}`,
  plan: run.plan,
  journal,
  before: facts(run.records.before),
  after: facts(run.records.after),
  policies: { differences: [], unchanged: 33, incomplete: [] },
  pairs: run.pairs,
  beforehand: [],
  baseline: null,
  verification: null,
  comparison: null,
  flows: null,
}

/** Workloads in namespaces of eight, each with two servers. Every 37th flow is dropped, from the third on. */
export function someFlows(workloads: number): ReportData['flows'] {
  const untilMs = Date.parse('2026-11-21T13:00:00Z')
  const apps = ['web', 'api', 'db', 'cache', 'worker', 'search', 'backup', 'mail']
  const end = (at: number) => `team-${Math.floor((at % workloads) / 8)}/${apps[at % 8]}`
  const flows = Array.from({ length: workloads * 2 }, (_, at) => {
    const from = Math.floor(at / 2)
    const [client, server] = [end(from), end(at % 2 === 0 ? from + 1 : from % 5 === 0 ? from * 7 + 3 : 2)]
    const state = at % 37 === 2 ? 'dropped' : at % 5 === 1 ? 'not-seen' : 'works'
    const drop =
      state === 'dropped' ? { droppedMs: untilMs, reason: 'Policy denied' } : { droppedMs: null, reason: null }
    const times = { beforeMs: untilMs - 7_200_000, answeredMs: state === 'works' ? untilMs : null }
    return {
      name: `${client} -> ${server}:80/tcp`,
      client,
      server,
      state,
      accepted: false,
      remedy: null,
      unwell: [],
      ...times,
      ...drop,
    }
  })
  return { fromMs: untilMs - 3_600_000, untilMs, flows, leftOut: [] }
}

/** Ten minutes of evidence: every `gapEveryMs` kube-router writes its rules and refuses some packets; 0: it is gone. */
export function someEvidence(fromMs: number, gapEveryMs: number): Evidence {
  const untilMs = fromMs + 600_000
  const reconcilesMs = gapEveryMs === 0 ? [] : everyMs(fromMs + 20_000, untilMs, gapEveryMs)
  const increments = reconcilesMs.map((ms, index): [number, number] => [ms + 400, 3 + ((index * 7) % 11)])
  const failing = (atMs: number) => reconcilesMs.some((ms) => atMs >= ms && atMs < ms + 1_500)
  return {
    format: 1,
    cluster: run.plan.cluster,
    clusterId: 'c0ffee',
    fromMs,
    untilMs,
    facts: facts(run.records.before),
    series: run.records.before.reachability.map(({ from, to, address, port, outcome }) => ({
      id: `${from}>${to}:${port}`,
      from,
      fromNode: 's1',
      to,
      toNode: null,
      address,
      port,
      kind: 'tcp',
      sort: 'cross-node',
      fromSelected: true,
      toSelected: false,
      allowed: outcome === 'ok',
      attempts: everyMs(fromMs, untilMs, 2_000).map((atMs) => [
        atMs,
        3,
        outcome === 'ok' && failing(atMs) && from.startsWith('edge/') ? 'refused' : outcome,
        null,
      ]),
    })),
    rejects: ['s1', 's2'].map((node) => ({
      node,
      samplesMs: everyMs(fromMs, untilMs, 1_000),
      cpuShare: 0.006,
      reconcilesMs,
      gaps: [],
      problem: null,
      rejects: increments.length === 0 ? [] : [{ namespace: 'edge', pod: `probe-${node}`, increments }],
    })),

    churn: [],
    signals: {},
    podNetworks: [],
    notMeasured: ['conntrack of a1: /proc/sys/net/netfilter is not there'],
  }
}

function everyMs(fromMs: number, untilMs: number, stepMs: number): number[] {
  return Array.from({ length: Math.floor((untilMs - fromMs) / stepMs) }, (_, index) => fromMs + index * stepMs)
}

/** The same run between a baseline in which kube-router had gaps, and ten minutes in which nothing was refused. */
const [evidenceBefore, evidenceAfter] = [
  someEvidence(Date.parse('2026-11-21T12:20:00Z'), 25_000),
  someEvidence(Date.parse('2026-11-21T13:10:00Z'), 0),
]
export const measuredRun: ReportData = {
  ...recordedRun,
  policies: {
    differences: [
      {
        policy: 'shop/web',
        effect: 'opens',
        reason: 'seesLabel',
        connections: ['a', 'b', 'c', 'd', 'e'].map((name) => `edge/${name} -> shop/web:8080/TCP`),
      },
    ],
    unchanged: 214,
    incomplete: [],
  },
  comparison: comparePeriods(evidenceBefore, evidenceAfter),
  flows: someFlows(8),
  baseline: {
    file: '/home/op/.migrate/ev-report/baselines/20261121-122000.json',
    evidence: evidenceBefore,
    ...diagnose(evidenceBefore),
    diagnoses: [
      {
        rule: 'reject-gap',
        move: 'ends-it',
        title: 'kube-router refuses packets while it writes its rules',
        what: 'Each time a policy or a pod changes, kube-router restores its whole table; until the chains of a pod are filled again, everything it sends is refused.',
        where: ['edge/probe-s1 on s1', 'edge/probe-s2 on s2'],
        sinceMs: Date.parse('2026-11-21T12:20:20Z'),
        confidence: 'certain',
        figures: [
          { what: 'packets refused', value: 2112, unit: '/h', interval: [1830, 2400], threshold: 0 },
          {
            what: 'of failures within 2 s of a reconcile',
            value: 100,
            unit: '%',
            interval: [92.1, 100],
            threshold: 50,
          },
        ],
        points: [
          { claim: 'failures come in clusters', holds: 'true', figure: '23 bursts; chance would give 3' },
          { claim: 'failures follow reconciles', holds: 'true', figure: '23 of 23' },
          { claim: 'variant B of the egress test fails less', holds: 'unknown', figure: 'the test was not made' },
          { claim: 'conntrack is full', holds: 'false', figure: '812 of 262144' },
        ],
        disproof: 'failures go on while the CronJobs that churn are suspended',
        advice: [
          {
            text: 'Suspend the CronJobs that churn for five minutes and compare.',
            warning: 'their jobs do not run meanwhile',
            manifest: 'apiVersion: networking.k8s.io/v1\nkind: NetworkPolicy\nmetadata:\n  name: variant-b\n',
          },
        ],
        source: 'cloudnativelabs/kube-router#873',
      },
    ],
    notMeasured: [],
  },
  verification: {
    file: '/home/op/.migrate/ev-report/baselines/20261121-131000.json',
    evidence: evidenceAfter,
    ...diagnose(evidenceAfter),
    diagnoses: [],
    notMeasured: ['conntrack of a1: /proc/sys/net/netfilter is not there'],
  },
}

const afterPods = journal.findLastIndex(({ kind }) => kind === 'done')
const { time: lastChange } = journal[afterPods]
const stopAndResume = [
  { kind: 'stopped', reason: 'the step that --until names is done', time: lastChange },
  { kind: 'resumed', operator: 'root@vm', time: lastChange },
]

/** The recorded run, as if its step `stop-servers` had restarted a single server. It is stopped three times near its end. */
export const oneServerRun: ReportData = {
  ...recordedRun,
  plan: {
    ...run.plan,
    steps: run.plan.steps.map((step) =>
      step.stepId === 'stop-servers'
        ? {
            ...step,
            operation: 'k3s.restarted',
            tasks: step.tasks.filter(({ target }) => target === 's1'),
            outage: { what: 'the Kubernetes API, while the server restarts', expectedMs: 20_000 },
          }
        : step,
    ),
  },
  journal: journal
    .toSpliced(afterPods + 1, 0, ...stopAndResume, ...stopAndResume, ...stopAndResume)
    .filter(({ stepId, target }) => stepId !== 'stop-servers' || target === undefined || target === 's1'),
}
