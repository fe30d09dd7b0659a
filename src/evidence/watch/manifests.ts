import { shellFile } from '../../base/shell-file.ts'
import { watchNamespace } from '../../traffic/probes/representatives.ts'

export const namespace = watchNamespace
/** Where node_exporter of Debian and Ubuntu reads files. */
const folder = '/var/lib/prometheus/node-exporter'
/** containerd has a file there for each pod, with its name and addresses. */
const networks = '/var/lib/cni/results'
/** K3s' own image for LoadBalancer Services, which most nodes have: a shell, and iptables for both backends. */
const image = 'docker.io/rancher/klipper-lb:v0.4.17'

/**
 * Two pods on every node. One is in the node's network and reads the rules. The other is in the pod network and opens connections. It
 * has a policy, because kube-router refuses only pods that a policy selects. The policy allows all that this pod does: if one of its
 * packets is refused, that is wrong.
 */
export const watchManifests = (): object[] => [
  {
    apiVersion: 'v1',
    kind: 'Namespace',
    metadata: { name: namespace, labels: { 'pod-security.kubernetes.io/enforce': 'privileged' } },
  },
  {
    apiVersion: 'networking.k8s.io/v1',
    kind: 'NetworkPolicy',
    metadata: { name: 'connections', namespace },
    spec: {
      podSelector: { matchLabels: { app: 'connections' } },
      policyTypes: ['Egress'],
      egress: [
        {
          to: [{ namespaceSelector: {}, podSelector: { matchLabels: { 'k8s-app': 'kube-dns' } } }],
          ports: [{ port: 53, protocol: 'TCP' }],
        },
      ],
    },
  },
  daemonSet('connections', shellFile(import.meta.url, './measure-connections.sh'), false),
  daemonSet('rules', shellFile(import.meta.url, './measure-rules.sh'), true),
]

/** @param readsNode whether it sees the node's network, its processes and the pods' addresses */
function daemonSet(name: string, script: string, readsNode: boolean): object {
  // The kernel shows the rules only to those who may change them.
  const capabilities = { drop: ['ALL'], ...(readsNode ? { add: ['NET_ADMIN', 'NET_RAW'] } : {}) }
  const container = {
    name,
    image,
    command: ['sh', '-c', script, name, folder, ...(readsNode ? ['/host/proc', networks] : [])],
    resources: { requests: { cpu: '10m', memory: '16Mi' } },
    securityContext: { allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities },
    volumeMounts: [
      { name: 'textfiles', mountPath: folder },
      ...(readsNode
        ? [
            { name: 'proc', mountPath: '/host/proc', readOnly: true },
            { name: 'networks', mountPath: networks, readOnly: true },
          ]
        : []),
    ],
  }
  const pod = {
    ...(readsNode ? { hostNetwork: true } : {}),
    automountServiceAccountToken: false,
    enableServiceLinks: false,
    terminationGracePeriodSeconds: 5,
    tolerations: [{ operator: 'Exists' }],
    containers: [container],
    volumes: [
      { name: 'textfiles', hostPath: { path: folder, type: 'DirectoryOrCreate' } },
      ...(readsNode
        ? [
            { name: 'proc', hostPath: { path: '/proc' } },
            { name: 'networks', hostPath: { path: networks, type: 'DirectoryOrCreate' } },
          ]
        : []),
    ],
  }
  return {
    apiVersion: 'apps/v1',
    kind: 'DaemonSet',
    metadata: { name, namespace },
    spec: {
      selector: { matchLabels: { app: name } },
      template: { metadata: { labels: { app: name } }, spec: pod },
    },
  }
}
