/** What flannel calls its interfaces and its network. */

export const flannelVxlan = 'flannel.1'
export const flannelWireguard = 'flannel-wg'
/** The bridge that a node's pods are attached to. */
export const flannelBridge = 'cni0'

/** Every interface that flannel creates, with any backend, for IPv4 and IPv6. */
export const flannelInterfaces = [flannelBridge, flannelVxlan, 'flannel-v6.1', flannelWireguard, 'flannel-wg-v6']

/** Whether an interface is named like one of flannel's tunnels, also with another VXLAN id. */
export const isFlannelTunnel = (name: string): boolean => /^flannel[.-]/.test(name)

/** The name in flannel's CNI configuration. Leases, cached results and host port rules carry it. */
export const flannelNetwork = 'cbr0'

/** Prefix of the annotations that flannel writes on its Node at each start. */
export const flannelAnnotations = 'flannel.alpha.coreos.com/'
