/** Asks helm about every set of values, and the API about what they need, before a plan is made. */

import { z } from 'zod'
import type { KubeApi } from '../../access/kube/api.ts'
import { readChart } from '../../access/kube/read.ts'
import type { Nodes } from '../../access/ssh/node.ts'
import { FailedError, MigrateError, messageOf } from '../../base/errors.ts'
import { parseJson } from '../../base/nesting.ts'
import type { Ended } from '../../base/program.ts'
import { parseYaml, yamlText } from '../../base/yaml-text.ts'
import { type ChartKeys, keysOfChart, keysOnTheWay, keyWith, unreadKeys } from '../../cluster/chart/chart-keys.ts'
import { type Helm, helmHere, helmOn } from '../../cluster/chart/helm.ts'
import { readManifests } from '../../cluster/chart/manifests.ts'
import { type ChartFacts, chartSchema, type Rendering } from '../../cluster/values/chart-facts.ts'
import { lookUp } from '../../cluster/values/chart-objects.ts'
import { sha256 } from '../../engine/json.ts'
import { readOwnFile } from '../../engine/own-file.ts'
import { isHarmlessFlag } from '../../inventory/harmless-values.ts'
import type { Marks } from '../../inventory/marks.ts'
import type { ChartSource, Inventory } from '../../inventory/schema.ts'
import type { Facts } from '../../model/facts/facts.ts'
import {
  hidden,
  inventoryWithoutSecrets,
  marksOf,
  messageWithoutSecrets,
  parsedYaml,
  withSecrets,
} from '../../model/facts/secrets.ts'
import { nodesOfRole } from '../../model/steps/step.ts'
import type { World } from '../../model/steps/world.ts'
import { toLookUp } from './chart-needs.ts'
import { type ValueSet, valueSets } from './value-sets.ts'

type Cluster = Pick<World, 'nodes' | 'kube'>

/** The chart refuses a ServiceMonitor without it. Where the cluster's APIs were not read, a finding says so instead. */
const assumedApis = ['monitoring.coreos.com/v1']

/**
 * The facts, with what helm says about the values that they lack. No absent helm, chart or network makes it throw.
 * @param cluster absent for saved facts: then no host is contacted
 */
export async function withRenderings(facts: Facts, inventory: Inventory, cluster?: Cluster): Promise<Facts> {
  const context = { inventory: inventoryWithoutSecrets(inventory), facts }
  const before = valueSets(context)
  if (before.every(({ rendering }) => rendering !== undefined)) return facts
  const apiVersions = cluster ? await servedApis(cluster.kube) : facts.chart?.apiVersions
  const known = { renderings: {}, ...(apiVersions && { apiVersions }) }
  const { chart } = inventory.cilium
  if ('repo' in chart && !cluster)
    return { ...facts, chart: { ...known, problems: ['a plan from saved facts downloads no chart'] } }

  const installed = cluster && facts.kube.cilium.chart && (await readChart(cluster.kube))?.values
  const marks = marksOf(inventory)
  const textOf = (set: ValueSet) => realText(set, marks, installed ?? '')
  const args = [
    'template',
    'cilium',
    '--namespace',
    'kube-system',
    '--values',
    '-',
    ...(facts.kube.version === null ? [] : [`--kube-version=${facts.kube.version}`]),
    `--api-versions=${(apiVersions ?? assumedApis).join(',')}`,
  ]
  const edits = await configEdits(facts, cluster?.kube)
  const onServer = cluster && helmOnServer(facts, cluster.nodes)
  const problems: string[] = []
  let read: Omit<ChartFacts, 'problems'> = known
  for (const helm of onServer ? [helmHere, onServer] : [helmHere]) {
    try {
      const packed = await packedChart(chart, before[0]?.version ?? '', helm)
      const keys = keysOfChart(packed)
      // The stages depend on the chart's keys and defaults. A chart file tells them also without helm.
      read = { ...known, ...(keys && { keys: keysOnTheWay(context, keys, marks) }) }
      const sets = valueSets({ ...context, facts: { ...facts, chart: { ...read, problems: [] } } })
      const texts = sets.map(textOf)
      const answers = await answersOf(helm, args, packed, texts)
      const renderings = Object.fromEntries(
        answers.map((one, at) => [sets[at]?.digest, renderingOf(one, sets[at]?.values, texts[at] ?? '', keys, edits)]),
      )
      return { ...facts, chart: { ...read, problems: [], renderings, renderedOn: helm.where } }
    } catch (error) {
      if (!(error instanceof MigrateError)) throw error
      problems.push(`${helm.where}: ${before.map(textOf).reduce(messageWithoutSecrets, messageOf(error))}`)
    }
  }
  if (onServer === null) problems.push("no server has K3s' image klipper-helm")
  return { ...facts, chart: { ...read, problems } }
}

