/** How much of the kernel's work Cilium does with a set of values. */
import { isOff, isOn, type Values } from './paths.ts'
import { valueAt } from './value-checks.ts'

export const servesServices = (values: Values): boolean => isOn(values, 'kubeProxyReplacement')
/** Cilium then chooses a Service's pod when a pod's program connects, as it always does for the programs of a node. */
export const balancesInPods = (values: Values): boolean =>
  servesServices(values) && !isOn(values, 'socketLB.hostNamespaceOnly')
export const masquerades = (values: Values): boolean => servesServices(values) && isOn(values, 'bpf.masquerade')
export const routesInBpf = (values: Values): boolean => masquerades(values) && !isOn(values, 'bpf.hostLegacyRouting')

export const namesApi = (values: Values): boolean =>
  ['k8sServiceHost', 'k8sServiceHostRef.name', 'k8s.apiServerURLs'].some((path) => valueAt(values, path))

export const hasProxy = (values: Values): boolean => !isOff(values, 'l7Proxy')
export const hasEnvoyPods = (values: Values): boolean => hasProxy(values) && !isOff(values, 'envoy.enabled')
