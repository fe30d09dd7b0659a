/** The exported files give Cilium to Argo CD, then to Flux, and back to K3s. */
import { X509Certificate } from 'node:crypto'
import { parse, parseAllDocuments } from 'yaml'
import { yamlText } from '../../../src/base/yaml-text.ts'
import { waitUntil } from '../../../src/lab/host.ts'
import type { Lab } from '../../../src/lab/lab.ts'
import type { Operator } from '../../../test/lab/support/default-k3s/operator.ts'
import { kubectl } from '../../../test/lab/support/default-k3s/ways.ts'
import { chartsUrl } from '../day-after/flux.ts'
import { applyText, exportedText, takeFromK3s } from '../day-after/owner.ts'
import type { Judged } from '../report.ts'
import { lastSync } from './argo.ts'

const inSystem = (lab: Lab, words: string): Promise<string> => kubectl(lab, `-n kube-system ${words}`)

export async function toArgo(lab: Lab, operator: Operator): Promise<void> {
  await takeFromK3s(lab, operator)
  const application = parse(exportedText(operator, 'argocd.yaml'))
  application.spec.source.repoURL = chartsUrl
  await applyText(lab, yamlText(application))
  await lastSync(lab, 'cilium')
}

/** The agent shows it before it asks for the client's. */
async function servedBy(lab: Lab, address: string): Promise<string | undefined> {
  const { stdout } = await lab.run(['timeout', '5', 'openssl', 's_client', '-connect', `${address}:4244`], {
    stdin: '',
  })
  return stdout.includes('BEGIN CERTIFICATE') ? new X509Certificate(stdout).serialNumber : undefined
}

/** Runs the CronJob as its schedule would. Argo CD then renders the chart again, and must find nothing to do. */
export async function renewsCertificates(lab: Lab): Promise<Judged> {
  const served = () => Promise.all(lab.nodes.map(({ address }) => servedBy(lab, address)))
  const [before, synced] = [await served(), await lastSync(lab, 'cilium')]
  if (before.includes(undefined)) return { problems: ['Hubble serves no certificate'] }
  await inSystem(lab, 'create job renewal --from=cronjob/hubble-generate-certs')
  const waitingFor = () => 'each agent to serve a new certificate'
  await waitUntil({ waitingFor, timeoutMs: 240_000, everyMs: 3_000 }, async () =>
    (await served()).every((one) => one !== undefined && !before.includes(one)) ? true : undefined,
  )
  await inSystem(lab, 'delete job renewal')
  // A relay that runs keeps its connections. Only a new one shows that the new certificates fit each other.
  await inSystem(lab, 'delete pod -l k8s-app=hubble-relay')
  await inSystem(lab, 'rollout status deployment hubble-relay --timeout=120s')
  return { problems: (await lastSync(lab, 'cilium')) === synced ? [] : ['Argo CD has synced Cilium again'] }
}

export async function toFlux(lab: Lab, operator: Operator): Promise<void> {
  await kubectl(lab, '-n argocd delete application cilium')
  const [source, release] = parseAllDocuments(exportedText(operator, 'flux.yaml')).map((one) => one.toJS())
  source.spec.url = chartsUrl
  await applyText(lab, [source, release].map(yamlText).join('---\n'))
  await inSystem(lab, 'wait helmrelease/cilium --for=condition=Ready --timeout=300s')
}

/** Flux uninstalls nothing for a HelmRelease that is suspended. */
export async function toK3s(lab: Lab, operator: Operator): Promise<void> {
  await inSystem(lab, `patch helmrelease cilium --type=merge -p '{"spec":{"suspend":true}}'`)
  await inSystem(lab, 'delete helmrelease/cilium helmrepository/cilium')
  const object = parse(exportedText(operator, 'helmchart.yaml'))
  // The Job runs on the host's network, without the cluster's DNS.
  object.spec.repo = `http://${await kubectl(lab, '-n charts get service charts -o jsonpath={.spec.clusterIP}')}`
  await inSystem(lab, 'delete job helm-install-cilium --ignore-not-found')
  await applyText(lab, yamlText(object))
  for (const wanted of ['create', 'condition=Complete'])
    await inSystem(lab, `wait job/helm-install-cilium --for=${wanted} --timeout=180s`)
}
