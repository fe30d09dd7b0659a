/** Which changes of values leave the way of packets as it is. Every other change is a stage of its own, or not tested. */
import { isDeepStrictEqual } from 'node:util'
import { isNative } from '../../cluster/values/ends.ts'
import { changesRead } from '../../cluster/values/ignored-keys.ts'
import { differences, isOn, isSameValue, isUnder, taken, type Values } from '../../cluster/values/paths.ts'
import { differOnlyInLink } from '../../cluster/values/portmap-link.ts'
import { inForce, isUsuallyOff } from '../../cluster/values/usual-defaults.ts'
import { valueAt } from '../../cluster/values/value-checks.ts'
import { keysKnown } from '../../cluster/values/written.ts'
import type { PlanningContext } from '../../model/steps/declare.ts'
import { routesDirectly, type Stage, type StageContext, type StageDefinition, servesServices } from './stage.ts'

/** How the chart's pods are run and watched, and what the move sets and Cilium then finds by itself. */
const harmless = [
  'image',
  'imagePullSecrets',
  'resources',
  'initResources',
  'priorityClassName',
  'tolerations',
  'securityContext',
  'annotations',
  'podAnnotations',
  'podLabels',
  'commonLabels',
  'updateStrategy',
  'envoy.updateStrategy',
  'rollOutCiliumPods',
  'operator',
  'prometheus',
  'dashboards',
  'debug',
  'k8sClientRateLimit',
  'secretsNamespaceAnnotations',
  'k8sServiceHost',
  'k8sServicePort',
  // One way to the API must come when the other goes.
  'k8sServiceHostRef',
  'k8s.apiServerURLs',
  'cni.exclusive',
  'cni.uninstall',
  'serviceAccounts',
  'scheduling',
  'pprof',
  'logSystemLoad',
  'bpf.monitorAggregation',
  'bpf.monitorInterval',
  'bpf.monitorFlags',
  'monitor.aggregation',
  'monitor.aggregationInterval',
  'monitor.aggregationFlags',
  'bpf.events',
  'startupProbe',
  'livenessProbe',
  'readinessProbe',
  'minReadySeconds',
  'terminationGracePeriodSeconds',
  'podSecurityContext',
  'cni.resources',
  'k8sClientExponentialBackoff',
  'configDriftDetection',
  'certgen',
  'disableEnvoyVersionCheck',
  // kube-proxy has left its port by then.
  'kubeProxyReplacementHealthzBindAddr',
]

/** The move sets these for a time. Without them, Cilium does the same by itself. */
const ofTheMove = ['cni.chainingMode', 'cni.configMap', 'extraConfig.cni-config', 'extraInitContainers']

/** Parts that have settings of their own, and their switch. */
const parts: Readonly<Record<string, string>> = {
  'clustermesh.apiserver': 'clustermesh.useAPIServer',
  'clustermesh.config': 'clustermesh.config.enabled',
  'clustermesh.mcsapi': 'clustermesh.mcsapi.enabled',
  'authentication.mutual.spire': 'authentication.mutual.spire.enabled',
  'tls.caBundle': 'tls.caBundle.enabled',
}

/** Whether a value does nothing on either side. */
function isIdle(path: string, now: Values, end: Values): boolean {
  const both = (isSo: (values: Values) => boolean) => isSo(now) && isSo(end)
  if (both((values) => isDeepStrictEqual(valueAt(values, path) ?? {}, {}))) return true
  if (path === 'bpf.hostLegacyRouting') return both((values) => !isOn(values, 'bpf.masquerade'))
  if (path === 'socketLB.enabled') return both(servesServices)
  if (path === 'tunnelPort')
    return both((values) => values.routingMode === 'native' && !isOn(values, 'egressGateway.enabled'))
  if (isUnder(path, ['ipam.operator'])) return both((values) => valueAt(values, 'ipam.mode') === 'kubernetes')
  // A feature that is off, and its settings. `inForce` knows those that are on by default.
  const feature = Object.entries(parts).find(([part]) => isUnder(path, [part]))?.[1] ?? `${path.split('.')[0]}.enabled`
  const isOff = (values: Values) => inForce(values, feature) === false || inForce(values, feature) === undefined
  return both(isOff) && [now, end].some((values) => valueAt(values, feature) === false)
}

