/**
 * Every flag of `k3s server` and `k3s agent` from 1.32 to 1.37, and what a change of CNI makes of it. A flag that is in none
 * of these lists stops a run until a person has looked at it.
 * Source: docs.k3s.io/cli/server, docs.k3s.io/cli/agent, and `k3s server --help` of each release.
 */

export interface Flag {
  kind: 'text' | 'boolean' | 'list'
  /** K3s' default on servers; null: none. */
  default: string | null
  /** Whether agents have this flag too. With a flag that they do not have, they do not start. */
  agent?: true
  short?: string
  env?: string
}

/** Flags that a check judges, or that the move changes. */
export const supported: Readonly<Record<string, Flag>> = {
  'flannel-backend': { kind: 'text', default: 'vxlan' },
  'flannel-ipv6-masq': { kind: 'boolean', default: null },
  'disable-network-policy': { kind: 'boolean', default: 'false' },
  'disable-kube-proxy': { kind: 'boolean', default: 'false' },
  'cluster-cidr': { kind: 'list', default: '10.42.0.0/16' },
  'service-cidr': { kind: 'list', default: '10.43.0.0/16' },
  'service-node-port-range': { kind: 'text', default: '30000-32767' },
  'cluster-dns': { kind: 'list', default: '10.43.0.10' },
  'cluster-domain': { kind: 'text', default: 'cluster.local' },
  'https-listen-port': { kind: 'text', default: '6443' },
  'lb-server-port': { kind: 'text', default: '6444', agent: true, env: 'K3S_LB_SERVER_PORT' },
  'disable-helm-controller': { kind: 'boolean', default: 'false' },
  'egress-selector-mode': { kind: 'text', default: 'agent' },
  'datastore-endpoint': { kind: 'text', default: null, env: 'K3S_DATASTORE_ENDPOINT' },
  'data-dir': { kind: 'text', default: '/var/lib/rancher/k3s', agent: true, short: 'd', env: 'K3S_DATA_DIR' },
  'node-name': { kind: 'text', default: null, agent: true, env: 'K3S_NODE_NAME' },
  'with-node-id': { kind: 'boolean', default: 'false', agent: true },
  'node-ip': { kind: 'list', default: null, agent: true, short: 'i' },
  server: { kind: 'text', default: null, agent: true, short: 's', env: 'K3S_URL' },
  'flannel-iface': { kind: 'text', default: null, agent: true },
  'flannel-conf': { kind: 'text', default: null, agent: true },
  'kube-proxy-arg': { kind: 'list', default: null, agent: true },
  snapshotter: { kind: 'text', default: null, agent: true },
  'system-default-registry': { kind: 'text', default: null, env: 'K3S_SYSTEM_DEFAULT_REGISTRY' },
  'prefer-bundled-bin': { kind: 'boolean', default: 'false', agent: true },
}

const ownContainerd = "containers do not run in K3s' own containerd, whose CNI directories the move changes"
const withTailscale = 'flannel runs inside a VPN, and its routes belong to Tailscale'
const separateRoles = 'servers with separate roles were never tested'

interface Unsupported {
  why: string
  env?: string
  isBoolean?: true
  /** Without it, nodes would leave their VPN or lose each other, etcd would change its members, or K3s would not find its data. */
  stays?: true
  /** Where removing it is right only for some. */
  instead?: string
}

/** Flags with which a run is refused, and why. */
export const unsupported: Readonly<Record<string, Unsupported>> = {
  docker: { why: ownContainerd, isBoolean: true },
  'container-runtime-endpoint': { why: ownContainerd },
  'image-service-endpoint': { why: 'images do not come from containerd' },
  'vpn-auth': { why: withTailscale, env: 'K3S_VPN_AUTH', stays: true },
  'vpn-auth-file': { why: withTailscale, env: 'K3S_VPN_AUTH_FILE', stays: true },
  'flannel-external-ip': {
    why: "nodes reach each other by their external addresses, and Cilium's tunnel and WireGuard go to their InternalIP",
    isBoolean: true,
    instead:
      'if the InternalIPs are in one network that you trust, such as a VPN, remove the flag and restart K3s on every node. Otherwise stay with flannel',
  },
  rootless: { why: 'K3s does not run as root', isBoolean: true, stays: true },
  'disable-agent': { why: separateRoles, isBoolean: true, stays: true },
  'disable-apiserver': { why: separateRoles, isBoolean: true, stays: true },
  'disable-controller-manager': { why: separateRoles, isBoolean: true, stays: true },
  'disable-scheduler': { why: separateRoles, isBoolean: true, stays: true },
  'disable-etcd': { why: separateRoles, isBoolean: true, stays: true },
  'apiserver-port': { why: 'the API has another port inside the cluster', env: 'K3S_APISERVER_PORT' },
  'apiserver-bind-address': {
    why: 'the API has another address inside the cluster',
    env: 'K3S_APISERVER_BIND_ADDRESS',
  },
  'supervisor-port': { why: 'K3s and its API have different ports', env: 'K3S_SUPERVISOR_PORT' },
  'cluster-reset': { why: 'K3s would make a new cluster at its next start', env: 'K3S_CLUSTER_RESET', isBoolean: true },
  'cluster-reset-restore-path': { why: 'K3s would restore a snapshot at its next start' },
}

