import { bestRelease } from '../cilium/releases.ts'

/*
 * A pod that connects to itself through a Service leaves a flag in its programs' buffer on that CPU, and the next new
 * packet there skips its ingress policies. Cilium's commit 0be0d4eac1 brought that.
 */

export const faultAfterItself = {
  what: 'This release of Cilium has a fault: after a pod has connected to itself through a Service, the next new packet to it on that CPU skips its ingress policies. A forbidden TCP connection then gets its handshake and nothing more, and one forbidden UDP datagram arrives',
  fix: `if that matters, use a release without cilium#48521, such as Cilium ${bestRelease({ kubernetes: null, kernels: [] })}. Before the commit (flannel's removal): migrate rollback, and set cilium.version. Later, install that release with your own tool`,
}