type Edits = Record<string, string | undefined>

/** What was set by hand in cilium-config. The facts hide most of its values, so only the API has them. */
async function configEdits({ kube: { cilium } }: Facts, kube: KubeApi | undefined): Promise<Edits> {
  const { config, editedKeys = [] } = cilium
  const isHidden = editedKeys.some((key) => config?.[key] === hidden)
  const real = isHidden && (await kube?.get({ apiVersion: 'v1', kind: 'ConfigMap' }, 'cilium-config', 'kube-system'))
  return Object.fromEntries(editedKeys.map((key) => [key, Object(real ? real.data : config)[key]]))
}

/** The facts, with what the cluster has of the objects that the values need. */
export async function withNeeded(facts: Facts, inventory: Inventory, kube: KubeApi): Promise<Facts> {
  const sets = valueSets({ inventory: inventoryWithoutSecrets(inventory), facts })
  return { ...facts, needed: await lookUp(kube, toLookUp(sets)) }
}

/** The facts may be a plan's, and have a server that has left the inventory since. */
export const helmOnServer = (facts: Facts, nodes: Nodes): Helm | null =>
  nodesOfRole(facts, 'server')
    .filter((name) => nodes.names.includes(name))
    .map((name) => facts.nodes[name] && helmOn(nodes.get(name), facts.nodes[name]))
    .find(Boolean) ?? null

/** One line. The chart parses some secrets, such as a CA's key. A secret that is in no source stays a mark. */
function realText({ values }: ValueSet, marks: Marks, installed: string): string {
  const line = (real: unknown) =>
    JSON.stringify(real).replace(
      /[\u007f-\u009f\u2028\u2029\ufeff]/g,
      (one) => `\\u${one.charCodeAt(0).toString(16).padStart(4, '0')}`,
    )
  try {
    return line(parseYaml(withSecrets(yamlText(values), marks, [installed])))
  } catch (error) {
    if (error instanceof FailedError) return line(values)
    throw error
  }
}

async function packedChart(chart: ChartSource, version: string, helm: Helm): Promise<Uint8Array> {
  if ('repo' in chart) return await helm.pull(chart.repo, version)
  const packed = await readOwnFile(chart.path).catch(() => null)
  if (packed === null || sha256(packed) !== chart.sha256) throw new FailedError("the chart's file can't be read")
  return packed
}

async function answersOf(helm: Helm, args: string[], packed: Uint8Array, values: string[]): Promise<Ended[]> {
  const answers = await helm.each(args, packed, values)
  // A helm that fails without any values, because it is too old or the file is no chart, has not judged these.
  const [plain] = answers.some(({ code }) => code === 0) ? [] : await helm.each(args, packed, ['{}'])
  if (plain !== undefined && plain.code !== 0) throw new FailedError(wordsOf(plain))
  return answers
}

function renderingOf(
  answer: Ended,
  masked: unknown,
  real: string,
  keys: ChartKeys | undefined,
  edits: Edits,
): Rendering {
  if (answer.code > 1) throw new FailedError(`helm exited with ${answer.code}`)
  const { agent, references, ports, ...manifests } = readManifests(answer.stdout, edits)
  const values = parsedYaml(real)
  const flags = Object.fromEntries(
    Object.entries(agent?.flags ?? {}).map(([flag, text]) => [flag, isHarmlessFlag(flag, text) ? text : hidden]),
  )
  return {
    refusal: answer.code === 0 ? null : messageWithoutSecrets(wordsOf(answer), real).slice(0, 2000),
    ...manifests,
    references: references.map((one) => ({ ...one, ...keyWith(one.object.name, values, keys) })),
    ports: ports.map((one) => ({ ...one, ...keyWith(one.port, values, keys) })),
    ...(agent && { agent: { ...agent, flags } }),
    unread: keys === undefined ? [] : unreadKeys(keys, masked).slice(0, 100),
  }
}

/** helm's error, without its warnings before it and its hint after it. */
const wordsOf = ({ stderr }: Ended): string =>
  stderr
    .slice(Math.max(0, stderr.search(/^Error: /m)))
    .replace(/^Error: (execution error at \(.*?\): )?/, '')
    .replace(/\s*Use --debug flag.*/s, '')
    .trim()

const groups = z.object({ groups: z.array(z.object({ versions: z.array(z.object({ groupVersion: z.string() })) })) })

/** undefined: the API did not tell. */
async function servedApis(kube: KubeApi): Promise<string[] | undefined> {
  try {
    const all = groups.parse(parseJson((await kube.raw('/apis')).body)).groups.flatMap(({ versions }) => versions)
    return chartSchema.shape.apiVersions.parse(all.map(({ groupVersion }) => groupVersion).sort())
  } catch {
    return undefined
  }
}
