/** docs/facts/versions.md#a-policy-is-skipped-once */
export const faultAfterItself = {
  what: 'This release of Cilium has a fault: after a pod has connected to itself through a Service, the next new packet to it on that CPU skips its ingress policies. A forbidden TCP connection gets its handshake and no more; one UDP datagram arrives',
  fix: 'if that matters, take a release with cilium#48521, or one of 1.19. Before the commit: migrate rollback, and set cilium.version. Later, upgrade Cilium',
}
