/** What the person's values file would do if their own tool applied it, without what `migrate` adds. Pure. */

import { k3sValues, valuesAtEnd } from '../../cluster/values/ends.ts'
import { harmWithout, needs } from '../../cluster/values/needs.ts'
import { publishesNodes } from '../../cluster/values/node-addresses.ts'
import { isOn } from '../../cluster/values/paths.ts'
import { valueAt } from '../../cluster/values/value-checks.ts'
import type { Finding } from '../../engine/model.ts'
import type { PlanningContext } from '../../model/steps/declare.ts'
import { about } from '../../model/steps/finding.ts'

export const aloneCheck = about('values-alone', 'your values file can be applied as it is')

export function fileSafeAlone(context: PlanningContext): Finding[] {
  const { wanted } = context.inventory.cilium
  if (wanted === undefined) return []
  const [end, added] = [valuesAtEnd(context), k3sValues(context).map(({ path }) => path)]
  // `cilium.values` may give it, too.
  const isLacking = (path: string) =>
    added.includes(path) || (valueAt(wanted.values, path) === undefined && Boolean(valueAt(end, path)))
  const harm = harmWithout(
    Object.keys(needs)
      .filter(isLacking)
      .filter((path) => path !== 'defaultLBServiceIPAM' || publishesNodes(context.facts))
      .filter((path) => isOn(end, 'kubeProxyReplacement') || !path.startsWith('k8sService')),
  )
  if (harm === '') return [aloneCheck.fine('it lacks no value that the cluster needs')]
  const { kube, obstacles } = context.facts
  // K3s' Job does not read the file, so nothing applies it unless the owner has one of these tools.
  const mayBeApplied =
    context.inventory.cilium.install === 'helm' ||
    Object.keys(wanted.release).length > 0 ||
    kube.flux.length > 0 ||
    (obstacles?.argo.length ?? 0) > 0
  return [
    aloneCheck[mayBeApplied ? 'warns' : 'notes'](
      `${wanted.file} would harm the cluster if helm, Flux or Argo CD applied it as it is: ${harm}. The run adds these values to the release, not to your file`,
      'keep your tool from applying that file. After the run, migrate export FOLDER writes a complete copy',
    ),
  ]
}
