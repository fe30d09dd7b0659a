/**
 * What a plan says that paths will do differently, for longer than a check waits. A plan takes its words from here, and
 * judge/announced.ts must have the edit for each name, or it does not compile. An outage that ends by itself needs no edit: the
 * next check waits for its end.
 */
export const announcements = {
  'policies-open': 'no NetworkPolicy is enforced: every pod can reach every other',
  'flannel-pods-open':
    'no policy protects pods that start on a node before it moves. Pods of a node that is moving are open to each other for some seconds. The rules that kube-router left protect all other pods',
  'stale-refusals': 'kube-router refuses pods that start after the policy controller is off',
  'networks-apart':
    'connections between pods on flannel and pods on Cilium, if a policy selects one of them. This includes DNS',
  'addresses-away': 'LoadBalancer Services, until clients use the new addresses',
  'local-on-new-range':
    'pods reach the external addresses and NodePorts of a Service with externalTrafficPolicy: Local only from nodes that run one of its pods',
  'local-addresses':
    'pods reach the addresses of a Service with externalTrafficPolicy: Local only from nodes that run one of its pods',
  'local-node-ports':
    "pods may get no answer at another node's NodePort of a Service with externalTrafficPolicy: Local",
  'external-ips': 'without kube-proxy, packets to externalIPs are sent out to your network',
  'egress-to-node-ports': "an egress policy that allows a pod does not allow that pod's NodePorts and host ports",
  'other-source':
    'clients of NodePorts, host ports and external addresses may be refused or allowed differently from today, because policies will see another source address',
} as const

export type Announcement = keyof typeof announcements

/** The end of an exposure, which needs no edit. */
export const policiesHold = 'nothing more than policies allow: Cilium enforces them on every pod'
