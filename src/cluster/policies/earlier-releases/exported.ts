/** The corrections that a cluster has, as a file for Git. */
import type { KubeApi, KubeObject } from '../../../access/kube/api.ts'
import { correctionLabel } from '../../../access/kube/correction.ts'
import { tolerating } from '../../../access/kube/errors.ts'
import { yamlText } from '../../../base/yaml-text.ts'
import { ciliumNetworkPolicy, networkPolicy } from '../manifests.ts'

/** Without what the API and other tools have added. Empty: there are none. */
export async function exportedCorrections(kube: KubeApi): Promise<string> {
  const objects: KubeObject[] = []
  for (const kind of [networkPolicy, ciliumNetworkPolicy])
    await tolerating(404, async () => {
      const found = await kube.list(kind, { labelSelector: `${correctionLabel} in (added,edited)` })
      for (const { metadata, spec, specs } of found) {
        const { name, namespace = '', labels = {} } = metadata
        objects.push({ ...kind, metadata: { name, namespace, labels }, spec, specs })
      }
    })
  return objects.map(yamlText).join('---\n')
}
