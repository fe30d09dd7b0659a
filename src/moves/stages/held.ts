/** The values that the release has while a stage, or its undo, goes from node to node. Pure. */
import { parseYaml, rewritten } from '../../base/yaml-text.ts'
import { hasEnvoyPods } from '../../cluster/values/datapath.ts'
import { isOn, type Values, withValue } from '../../cluster/values/paths.ts'
import { heldBack } from '../../cluster/values/routing-values.ts'
import { valueAt } from '../../cluster/values/value-checks.ts'

const slicesKey = 'enable-cilium-endpoint-slice'

/** Whether the operator writes CiliumEndpointSlices, and the agents learn of pods only from those. */
export const hasSlices = (values: Values): boolean =>
  ['ciliumEndpointSlice.enabled', 'enableCiliumEndpointSlice', `extraConfig.${slicesKey}`].some((path) =>
    isOn(values, path),
  )

/**
 * No agent and no Envoy restarts by itself with these values. The operator can't be held back so, and deletes all slices if it
 * starts without them (operator/endpointslicegc/gc.go). So it keeps their flag until the last agent has stopped reading them.
 * @param from what the nodes run so far
 */
export function heldValues(from: Values, to: string, mark: string): string {
  const text = heldBack(to, mark)
  let values: Values = parseYaml(text)
  if (hasEnvoyPods(values)) values = withValue(values, 'envoy.updateStrategy.type', 'OnDelete')
  if (hasSlices(from) && !hasSlices(values)) {
    const args = new Set([valueAt(values, 'operator.extraArgs') ?? [], `--${slicesKey}=true`].flat())
    values = withValue(values, 'operator.extraArgs', [...args])
  }
  return rewritten(text, values)
}
