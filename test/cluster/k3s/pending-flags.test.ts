import { expect, test } from 'vitest'
import { effectiveFlags } from '../../../src/cluster/k3s/effective-flags.ts'
import { restartChangesNothingElse } from '../../../src/cluster/k3s/restart-checks.ts'
import { commitChecks } from '../../../src/moves/preflight/commit-steps.ts'
import { manifestsKept } from '../../../src/rollback/drift/checks.ts'
import { keepInventory, trialFacts } from '../../support/kept-facts.ts'
import { someFacts } from '../../support/some-facts.ts'

/** A node that was started with these arguments, and has this text in its file now. ADDRESS stands for its own. */
function edited(name, started, text) {
  const facts = someFacts()
  const [node, object] = [facts.nodes[name], facts.kube.nodes.find((one) => one.name === name)]
  const files = [{ path: 'config.yaml', text: text.replace('ADDRESS', object.internalIp) }]
  Object.assign(node.k3s, effectiveFlags({ role: node.unit.role, args: [], env: [], files }))
  object.annotations['k3s.io/node-args'] = JSON.stringify([node.unit.role, ...started])
  return facts
}
const names = (findings) => findings.flatMap(({ accept }) => accept ?? [])

test.each([
  ['s1', [], 'cluster-dns: 10.43.0.53', ['flag-applied:cluster-dns']],
  ['s1', ['--cluster-dns', '10.43.0.53'], 'cluster-dns: 10.43.0.53', []],
  ['s1', ['--cluster-domain', 'home'], '', ['flag-applied:cluster-domain']],
  ['s1', ['--disable', 'servicelb'], '', ['flag-applied:disable']],
  ['s1', ['--disable', 'servicelb'], 'disable: [servicelb]', []],
  ['a1', ['--snapshotter', 'native'], '', ['flag-applied:snapshotter']],
  ['a1', [], 'node-ip: 203.0.113.9', ['flag-applied:node-ip']],
  ['a1', ['--node-ip', '0.0.0.0'], 'node-ip: 0.0.0.0', []],
  ['a1', ['--node-ip', '192.168.77.21'], '', ['flag-applied:node-ip']],
  ['a1', [], 'node-external-ip: 203.0.113.9', ['flag-applied:node-external-ip']],
  ['a1', ['--node-external-ip', '203.0.113.9,2001:db8::9'], 'node-external-ip: [203.0.113.9, "2001:db8::9"]', []],
  ['s1', [], 'cluster-init: true', []],
  ['s1', ['--secrets-encryption', 'False'], 'secrets-encryption: false', []],
  // As systemd shows an argument with blanks.
  ['s1', ['--etcd-snapshot-schedule-cron', '0 */6 * * *'], 'etcd-snapshot-schedule-cron: "0"', []],
  ['s1', [], 'etcd-expose-metrics: true', ['flag-applied:etcd-expose-metrics']],
  ['s1', ['--etcd-snapshot-retention', '20'], 'etcd-snapshot-retention: 2', ['flag-applied:etcd-snapshot-retention']],
  ['s1', ['--etcd-snapshot-schedule-cron', '0 */6 * * *'], 'etcd-snapshot-schedule-cron: "0 */6 * * *"', []],
  ['s1', [], 'tls-san: [k3s.example]\ndebug: true\nnode-label: [a=b]', []],
  ['s1', ['--secrets-encryption'], '', ['flag-applied:secrets-encryption']],
  ['s1', ['--secrets-encryption', 'true'], 'secrets-encryption: true', []],
  ['s1', ['--datastore-endpoint', '********'], '', ['flag-applied:datastore-endpoint']],
  ['s1', ['--datastore-endpoint', '********'], 'datastore-endpoint: postgres://db', []],
  ['a1', [], 'node-ip: "fd00::1,ADDRESS"', []],
])('%s, started with %j, now has %j', (name, started, text, blockers) => {
  expect(names(restartChangesNothingElse(edited(name, started, text)))).toEqual(blockers)
})

test('a rollback may bring ServiceLB back only if it ran before the run', () => {
  const now = edited('s1', ['--disable', 'servicelb'], '')
  expect(names(manifestsKept(edited('s1', [], ''), now))).toEqual([])
  const planned = edited('s1', ['--disable', 'servicelb'], 'disable: [servicelb]')
  expect(names(manifestsKept(planned, now))).toEqual(['flag-applied:disable'])
})

test('a new cluster-init would turn SQLite into etcd', () => {
  const facts = edited('s1', [], 'cluster-init: true')
  for (const node of Object.values(facts.nodes)) node.etcd = null
  expect(names(restartChangesNothingElse(facts))).toEqual(['flag-applied:cluster-init'])
})

test.each([
  ['/etc/rancher/k3s/config.yaml', ['flag-applied:datastore-endpoint']],
  ['/etc/systemd/system/k3s.service.env', []],
])('a datastore that node-args lacks, in %s', (from, blockers) => {
  const facts = edited('s1', [], '')
  facts.nodes.s1.k3s.flags['datastore-endpoint'] = { value: '***', from }
  expect(names(restartChangesNothingElse(facts))).toEqual(blockers)
})

test.each(['disable-kube-proxy: true', 'service-cidr: 10.99.0.0/16'])(
  '%s, written in the trial, blocks the commit',
  (line) => {
    const facts = trialFacts()
    const key = line.split(':')[0]
    const files = [{ path: 'config.yaml', text: line }]
    facts.nodes.s1.k3s.flags[key] = effectiveFlags({ role: 'server', args: [], env: [], files }).flags[key]
    const step = commitChecks['trial-holds']({ inventory: keepInventory, facts: someFacts() })
    expect(names(step.check(facts))).toEqual([`flag-applied:${key}`])
  },
)

test('a rollback does not compare the flags of a node that it could not read', () => {
  const planned = edited('a1', ['--snapshotter', 'native'], '')
  expect(names(manifestsKept(planned, structuredClone(planned)))).toEqual(['flag-applied:snapshotter'])
  expect(names(manifestsKept(planned, { ...planned }))).toEqual([])
})