/** They decide together what each node's programs drop and which MTU pods get, so they change in one stage. */
export const devicePaths = (now: Values, end: Values): string[] => [
  'devices',
  'forceDeviceDetection',
  'bpf.vlanBypass',
  ...(now.MTU === undefined && !isDeepStrictEqual(now.devices, end.devices) ? ['MTU'] : []),
]

/** The end's values keep MTU and VLANs on the devices that the agents find. Other devices that a person names are no setting. */
function deviceSettings(now: Values, end: Values): string[] {
  const stays = (key: string) => end[key] === undefined || isDeepStrictEqual(now[key], end[key])
  return stays('devices') && (stays('forceDeviceDetection') || isOn(end, 'forceDeviceDetection'))
    ? [...devicePaths(now, end), ...(end.MTU === undefined ? ['MTU'] : [])]
    : []
}

/** Finds whether `now` can become `end` at a path without a change for any packet. */
function settingFinder(context: PlanningContext, now: Values, end: Values): (path: string) => boolean {
  const plain = [...harmless, ...deviceSettings(now, end)]
  const isChartRead = keysKnown(context) !== undefined
  return (path) =>
    isUnder(path, plain) ||
    (isUnder(path, ofTheMove) && valueAt(end, path) === undefined) ||
    (path === 'extraInitContainers' && differOnlyInLink(now, end)) ||
    isSameValue(inForce(now, path), inForce(end, path)) ||
    isIdle(path, now, end) ||
    (!isChartRead && [now, end].every((values) => isUsuallyOff(values, path)))
}

/** The paths at which the two differ in more than a setting. */
export function beyondSettings(context: PlanningContext, now: Values, end: Values): string[] {
  const isSetting = settingFinder(context, now, end)
  return changesRead(context, now, end).filter((path) => !isSetting(path))
}

/** Whether these keys still need more than a setting. */
export function changesUnder(context: StageContext, paths: readonly string[]): boolean {
  const { now, end } = context
  // Each stage asks, so the other keys are not even compared.
  const ownOf = (values: Values) =>
    Object.fromEntries(
      Object.entries(values).filter(([key]) => paths.some((path) => isUnder(path, [key]) || isUnder(key, [path]))),
    )
  const isSetting = settingFinder(context, now, end)
  return changesRead(context, ownOf(now), ownOf(end)).some((path) => isUnder(path, paths) && !isSetting(path))
}

/** Whether this restart has no change yet that needs care while old and new programs are mixed. */
export const isOnlySettings = ({ id, before, values }: Stage): boolean =>
  id === 'settings' && isOn(before, 'socketLB.hostNamespaceOnly') === isOn(values, 'socketLB.hostNamespaceOnly')

/** The agents then forget how they have translated the pods' open connections, and reset none. */
export const hangsConnections = (before: Values, after: Values): boolean =>
  servesServices(before) && isOn(before, 'socketLB.hostNamespaceOnly') && !isOn(after, 'socketLB.hostNamespaceOnly')

export const rangePaths = ['ipv4NativeRoutingCIDR', 'ipv6NativeRoutingCIDR']

export const settings: StageDefinition = {
  id: 'settings',
  plan(context) {
    const { now, end } = context
    // Before any node routes natively, so that none masquerades packets between pods.
    const range = !isNative(now) && routesDirectly(end) ? rangePaths : []
    const paths = [
      ...changesRead(context, now, end).filter(settingFinder(context, now, end)),
      ...differences(now, end).filter((path) => range.includes(path)),
    ]
    const isAtConnect = hangsConnections(now, end)
    if (paths.length === 0 && !isAtConnect) return null
    const values = taken(now, end, isAtConnect ? [...paths, 'socketLB.hostNamespaceOnly'] : paths)
    return {
      title: context.inventory.cilium.wanted
        ? 'Your settings replace the temporary settings of the move'
        : 'Your settings',
      values,
      isTested: true,
    }
  },
}