/** Flags without a value that a change of CNI does not concern. */
const harmlessBooleans = [
  'alsologtostderr',
  'cluster-init',
  'debug',
  'disable-apiserver-lb',
  'disable-cloud-controller',
  'disable-default-registry-endpoint',
  'embedded-registry',
  'enable-pprof',
  'etcd-disable-snapshots',
  'etcd-expose-metrics',
  'etcd-s3',
  'etcd-s3-insecure',
  'etcd-s3-skip-ssl-verify',
  'etcd-snapshot-compress',
  'kine-tls',
  'nonroot-devices',
  'protect-kernel-defaults',
  'secrets-encryption',
  'selinux',
  'supervisor-metrics',
  'tls-san-security',
]

/** The others: certificates, names, logs, storage, snapshots, and arguments of programs that know nothing of the CNI. */
const harmlessValues = [
  'advertise-address',
  'advertise-port',
  'agent-token',
  'agent-token-file',
  'airgap-extra-registry',
  'apiserver-lb-policy',
  'bind-address',
  'config',
  'datastore-cafile',
  'datastore-certfile',
  'datastore-keyfile',
  'default-runtime',
  'default-local-storage-path',
  'disable',
  'etcd-arg',
  'etcd-s3-access-key',
  'etcd-s3-bucket',
  'etcd-s3-bucket-lookup-type',
  'etcd-s3-config-secret',
  'etcd-s3-endpoint',
  'etcd-s3-endpoint-ca',
  'etcd-s3-folder',
  'etcd-s3-proxy',
  'etcd-s3-region',
  'etcd-s3-retention',
  'etcd-s3-secret-key',
  'etcd-s3-session-token',
  'etcd-s3-timeout',
  'etcd-snapshot-dir',
  'etcd-snapshot-name',
  'etcd-snapshot-reconcile-interval',
  // The run saves its snapshot in the server's own folder, and not in a bucket.
  'etcd-snapshot-restrictions',
  'etcd-snapshot-retention',
  'etcd-snapshot-schedule-cron',
  'flannel-cni-conf',
  'helm-controller-arg',
  'helm-job-image',
  'image-credential-provider-bin-dir',
  'image-credential-provider-config',
  'kube-apiserver-arg',
  'kube-cloud-controller-arg',
  'kube-cloud-controller-manager-arg',
  'kube-controller-arg',
  'kube-controller-manager-arg',
  'kube-scheduler-arg',
  'kubelet-arg',
  'log',
  'node-external-dns',
  'node-external-ip',
  'node-internal-dns',
  'node-label',
  'node-taint',
  'pause-image',
  'private-registry',
  'resolv-conf',
  'secrets-encryption-provider',
  'servicelb-namespace',
  'tls-san',
  'token',
  'token-file',
  'v',
  'vmodule',
  'write-kubeconfig',
  'write-kubeconfig-group',
  'write-kubeconfig-mode',
  'write-kubeconfig-name',
  // The former name of `disable`.
  'no-deploy',
]

const booleans = new Set([
  ...harmlessBooleans,
  ...Object.keys(supported).filter((name) => supported[name]?.kind === 'boolean'),
  ...Object.keys(unsupported).filter((name) => unsupported[name]?.isBoolean),
])
const harmless = new Set([...harmlessBooleans, ...harmlessValues])

const shortNames: Readonly<Record<string, string>> = { c: 'config', t: 'token', l: 'log', o: 'write-kubeconfig' }

/** The full name of a flag, from `i` or `node-ip`. */
export const fullName = (name: string): string =>
  Object.keys(supported).find((one) => supported[one]?.short === name) ?? shortNames[name] ?? name

export function useOf(name: string): 'judged' | 'harmless' | 'unsupported' | 'unknown' {
  if (name in supported) return 'judged'
  if (name in unsupported) return 'unsupported'
  return harmless.has(name) ? 'harmless' : 'unknown'
}

/** Whether the next word can be its value. Of an unknown flag, nobody knows. */
export const takesValue = (name: string): boolean => !booleans.has(name)

/** Lists of arguments that K3s passes on to one of its programs. */
export const passingOn: readonly string[] = [...Object.keys(supported), ...harmless].filter((name) =>
  name.endsWith('-arg'),
)

/** These are masked, only add names or logs, or have a check of their own. `node-taint` counts only when a node joins. */
const uncompared =
  /token|-arg$|^etcd-s3-|^node-(label|taint)$|^(disable|no-deploy|config|tls-san|debug|v|vmodule|log|alsologtostderr)$/

/** The harmless flags whose change is not: K3s' next start would apply it in the middle of a run. */
export const compared: readonly string[] = [...harmless].filter((name) => !uncompared.test(name))

/** The variables that set `compared` flags. Source: K3s pkg/cli/cmds/server.go and agent.go. */
const ofCompared: Readonly<Record<string, Pick<Flag, 'agent' | 'env'>>> = {
  selinux: { env: 'K3S_SELINUX', agent: true },
  'resolv-conf': { env: 'K3S_RESOLV_CONF', agent: true },
  'cluster-init': { env: 'K3S_CLUSTER_INIT' },
  'datastore-cafile': { env: 'K3S_DATASTORE_CAFILE' },
  'datastore-certfile': { env: 'K3S_DATASTORE_CERTFILE' },
  'datastore-keyfile': { env: 'K3S_DATASTORE_KEYFILE' },
  'write-kubeconfig': { env: 'K3S_KUBECONFIG_OUTPUT' },
  'write-kubeconfig-group': { env: 'K3S_KUBECONFIG_GROUP' },
  'write-kubeconfig-mode': { env: 'K3S_KUBECONFIG_MODE' },
}

/** The variable from which a K3s of this role takes a judged or compared flag. */
export function variableFor(name: string, role: string): string | undefined {
  const flag = supported[name] ?? ofCompared[name]
  return role === 'server' || flag?.agent ? flag?.env : undefined
}
