/** Flux's own controllers, and a pod that serves them Cilium's charts. */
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

async function serveCharts(lab: Lab, charts: readonly PackedChart[]): Promise<void> {
  const ports = [{ port: 80, targetPort: 8080 }]
  await applyAndWait(lab, [namespace('charts'), deployment(repository, web()), service(repository, ports)])
  const put = (name: string, content: Buffer) =>
    kubectl(
      lab,
      `-n charts exec -i deployment/charts -- sh -c 'base64 -d >${name}' <<'END'\n${content.toString('base64')}\nEND`,
    )
  const entries = charts.map(async ({ path, version }) => {
    const [file, content] = [`cilium-${version}.tgz`, readFileSync(path)]
    await put(file, content)
    const digest = createHash('sha256').update(content).digest('hex')
    return { apiVersion: 'v2', name: 'cilium', version, digest, urls: [file] }
  })
  await put('index.yaml', Buffer.from(yamlText({ apiVersion: 'v1', entries: { cilium: await Promise.all(entries) } })))
}

/** @param manifests what `flux install --export` prints */
export async function installFlux(lab: Lab, manifests: string, charts: readonly PackedChart[]): Promise<void> {
  await applyText(lab, readFileSync(manifests, 'utf8'))
  await serveCharts(lab, charts)
  await kubectl(lab, '-n flux-system wait --for=condition=Available deployment --all --timeout=300s')
}

/** Applies the exported HelmRepository with the lab's address, and the owner's HelmRelease with the chart's version. */
export const withFlux: Tool = async (lab, operator, { version }) => {
  const [source, release] = ['flux.yaml', ownFile].map((name) =>
    parseAllDocuments(exportedText(operator, name))[0]?.toJS(),
  )
  source.spec.url = 'http://charts.charts.svc.cluster.local.'
  if (version !== operator.ciliumVersion) release.spec.chart.spec.version = version
  await applyText(lab, [source, release].map(yamlText).join('---\n'))
  for (const wanted of [`'jsonpath={.status.history[0].chartVersion}=${version}'`, 'condition=Ready'])
    await kubectl(lab, `-n kube-system wait helmrelease/cilium --for=${wanted} --timeout=420s`)
}
