/** How much of the kernel's work Cilium does with a set of values. */
import { isOff, isOn, type Values } from './paths.ts'

export const servesServices = (values: Values): boolean => isOn(values, 'kubeProxyReplacement')
/** Cilium then chooses a Service's pod when a pod's program connects, as it always does for the programs of a node. */
export const balancesInPods = (values: Values): boolean =>
  servesServices(values) && !isOn(values, 'socketLB.hostNamespaceOnly')
export const masquerades = (values: Values): boolean => servesServices(values) && isOn(values, 'bpf.masquerade')
export const routesInBpf = (values: Values): boolean => masquerades(values) && !isOn(values, 'bpf.hostLegacyRouting')

export const hasProxy = (values: Values): boolean => !isOff(values, 'l7Proxy')
export const hasEnvoyPods = (values: Values): boolean => hasProxy(values) && !isOff(values, 'envoy.enabled')
