import { mkdtempSync, readdirSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, test, vi } from 'vitest'
import { parse, parseAllDocuments } from 'yaml'
import { migrate } from '../../../src/cli/root-command.ts'
import { alerts } from '../../../src/evidence/watch/alerts.ts'
import { panels } from '../../../src/evidence/watch/dashboard.ts'
import { watchFiles } from '../../../src/evidence/watch/files.ts'

const textOf = (name: string) => watchFiles().find((file) => file.name === name)?.text ?? ''
const metricsIn = (text: string) => new Set(text.match(/cni_migrate_\w+/g))

test('each metric that is measured is shown, and nothing else', () => {
  const shown = panels.flatMap(({ queries }) => queries.map(({ expr }) => expr)).join('\n')
  expect([...metricsIn(shown)].sort()).toEqual([...metricsIn(textOf('watch.yaml'))].sort())
  for (const metric of metricsIn(alerts.map(({ expr }) => expr).join('\n'))) expect(shown).toContain(metric)
})

test('the pod that connects has the policy, and the name by which an alert knows it', () => {
  const objects = parseAllDocuments(textOf('watch.yaml')).map((one) => one.toJS())
  const policy = objects.find(({ kind }) => kind === 'NetworkPolicy')
  const pods = objects.filter(({ kind }) => kind === 'DaemonSet')
  const guarded = pods.filter(
    ({ spec }) => spec.template.metadata.labels.app === policy.spec.podSelector.matchLabels.app,
  )
  expect(guarded.map(({ spec }) => spec.template.spec.hostNetwork)).toEqual([undefined])
  const [{ metadata }] = guarded
  expect(alerts[0]?.expr).toContain(`workload="${metadata.namespace}/${metadata.name}"`)
})

test('Kubernetes replaces nothing in the scripts', () => {
  // It turns $$ into $. References to variables that the container lacks stay as they are.
  expect(textOf('watch.yaml')).not.toContain('$$')
})

test('kube-prometheus-stack gets the same alerts and dashboard', () => {
  const [rules, dashboard] = parseAllDocuments(textOf('kube-prometheus-stack.yaml')).map((one) => one.toJS())
  expect(rules.spec).toEqual(parse(textOf('alerts.yaml')))
  expect(dashboard.data['cni-migrate.json']).toBe(textOf('dashboard.json'))
})

test('migrate watch writes the files into a new folder, without an inventory', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'watch-'))
  using print = vi.spyOn(process.stdout, 'write').mockReturnValue(true)
  expect(await migrate(['watch', join(folder, 'home/monitoring')])).toBe(0)
  const files = readdirSync(join(folder, 'home/monitoring'))
  rmSync(folder, { recursive: true })
  expect(files.sort()).toEqual(['alerts.yaml', 'dashboard.json', 'kube-prometheus-stack.yaml', 'watch.yaml'])
  for (const file of files) expect(print.mock.calls.join('')).toContain(file)
})
