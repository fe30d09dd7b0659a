/**
 * Plans examples/home with the whole values.yaml of a chart, as `helm show values` prints it, and a few edits.
 *   node bench/large-values.ts cilium-1.20.0.tgz    # 1.19 or later
 * Then it adds keys, to show how the time grows. Times are CPU time of this process, so helm's own is not in them.
 * It exits with 1 if helm does not run, if a plan is blocked, if the whole file gets other stages than its edits alone,
 * or if time grows with the square of the keys.
 */
import { readFileSync } from 'node:fs'
import { parseYaml, yamlText } from '../src/base/yaml-text.ts'
import { enforcesClusterPoliciesByDefault } from '../src/cluster/cilium/release-table.ts'
import { differences, type Values } from '../src/cluster/values/paths.ts'
import { mergeValues } from '../src/cluster/values/values.ts'
import { parseFacts } from '../src/collect/schema.ts'
import { isBlocking } from '../src/engine/model.ts'
import { inPackedChart } from '../src/inventory/chart-images.ts'
import { loadInventory, packedChart } from '../src/inventory/load.ts'
import { parseValuesFile } from '../src/inventory/values-file/parse.ts'
import { table } from '../src/report/table.ts'
import { choose, planFrom, withChart } from '../src/run/planning.ts'

const [path] = process.argv.slice(2)
if (path === undefined) throw new Error("name a chart's file: helm pull cilium --repo https://helm.cilium.io")
const inChart = (name: string): Values => parseYaml(inPackedChart(readFileSync(path), name) ?? '')
const home = loadInventory('examples/home/inventory.yaml', { checkFiles: false })
const saved = parseFacts(JSON.parse(readFileSync('examples/home/facts.json', 'utf8')), 'facts.json', '')
const version = String(inChart('Chart.yaml').version)

const edits = {
  kubeProxyReplacement: true,
  bpf: { masquerade: true },
  hubble: { relay: { enabled: true } },
  // From 1.21 on, the whole file says true, and so asks for a feature that the edits alone leave off.
  ...(enforcesClusterPoliciesByDefault(version) && { k8sClusterNetworkPolicy: { enabled: false } }),
}
const whole = mergeValues(inChart('values.yaml'), edits)
const withLabels = (count: number): Values =>
  mergeValues(whole, { podLabels: Object.fromEntries(Array.from({ length: count }, (_, at) => [`label${at}`, 'a'])) })

const failures = new Set<string>()

async function planned(values: Values, hasChart: boolean): Promise<{ cpuMs: number; outcome: string }> {
  const text = Buffer.from(yamlText(values))
  const before = process.cpuUsage()
  const own = {
    version,
    wanted: parseValuesFile(text, 'values.yaml'),
    ...(hasChart && { chart: packedChart(path ?? '') }),
  }
  const inventory = { ...home, cilium: { ...home.cilium, ...own } }
  const choice = await choose(inventory, undefined, {})
  const facts = await withChart(saved, inventory, choice)
  // Without helm, a plan is still made, but nothing has tried the chart's templates.
  if (hasChart && facts.chart?.renderedOn === undefined)
    throw new Error(`helm did not render the chart: ${facts.chart?.problems.join('; ')}`)
  const { steps, findings } = planFrom(facts, inventory, choice)
  const { user, system } = process.cpuUsage(before)
  const stages = steps.flatMap(({ stepId, phaseId }) => (stepId === phaseId ? stepId : []))
  const blockers = findings.filter(isBlocking).map(({ id }) => `blocked: ${id}`)
  for (const blocker of blockers) failures.add(`A plan is ${blocker}`)
  return { cpuMs: Math.round((user + system) / 1000), outcome: [...stages, ...blockers].join(' ') }
}

const rows = [['values', 'chart', 'keys', 'takes', 'stages']]
async function row(name: string, values: Values, hasChart: boolean): ReturnType<typeof planned> {
  const result = await planned(values, hasChart)
  rows.push([
    name,
    hasChart ? 'read' : 'unknown',
    `${differences({}, values).length}`,
    `${result.cpuMs} ms`,
    result.outcome,
  ])
  return result
}

for (const hasChart of [true, false]) {
  const [few, all] = [await row('the edits', edits, hasChart), await row('the whole file', whole, hasChart)]
  if (few.outcome !== all.outcome) failures.add('The whole file gets another plan than its edits alone.')
}
const [small, large] = [
  await row('with labels', withLabels(1000), false),
  await row('with labels', withLabels(7000), false),
]
// At 4 times the keys, linear work takes 4 times as long, and quadratic work 16 times.
if (large.cpuMs > 8 * small.cpuMs) failures.add('The time grows faster than the number of keys.')
console.log(table(rows, 160).join('\n'))
for (const failure of failures) console.error(failure)
if (failures.size > 0) process.exitCode = 1
