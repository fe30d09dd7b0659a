import { readFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { expect, test } from 'vitest'
import { runbookOf, runbooks } from '../../runbooks/runbooks.ts'
import { someFacts, someInventory } from '../support/some-facts.ts'

const page = (name: string) =>
  readFileSync(fileURLToPath(new URL(`../../docs/runbooks/${name}.md`, import.meta.url)), 'utf8')

/** Runbooks with parameters, each way once. */
const params: Record<string, readonly unknown[]> = {
  'k3s-flannel-to-cilium': [{ order: 'staged' }, { order: 'seed' }],
  'k3s-flannel-to-cilium-live': [{ policies: 'open' }, { policies: 'closed' }],
  'routing-mode-change': [{ to: 'native' }, { to: 'tunnel' }],
}

test.each(Object.keys(runbooks))('the page of %s names every step', (name) => {
  const runbook = runbookOf(name, someInventory)
  const steps = (params[name] ?? [{}]).flatMap((one) =>
    runbook.phases(runbook.parseParams(one), someFacts()).flatMap((phase) => phase.steps.map(({ id }) => id)),
  )
  const text = page(name)
  // Steps of a wave are named once, as "pods-N". Steps that act on rollback only are named together.
  const missing = steps
    .map((id) => id.replace(/-\d+$/, '-N'))
    .filter((id) => !/way-back|-back$/.test(id) && !text.includes(`\`${id}\``))
  expect([...new Set(missing)]).toEqual([])
})
