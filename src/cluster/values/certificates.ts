/** Who makes the certificates of Hubble and of the mesh's API server. Pure. */
import { type K3sValue, needed } from './needs.ts'
import { isOff, isOn, type Values } from './paths.ts'
import { valueAt } from './value-checks.ts'

const hubbleMethod = 'hubble.tls.auto.method'
const mesh = 'clustermesh.apiserver.tls.auto'

const isByHelm = (values: Values, path: string): boolean => (valueAt(values, path) ?? 'helm') === 'helm'
const hubbleHasOwn = (values: Values): boolean =>
  !['hubble.enabled', 'hubble.tls.enabled', 'hubble.tls.auto.enabled'].some((path) => isOff(values, path))

/** The chart's default. It makes new keys whenever it is rendered without a cluster, and otherwise never. */
export const helmMakesHubbles = (values: Values): boolean => hubbleHasOwn(values) && isByHelm(values, hubbleMethod)

/** Without the relay, nothing in the cluster uses them. */
export const relayWillExpire = (values: Values): boolean =>
  helmMakesHubbles(values) && isOn(values, 'hubble.relay.enabled')

export const expiry = {
  what: "Hubble's relay stops working when its certificates end, by default after 365 days, and helm never renews them",
  instead: `write ${hubbleMethod}: cronJob, which needs the image quay.io/cilium/certgen`,
}

/**
 * A relay that is switched on gets certificates that a CronJob renews. What is installed stays as it is, so that a finished move
 * stays finished.
 */
export function renewingValues(values: Values, installed: Values): K3sValue[] {
  if (!hubbleHasOwn(values) || valueAt(values, hubbleMethod) !== undefined) return []
  // Nodes that get the relay from a mirror or an archive may not reach the CronJob's image.
  const mayPull = valueAt(values, 'hubble.relay.image') === undefined || valueAt(values, 'certgen.image') !== undefined
  const isDue = relayWillExpire(values) && !isOn(installed, 'hubble.relay.enabled') && mayPull
  const hasCronJob = valueAt(installed, hubbleMethod) === 'cronJob'
  if (!isDue && !hasCronJob) return []
  const path = 'certgen.tolerations'
  const tolerations = hasCronJob ? valueAt(installed, path) : valueAt(values, 'hubble.relay.tolerations')
  const lacksThem = tolerations !== undefined && valueAt(values, path) === undefined
  return [needed(hubbleMethod, 'cronJob'), ...(lacksThem ? [needed(path, tolerations)] : [])]
}

/** Argo CD renders the chart without the cluster. Each of its syncs would replace the certificates that helm makes. */
export function steadyForArgo(values: Values): [path: string, value: string][] {
  const meshHasHelms =
    isOn(values, 'clustermesh.useAPIServer') && !isOff(values, `${mesh}.enabled`) && isByHelm(values, `${mesh}.method`)
  const changes: [string, string][] = helmMakesHubbles(values) ? [[hubbleMethod, 'cronJob']] : []
  if (meshHasHelms) changes.push([`${mesh}.method`, 'cronJob'])
  // The chart has a schedule only for Hubble. This is the same.
  if (meshHasHelms && !valueAt(values, `${mesh}.schedule`)) changes.push([`${mesh}.schedule`, '0 0 1 */4 *'])
  return changes
}
