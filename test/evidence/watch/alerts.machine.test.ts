import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, expect, test } from 'vitest'
import { stringify } from 'yaml'
import { run } from '../../../src/base/program.ts'
import { alertGroups, alerts } from '../../../src/evidence/watch/alerts.ts'
import { promtool } from '../../setup/tools.ts'

const folder = mkdtempSync(join(tmpdir(), 'alerts-'))
afterAll(() => rmSync(folder, { recursive: true }))

const refused = (workload: string) => `cni_migrate_refused_packets_total{workload="${workload}"}`
const own = refused('cni-migrate/connections')
const tried = 'cni_migrate_connections_total'
const failed = 'cni_migrate_failed_connections_total'
const waited = 'cni_migrate_xtables_lock_wait_seconds_total'
const pods = 'cni_migrate_kube_router_pods'
const rules = 'cni_migrate_measured_timestamp_seconds{part="rules"}'

interface Case {
  name: string
  /** One value a minute, in the notation of promtool: https://prometheus.io/docs/prometheus/latest/configuration/unit_testing_rules/#series */
  series: Record<string, string>
  /** What fires at each of these times. */
  firing: Record<string, string[]>
}

const cases: Case[] = [
  {
    name: 'kube-router refuses an allowed connection once',
    series: { [own]: '0x9 3x200' },
    firing: { '5m': [], '15m': ['KubeRouterRefusesAllowedPackets'], '2h': [] },
  },
  {
    name: 'kube-router refuses what a policy forbids',
    series: { [refused('shop/scanner')]: '0+50x100', [own]: '0x100', [refused('other')]: '0x100' },
    firing: { '30m': [], '90m': [] },
  },
  {
    name: 'a tenth of new connections fails for half an hour',
    series: { [tried]: '0+60x200', [failed]: '0x30 0+6x30 180x140' },
    firing: { '25m': [], '50m': ['PodConnectionsFail'], '2h': [] },
  },
  {
    name: 'three connections fail in a quarter of an hour, such as during a restart of CoreDNS',
    series: { [tried]: '0+60x200', [failed]: '0x30 3x170' },
    firing: { '35m': [], '40m': [] },
  },
  {
    name: 'programs wait for the xtables lock, first seldom and then half of the time',
    series: { [waited]: '0+2x60 120+30x60 1920x90' },
    firing: { '60m': [], '100m': ['XtablesLockHeld'], '3h': [] },
  },
  {
    name: 'kube-router is gone after a move, and comes back two days later',
    series: { [pods]: '14x1440 0x2880 14x2880' },
    firing: { '20h': [], '30h': [], '72h': [], '73h': ['KubeRouterIsBack'], '100h': [] },
  },
  {
    name: 'a node starts again',
    series: { [pods]: '14x60 0x2 14x3000' },
    firing: { '61m': [], '2h': [], '25h2m': [], '30h': [] },
  },
  {
    name: 'the rules are no longer read',
    series: { [rules]: '0+60x60 3600x100' },
    firing: { '1h': [], '65m': [], '75m': ['NodeNotMeasured'] },
  },
  {
    name: 'the pod of node_exporter is another since yesterday',
    series: {
      [`${pods}{pod="a"}`]: '14x600',
      [`${pods}{pod="b"}`]: '_x601 0x2000',
      [`${pods}{pod="c"}`]: '_x2602 14x400',
      'cni_migrate_measured_timestamp_seconds{pod="a"}': '0+60x600',
      'cni_migrate_measured_timestamp_seconds{pod="b"}': '_x601 36060+60x3000',
    },
    firing: { '11h': [], '26h': [], '44h': ['KubeRouterIsBack'] },
  },
  {
    name: 'the file is gone',
    series: { [rules]: '0+60x60 _x3000' },
    firing: { '1h': [], '2h': ['NodeNotMeasured'], '20h': ['NodeNotMeasured'] },
  },
  {
    name: 'the rules could never be read',
    series: { [rules]: '0x100' },
    firing: { '5m': [], '30m': ['NodeNotMeasured'] },
  },
]

test('each alert fires somewhere', () => {
  const firing = new Set(cases.flatMap((one) => Object.values(one.firing).flat()))
  expect([...firing].sort()).toEqual(alerts.map(({ alert }) => alert).sort())
})

test.each(cases)('$name', async ({ series, firing }) => {
  writeFileSync(join(folder, 'alerts.yaml'), stringify(alertGroups))
  const tests = {
    rule_files: ['alerts.yaml'],
    tests: [
      {
        interval: '1m',
        input_series: Object.entries(series).map(([name, values]) => ({ series: name, values })),
        promql_expr_test: Object.entries(firing).map(([time, names]) => ({
          expr: 'count by (alertname) (ALERTS{alertstate="firing"})',
          eval_time: time,
          exp_samples: names.map((name) => ({ labels: `{alertname="${name}"}`, value: 1 })),
        })),
      },
    ],
  }
  writeFileSync(join(folder, 'tests.yaml'), stringify(tests))
  const { code, stdout, stderr } = await run([promtool, 'test', 'rules', 'tests.yaml'], { cwd: folder })
  expect(`${stdout}${stderr}`).toContain('SUCCESS')
  expect(code).toBe(0)
})
