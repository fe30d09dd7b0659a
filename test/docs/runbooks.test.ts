import { readFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { expect, test } from 'vitest'
import { runbooks } from '../../runbooks/runbooks.ts'
import { duration } from '../../src/base/duration.ts'
import { tables } from '../../src/library/builtin.ts'
import * as exported from '../../src/library/steps.ts'
import { runbookOf } from '../../src/run/chosen-runbook.ts'
import { someFacts, someInventory } from '../support/some-facts.ts'

const page = (name: string) =>
  readFileSync(fileURLToPath(new URL(`../../docs/runbooks/${name}.md`, import.meta.url)), 'utf8')

/** Runbooks with parameters, each way once. */
const params: Record<string, readonly unknown[]> = {
  'k3s-flannel-to-cilium': [{ order: 'staged' }, { order: 'flannel-first' }],
  'k3s-flannel-to-cilium-live': [{ policies: 'open' }, { policies: 'closed' }],
  'routing-mode-change': [{ to: 'native' }, { to: 'tunnel' }],
}

/** Of your-cilium, only the stages: the move has a page of its own. */
function stepsOfStages() {
  const values = {
    kubeProxyReplacement: true,
    bpf: { masquerade: true },
    routingMode: 'native',
    autoDirectNodeRoutes: true,
    loadBalancer: { mode: 'dsr' },
  }
  const wanted = { file: 'values.yaml', values, lines: {}, release: {} }
  const runbook = runbookOf('your-cilium', { ...someInventory, cilium: { ...someInventory.cilium, wanted } })
  const phases = runbook.phases({}, someFacts())
  return phases
    .slice(phases.findIndex(({ id }) => id === 'move'))
    .flatMap((phase) => phase.steps.map((step) => ({ ...step, id: step.id.replace(`${phase.id}-`, 'STAGE-') })))
}

function stepsOf(name: string) {
  if (name === 'your-cilium') return [stepsOfStages()]
  const runbook = runbookOf(name, someInventory)
  return (params[name] ?? [{}]).map((one) =>
    runbook.phases(runbook.parseParams(one), someFacts()).flatMap((phase) => phase.steps),
  )
}

test.each(Object.keys(runbooks))('the measurements list each outage that %s announces', (name) => {
  const rows = page('../measurements').split('\n')
  const missing = stepsOf(name).flatMap((steps) =>
    steps.flatMap((step) => {
      if (!('outage' in step) || step.outage === undefined) return []
      const id = step.id.replace(/-\d+$/, '-N')
      const waves = steps.filter((one) => one.id.startsWith('on-cilium-')).length
      const { expectedMs } = step.outage
      const time = id === 'on-cilium-N' ? `${duration(expectedMs / waves)} for each wave` : duration(expectedMs)
      return rows.some((row) => row.includes(`\`${id}\``) && row.endsWith(`| ${time} |`)) ? [] : `${id}: ${time}`
    }),
  )
  expect(missing).toEqual([])
})

test.each(Object.keys(runbooks))('the page of %s names every step', (name) => {
  const steps = stepsOf(name).flatMap((steps) => steps.map(({ id }) => id))
  const text = page(name)
  // Steps of a wave are named once, as "pods-N".
  const missing = steps.map((id) => id.replace(/-\d+$/, '-N')).filter((id) => !text.includes(`\`${id}\``))
  expect([...new Set(missing)]).toEqual([])
})

test('docs/steps.md has every export, and every built-in step with its options', () => {
  const text = page('../steps')
  for (const name of Object.keys(exported)) expect(text).toContain(`| \`${name}(`)
  const rows = [...text.slice(text.indexOf('## Steps')).matchAll(/^\| `([\w-]+?)(?:-N)?` \|.*\|(.*)\|$/gm)]
  expect(Object.fromEntries(rows.map(([, id, options]) => [id, options.match(/\w+/g) ?? []]))).toEqual(
    Object.fromEntries(
      tables.flatMap(Object.entries).map(([id, { options }]) => [id, Object.keys(options?.shape ?? {})]),
    ),
  )
})
