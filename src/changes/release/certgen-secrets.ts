/** The Secrets that the chart's Job `hubble-generate-certs` makes. They are not part of helm's release. */
import { z } from 'zod'
import type { KubeApi } from '../../access/kube/api.ts'
import { parseYaml } from '../../base/yaml-text.ts'
import { helmMakesHubbles } from '../../cluster/values/certificates.ts'

const secret = { apiVersion: 'v1', kind: 'Secret' }
const namespace = 'kube-system'
const names = [
  'cilium-ca',
  ...['server', 'relay-client', 'relay-server', 'metrics-server', 'ui-client'].map((part) => `hubble-${part}-certs`),
]
const writers = z.object({ managedFields: z.array(z.object({ manager: z.string().nullish() })).default([]) })

/** A CA that the owner has brought has the same name. The Job only reads that one. */
async function madeByCertgen(kube: KubeApi): Promise<string[]> {
  const found = await Promise.all(names.map((name) => kube.get(secret, name, namespace)))
  return found.flatMap((one) =>
    one && writers.parse(one.metadata).managedFields.some(({ manager }) => manager === 'cilium-certgen')
      ? one.metadata.name
      : [],
  )
}

/** With values that let helm make them, as in the undo of a stage, helm refuses Secrets that it does not own. */
export async function giveCertificatesToHelm(kube: KubeApi, values: string): Promise<void> {
  if (!helmMakesHubbles(parseYaml(values) ?? {})) return
  const metadata = {
    labels: { 'app.kubernetes.io/managed-by': 'Helm' },
    annotations: { 'meta.helm.sh/release-name': 'cilium', 'meta.helm.sh/release-namespace': namespace },
  }
  for (const name of await madeByCertgen(kube)) await kube.patch(secret, name, namespace, { metadata })
}

export async function deleteCertificates(kube: KubeApi): Promise<void> {
  for (const name of await madeByCertgen(kube)) await kube.delete(secret, name, namespace)
}
