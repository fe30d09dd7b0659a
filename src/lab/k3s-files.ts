import { quote } from '../base/quote.ts'
import { yamlText } from '../base/yaml-text.ts'
import type { LabDatastore } from './datastores.ts'
import { ipv6Of, type PlannedNode } from './layout.ts'
import type { OwnFile } from './own-file.ts'
import type { PodNetwork } from './pod-network.ts'

/**
 * Where the flags of K3s are. `execstart`: all of them there, with flannel-backend and
 * disable-network-policy. `default`: `--cluster-init` or `--server` in ExecStart, the others in config.yaml, and
 * nothing about flannel and policies.
 */
export type K3sConfigPlace = 'default' | 'execstart'

/** Flags that a node has besides those it needs to join, by where they are. */
export interface OwnFlags {
  execStart: readonly Setting[]
  config: readonly Setting[]
  /** Files in config.yaml.d, by name. */
  dropIns: Readonly<Record<string, readonly Setting[]>>
}

interface K3sSettings {
  node: PlannedNode
  /** Address of the first server. */
  firstServer: string
  token: string
  datastore: LabDatastore
  network?: PodNetwork
  place: K3sConfigPlace
  /** Components of K3s that it must not deploy. */
  disable: readonly string[]
  own?: OwnFlags
}

type NodeFile = OwnFile & { content: string }

export type Setting = readonly [key: string, value: string | boolean | readonly string[]]

const dualStackFlags: Setting[] = [
  ['cluster-cidr', '10.42.0.0/16,fd00:42::/56'],
  ['service-cidr', '10.43.0.0/16,fd00:43::/112'],
  ['flannel-ipv6-masq', true],
]

/** The files that install.sh and an operator write (install.sh: create_systemd_service_file, create_env_file). */
export function k3sFiles(settings: K3sSettings): NodeFile[] {
  const { node, firstServer, token, place, own } = settings
  const isServer = node.role === 'server'
  const isFirst = node.address === firstServer
  const url = `https://${firstServer}:6443`
  const hasEtcd = isServer && settings.datastore === 'etcd'
  const joining: Setting[] = !hasEtcd ? [] : isFirst ? [['cluster-init', true]] : [['server', url]]
  const { flannelBackend = 'vxlan', dualStack } = settings.network ?? {}
  const network: Setting[] = [
    ['flannel-backend', flannelBackend],
    ['disable-network-policy', false],
  ]
  const common: Setting[] = [['node-ip', dualStack ? `${node.address},${ipv6Of(node.address)}` : node.address]]
  // A copy of a cluster has that cluster's flags.
  if (isServer && own === undefined) {
    if (place === 'default' && flannelBackend !== 'vxlan') common.push(['flannel-backend', flannelBackend])
    if (dualStack) common.push(...dualStackFlags)
  }
  if (isServer && settings.disable.length > 0) common.push(['disable', settings.disable])

  const all = isServer ? [...joining, ...common, ...network] : common
  const inExecStart = [...(place === 'default' ? joining : all), ...(own?.execStart ?? [])]
  const inConfig = [...(place === 'default' ? common : []), ...(own?.config ?? [])]
  const config = '/etc/rancher/k3s/config.yaml'
  const yaml = (path: string, flags: readonly Setting[]): NodeFile[] =>
    flags.length === 0 ? [] : [{ path, content: yamlText(Object.fromEntries(flags)), mode: 0o600 }]

  const service = isServer ? 'k3s' : 'k3s-agent'
  const environment = `K3S_TOKEN='${token}'\n${isServer ? '' : `K3S_URL='${url}'\n`}`
  const unit = `/etc/systemd/system/${service}.service`
  return [
    { path: unit, content: unitFile(unit, node.role, inExecStart.flatMap(asArguments)), mode: 0o644 },
    { path: `${unit}.env`, content: environment, mode: 0o600 },
    ...yaml(config, inConfig),
    ...Object.entries(own?.dropIns ?? {}).flatMap(([name, flags]) => yaml(`${config}.d/${name}`, flags)),
  ]
}

function asArguments([key, value]: Setting): string[] {
  if (value === true) return [`--${key}`]
  if (value === false) return [`--${key}=false`]
  return (typeof value === 'string' ? [value] : value).flatMap((one) => [`--${key}`, one])
}

/**
 * Exactly as install.sh writes it: one argument a line, after a tab, in quotes, before a backslash; then an empty line.
 */
function unitFile(path: string, command: string, args: readonly string[]): string {
  const quoted = args.map((word) => `\t${quote(word)} \\\n`).join('')
  return `[Unit]
Description=Lightweight Kubernetes
Documentation=https://k3s.io
Wants=network-online.target
After=network-online.target

[Install]
WantedBy=multi-user.target

[Service]
Type=notify
EnvironmentFile=-/etc/default/%N
EnvironmentFile=-/etc/sysconfig/%N
EnvironmentFile=-${path}.env
KillMode=process
Delegate=yes
User=root
# Having non-zero Limit*s causes performance problems due to accounting overhead
# in the kernel. We recommend using cgroups to do container-local accounting.
LimitNOFILE=1048576
LimitNPROC=infinity
LimitCORE=infinity
TasksMax=infinity
TimeoutStartSec=0
Restart=always
RestartSec=5s
ExecStartPre=-/sbin/modprobe br_netfilter
ExecStartPre=-/sbin/modprobe overlay
ExecStart=/usr/local/bin/k3s \\
    ${command} \\
${quoted}
`
}
