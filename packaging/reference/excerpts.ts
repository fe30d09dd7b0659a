/** What the README quotes of the product. Each cut is marked. */
import { readFileSync } from 'node:fs'
import { planText } from '../../src/report/plan-text.ts'
import { choose, planFrom } from '../../src/run/planning.ts'
import { testedLine } from '../../src/run/tested-line.ts'
import { facts, inventory } from './home.ts'
import { fenced } from './markdown.ts'

/** All that the example's plan says before its steps. */
export async function planExcerpt(): Promise<string> {
  const plan = planFrom(facts, inventory, await choose(inventory, undefined, {}))
  const tested = testedLine({ plan, facts }, inventory)
  // Each plan has an id of its own.
  const lines = planText({ ...plan, id: '[…]' }, { colour: false, width: 120, verbose: false, tested }).split('\n')
  const stepsAt = lines.findIndex((line) => line.startsWith('Steps'))
  if (stepsAt < 0) throw new Error("the example's plan has no steps")
  return fenced('', [
    '$ migrate plan -i examples/home/inventory.yaml --facts examples/home/facts.json',
    ...lines.slice(0, stepsAt),
    '[… cut here: what each phase does and interrupts, and how many connections the policies newly block or allow]',
  ])
}

const runbook = 'runbooks/k3s-flannel-to-cilium-in-place.ts'

/** The phases `switch` and `trial` of the default move, with the comments that explain them. */
export function runbookExcerpt(): string {
  const text = readFileSync(new URL(`../../${runbook}`, import.meta.url), 'utf8')
  const [phases] = /^( *\/\/.*\n)* *phase\('switch'[\s\S]*?phase\('trial'[\s\S]*?\]\),$/m.exec(text) ?? []
  if (phases === undefined) throw new Error(`${runbook} lacks the phases "switch" and "trial", which the README quotes`)
  return fenced('ts', ['  // […]', phases, '  // […]'])
}
