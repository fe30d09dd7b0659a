/** What the cluster's owner has, and types: a HelmRelease for Flux, and helm in the place of Flux's controllers. */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { parse, stringify } from 'yaml'
import { z } from 'zod'
import type { Lab } from '../../../src/lab/lab.ts'
import type { Operator } from '../../../test/lab/support/default-k3s/operator.ts'
import { addressesOfServers, kubeconfigOf, onNode, serverOf } from '../../../test/lab/support/lab-access.ts'
import { helm } from '../../../test/setup/tools.ts'
import type { Services } from '../result.ts'

export const ownFile = 'cilium-release.yaml'
const exported = ({ home }: Operator) => join(home, 'exported')

/**
 * The values of a published guide: the API's address, its port, and one operator. Applied as they are, they cut the
 * nodes off from each other. With the chart's empty address and no kube-proxy, no pod gets ready after a boot.
 */
export function helmRelease(lab: Lab, version: string, services: Services): string {
  const api =
    services === 'kube-proxy'
      ? { k8sServiceHost: addressesOfServers(lab)[0], k8sServicePort: 6443 }
      : { kubeProxyReplacement: true, k8sServiceHost: '', k8sServicePort: '' }
  const chart = { chart: 'cilium', version, sourceRef: { kind: 'HelmRepository', name: 'cilium' } }
  // The lab has no image of Envoy.
  const values = { ...api, operator: { replicas: 1 }, envoy: { enabled: false } }
  return stringify({
    apiVersion: 'helm.toolkit.fluxcd.io/v2',
    kind: 'HelmRelease',
    metadata: { name: 'cilium', namespace: 'kube-system' },
    spec: { interval: '1h', chart: { spec: chart }, values },
  })
}

/** Runs `migrate export`, and then the commands that it prints. */
export async function takeFromK3s(lab: Lab, operator: Operator): Promise<void> {
  const said = await operator.must('export', exported(operator))
  console.log(said)
  const commands = said.match(/^ +kubectl .*$/gm)
  if (commands === null) throw new Error('export printed no command')
  await onNode(lab, serverOf(lab), ['set -e', ...commands].join('\n'))
}

const releaseSchema = z.object({ spec: z.object({ values: z.looseObject({}) }) })

/** Upgrades the release as Flux does: to this chart, with no values but those of the file that `export` gave back. */
export async function applyOwnFile(lab: Lab, operator: Operator, chart: string): Promise<void> {
  const { values } = releaseSchema.parse(parse(readFileSync(join(exported(operator), ownFile), 'utf8'))).spec
  const KUBECONFIG = join(operator.home, 'kubeconfig')
  const kubeconfig = (await kubeconfigOf(lab)).replace('127.0.0.1', addressesOfServers(lab)[0] ?? '')
  writeFileSync(KUBECONFIG, kubeconfig, { mode: 0o600 })
  const flags = ['--namespace=kube-system', '--reset-values', '--values=-', '--wait']
  const options = { stdin: stringify(values, { version: '1.1' }), env: { KUBECONFIG } }
  const { code, stderr } = await lab.run([helm, 'upgrade', 'cilium', chart, ...flags], options)
  if (code !== 0) throw new Error(`helm upgrade ended with ${code}: ${stderr}`)
}
