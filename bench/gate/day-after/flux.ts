/** Flux's own controllers, and a pod that serves charts. */
import { createHash } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { parseAllDocuments } from 'yaml'
import { yamlText } from '../../../src/base/yaml-text.ts'
import type { Lab } from '../../../src/lab/lab.ts'
import { deployment, namespace, service } from '../../../src/lab/scenarios/manifests.ts'
import { kubectl } from '../../../test/lab/support/default-k3s/ways.ts'
import { applyAndWait, web } from '../../in-place/workload.ts'
import { applyText, exportedText, ownFile, type PackedChart, type Tool } from './owner.ts'

const repository = { namespace: 'charts', name: 'charts' }

export const chartsUrl = 'http://charts.charts.svc.cluster.local.'

export interface ServedChart extends PackedChart {
  name: string
}

export function serveCharts(lab: Lab, charts: readonly ServedChart[]): Promise<void> {
  const files = charts.map(({ name, path, version }) => ({
    name,
    version,
    file: `${name}-${version}.tgz`,
    content: readFileSync(path),
  }))
  const versions = files.map(({ name, version, file, content }) => {
    const digest = createHash('sha256').update(content).digest('hex')
    return { apiVersion: 'v2', name, version, digest, urls: [file] }
  })
  const configMap = {
    apiVersion: 'v1',
    kind: 'ConfigMap',
    metadata: repository,
    data: { 'index.yaml': yamlText({ apiVersion: 'v1', entries: Object.groupBy(versions, ({ name }) => name) }) },
    binaryData: Object.fromEntries(files.map(({ file, content }) => [file, content.toString('base64')])),
  }
  const mounted = { workingDir: '/charts', volumeMounts: [{ name: 'charts', mountPath: '/charts' }] }
  const server = deployment(
    repository,
    web().map((container) => ({ ...container, ...mounted })),
  )
  Object(server.spec?.template).spec.volumes = [{ name: 'charts', configMap: { name: repository.name } }]
  const ports = [{ port: 80, targetPort: 8080 }]
  return applyAndWait(lab, [namespace(repository.namespace), configMap, server, service(repository, ports)])
}

/** @param manifests what `flux install --export` prints */
export async function installFlux(lab: Lab, manifests: string, charts: readonly PackedChart[]): Promise<void> {
  await applyText(lab, readFileSync(manifests, 'utf8'))
  await serveCharts(
    lab,
    charts.map((chart) => ({ name: 'cilium', ...chart })),
  )
  await kubectl(lab, '-n flux-system wait --for=condition=Available deployment --all --timeout=300s')
}

/** Applies the exported HelmRepository with the lab's address, and the owner's HelmRelease with the chart's version. */
export const withFlux: Tool = async (lab, operator, { version }) => {
  const [source, release] = ['flux.yaml', ownFile].map((name) =>
    parseAllDocuments(exportedText(operator, name))[0]?.toJS(),
  )
  source.spec.url = chartsUrl
  if (version !== operator.ciliumVersion) release.spec.chart.spec.version = version
  await applyText(lab, [source, release].map(yamlText).join('---\n'))
  for (const wanted of [`'jsonpath={.status.history[0].chartVersion}=${version}'`, 'condition=Ready'])
    await kubectl(lab, `-n kube-system wait helmrelease/cilium --for=${wanted} --timeout=420s`)
}
