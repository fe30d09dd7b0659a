/** The owner changes values past `migrate`. Each file of `migrate export` must still render what is installed. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { parse, parseAllDocuments } from 'yaml'
import { yamlText } from '../../../src/base/yaml-text.ts'
import { waitUntil } from '../../../src/lab/host.ts'
import type { Lab } from '../../../src/lab/lab.ts'
import type { Operator } from '../../../test/lab/support/default-k3s/operator.ts'
import { kubectl } from '../../../test/lab/support/default-k3s/ways.ts'
import { mustHelm } from '../clients.ts'
import type { Judged } from '../report.ts'
import { applyText, ownFile } from './owner.ts'

type Rendered = Record<string, unknown>

const objectsIn = (manifest: string): Rendered =>
  Object.fromEntries(
    parseAllDocuments(manifest)
      .flatMap((document) => document.toJS() ?? [])
      .map((one) => [[one.kind, one.metadata.namespace, one.metadata.name].join('/'), one]),
  )

const differing = (one: Rendered, other: Rendered): string[] =>
  Object.keys({ ...one, ...other }).filter((name) => !isDeepStrictEqual(one[name], other[name]))

function releasesIn(folder: string): Record<string, { version: unknown; values: string }> {
  const text = (name: string) => readFileSync(join(folder, name), 'utf8')
  const forFlux = (name: string) => {
    const { chart, values } = Object(parseAllDocuments(text(name)).at(-1)?.toJS()).spec
    return { version: chart.spec.version, values: yamlText(values) }
  }
  const { version, valuesContent } = parse(text('helmchart.yaml')).spec
  return {
    'values.yaml': { version: /^# .* chart (\S+)/.exec(text('values.yaml'))?.[1], values: text('values.yaml') },
    'helmchart.yaml': { version, values: valuesContent },
    'flux.yaml': forFlux('flux.yaml'),
    [ownFile]: forFlux(ownFile),
  }
}

export function exportChecks(lab: Lab, operator: Operator, chart: string): (() => Promise<Judged>)[] {
  const folder = join(operator.home, 'compared')
  const helm = (args: string[], stdin?: string) => mustHelm(lab, operator, args, stdin)
  const manifest = () => helm(['get', 'manifest', 'cilium'])
  const newest = async (): Promise<{ revision: number; status: string }> =>
    JSON.parse(await helm(['history', 'cilium', '--max=1', '--output=json']))[0]

  async function throughK3s(text: string): Promise<void> {
    const before = await newest()
    await applyText(lab, text)
    const waitingFor = () => "K3s' Job to upgrade the release"
    await waitUntil({ waitingFor, timeoutMs: 300_000, everyMs: 2_000 }, async () => {
      const { revision, status } = await newest()
      return (revision > before.revision && status === 'deployed') || undefined
    })
    await kubectl(lab, '-n kube-system wait --for=condition=Complete job/helm-install-cilium --timeout=120s')
  }

  /** @param mark what the change has added to the release */
  async function rendersInstalled(mark: string): Promise<Judged> {
    await operator.must('export', folder)
    const installed = await manifest()
    const problems = installed.includes(mark) ? [] : ['helm has not installed the change']
    // With the server, the chart finds the certificates that it has made.
    const template = ['template', 'cilium', chart, '--values=-', '--no-hooks', '--is-upgrade', '--dry-run=server']
    for (const [file, { version, values }] of Object.entries(releasesIn(folder))) {
      if (version !== operator.ciliumVersion) problems.push(`${file} names the version ${version}`)
      const others = differing(objectsIn(installed), objectsIn(await helm(template, values)))
      problems.push(...others.map((name) => `${file} renders another ${name}`))
    }
    return { problems: problems.map((problem) => `${mark}: ${problem}`) }
  }

  async function afterChartConfig(): Promise<Judged> {
    const spec = { failurePolicy: 'abort', valuesContent: 'annotations: {first: by-chart-config}' }
    const metadata = { name: 'cilium', namespace: 'kube-system' }
    await throughK3s(yamlText({ apiVersion: 'helm.cattle.io/v1', kind: 'HelmChartConfig', metadata, spec }))
    return await rendersInstalled('by-chart-config')
  }
  async function afterHelmUpgrade(): Promise<Judged> {
    await helm(['upgrade', 'cilium', chart, '--reuse-values', '--set=annotations.second=by-helm-upgrade'])
    return await rendersInstalled('by-helm-upgrade')
  }
  async function backToK3s(): Promise<Judged> {
    const before = objectsIn(await manifest())
    await throughK3s(readFileSync(join(folder, 'helmchart.yaml'), 'utf8'))
    return { problems: differing(before, objectsIn(await manifest())).map((name) => `helmchart.yaml changed ${name}`) }
  }
  return [afterChartConfig, afterHelmUpgrade, backToK3s]
}
