/** How much of the kernel's work Cilium does with a set of values. */
import { isOn, type Values } from './paths.ts'

export const servesServices = (values: Values): boolean => isOn(values, 'kubeProxyReplacement')
export const masquerades = (values: Values): boolean => servesServices(values) && isOn(values, 'bpf.masquerade')
export const routesInBpf = (values: Values): boolean => masquerades(values) && !isOn(values, 'bpf.hostLegacyRouting')
