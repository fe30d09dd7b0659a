/** What the manual tells people to write and type, tried with the inventory that `init` writes for the cluster in examples/home. */
import { chmodSync, globSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { afterAll, expect, test } from 'vitest'
import { parse } from 'yaml'
import { rootCommand } from '../../src/cli/root-command.ts'
import { bestRelease } from '../../src/cluster/cilium/releases.ts'
import { isBlocking } from '../../src/engine/model.ts'
import { plan as makePlan } from '../../src/engine/planner.ts'
import { draftInventory, inventoryText } from '../../src/inventory/init/draft.ts'
import { loadInventory } from '../../src/inventory/load.ts'
import { familyOf, withAnswers } from '../../src/library/answers.ts'
import { askingSteps } from '../../src/library/for-engine.ts'
import { systemClock } from '../../src/run/connections.ts'
import { choose } from '../../src/run/planning.ts'
import { typed } from '../stored/samples.ts'

const read = (file: string) => readFileSync(file, 'utf8')
const facts = JSON.parse(read('examples/home/facts.json'))
// They were saved without the load balancers.
facts.balancers = { error: null, services: [], metalLb: null, pools: [], policies: [], isOperatorOff: false }

// The cluster answers with its saved facts. A person's steps find the kernel's default for their sysctl, and no workloads.
const saved = { problem: () => null, read: async () => facts }
const access = {
  nodes: { get: (name) => ({ name, run: async () => ({ kind: 'exited', code: 0, stdout: '7200', stderr: '' }) }) },
  kube: { list: async () => [] },
  clock: systemClock,
}

const folder = mkdtempSync(join(tmpdir(), 'recipes-'))
afterAll(() => rmSync(folder, { recursive: true }))
function put(name: string, text: string) {
  writeFileSync(join(folder, name), text, { mode: 0o600 })
  return join(folder, name)
}

const nodes = Object.values(facts.nodes).map(({ name, address, unit, host, k3s }) => ({
  name,
  role: unit.role,
  addresses: [address],
  kernel: host.kernel,
  kubernetes: k3s.version,
}))
const written = draftInventory(facts.cluster, nodes, [], bestRelease)

async function expectPlanned(recipe, file?: string, given = {}) {
  const cilium = { ...written.cilium, ...recipe.cilium }
  const inventory = loadInventory(put('inventory.yaml', inventoryText({ ...written, ...recipe, cilium })), {
    checkFiles: false,
  })
  const { runbook, options } = await choose(inventory, file, given)
  const own = askingSteps(runbook, options, facts).filter(({ question }) => question.isPlanned)
  const families = own.map(({ id }) => familyOf(id))
  const answered = await withAnswers(saved, { ...access, inventory }, own).read(families, 'all', null)
  const plan = makePlan(runbook, options, answered, { id: 'recipe', cluster: facts.cluster })
  expect(plan.findings.filter(isBlocking)).toEqual([])
  expect(plan.steps).not.toEqual([])
  return { plan, own }
}

const pages = ['README.md', ...globSync('docs/**/*.md').sort()]
const blocks = (language: string) =>
  pages.flatMap((page) =>
    [...read(page).matchAll(new RegExp(`^\`\`\`${language}\n(.*?)^\`\`\`$`, 'gms'))].map(([, text]) => ({
      page,
      text,
    })),
  )

test("the manual's inventory is the example, and has the Cilium that init writes", () => {
  expect(read('docs/inventory.md')).toContain(read('inventory/example.yaml'))
  expect(parse(read('inventory/example.yaml')).cilium).toEqual(written.cilium)
  // Its saved facts belong to one release.
  expect({ ...parse(read('examples/home/inventory.yaml')).cilium, version: written.cilium.version }).toEqual(
    written.cilium,
  )
})

test.each(blocks('yaml').filter(({ text }) => /^(cilium|ssh|k3s|probes):/.test(text)))(
  '$page: recipe %$ is planned',
  async ({ text }) => {
    const recipe = parse(text)
    const announces = recipe.cilium?.loadBalancerPool !== undefined
    put('cilium-values.yaml', `kubeProxyReplacement: true\nl2announcements: { enabled: ${announces} }`)
    put(`cilium-${written.cilium.version}.tgz`, '')
    await expectPlanned(recipe)
  },
)

test.each(blocks('ts').filter(({ text }) => /^import .*^export default/ms.test(text)))(
  '$page: runbook %$ is planned',
  ({ text }) => expectPlanned({}, put('ours.ts', text)),
)

test("the library's first example applies a values file, and runs a local script just before the switch", async () => {
  const first = (language: string) => blocks(language).find(({ page }) => page === 'docs/library.md').text
  put('ours.ts', first('ts'))
  put('cilium-values.yaml', 'kubeProxyReplacement: true')
  chmodSync(put('announce.sh', '#!/bin/sh\necho ran > "$0.out"\n'), 0o700)
  const { plan, own } = await expectPlanned(parse(first('yaml')))
  expect(plan.steps.map(({ stepId }) => stepId).join(' ')).toMatch(/ announce switch .* services-values /)
  const world = { ...access, inventory: { lifeboat: 's1' } }
  const task = { remainingMs: () => 60_000, signal: new AbortController().signal }
  await own[0].operation.apply(world, 'cluster', { before: false }, task)
  expect([read(join(folder, 'announce.sh.out')), await own[0].question.ask(world, 'cluster')]).toEqual(['ran\n', true])
})

test.each(globSync('examples/*.ts').filter((file) => read(file).includes('export default')))(
  '%s is planned',
  (file) => {
    const [, appUrl] = /--app-url (\S+)/.exec(read(file)) ?? []
    return expectPlanned({}, resolve(file), appUrl ? { appUrl } : {})
  },
)

test('every command in the manual exists, with its options', async () => {
  const root = await rootCommand(['fleet', 'lab', 'rehearse'])
  const lines = pages.flatMap((page) =>
    [
      ...read(page)
        .replace(/```text\n.*?```/gs, '')
        .matchAll(/(?:^ *|`)migrate ([a-z][^`#\n]*)/gm),
    ].map(([, line]) => line),
  )
  const wrong = lines.filter((line) => {
    const words = line.split(/ +/)
    let command = root
    for (const word of words)
      if (command?.commands.length) command = command.commands.find((one) => one.name() === word)
    const flags = command
      ?.createHelp()
      .visibleOptions(command)
      .flatMap(({ short, long }) => [short, long])
    return !flags || words.some((word) => word.startsWith('-') && !flags.includes(word))
  })
  expect(lines).toContain('rollback --to before-switch')
  expect(wrong).toEqual([])
})

test("the README's command shows a plan without a cluster", async () => {
  const [, command] = /^migrate (plan .*--facts .*)$/m.exec(read('README.md'))
  const { stdout } = await typed(command.split(' '))
  expect(stdout).toMatch(/^Plan \S+ for the cluster home-cluster$.*^Steps/ms)
})
