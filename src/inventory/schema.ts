import ipaddr from 'ipaddr.js'
import semver from 'semver'
import { z } from 'zod'
import { type SshHost, sshClients } from '../access/ssh/settings.ts'
import { parseAddressRange } from '../base/address-range.ts'
import type { ChartImages } from './chart-images.ts'
import type { Spellings } from './earlier-releases/marks.ts'
import { type Move, parseMove } from './move.ts'
import type { Wanted } from './values-file/wanted.ts'

const label = /^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$/
const nodeName = /^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$/
/** `type base64`, without a comment. */
const publicKey = /^(ssh-|ecdsa-|sk-)[a-z0-9@.-]+ [A-Za-z0-9+/]+={0,3}$/
const hostName = /^[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$/

/** The resolver would take 192.168.11 for 192.168.0.11, and 010.0.0.1 for 8.0.0.1. */
const isNumeric = (text: string) => /^(\d+|0x[\da-f]+)(\.(\d*|0x[\da-f]+))*$/i.test(text)

export const isHost = (text: string): boolean =>
  isNumeric(text) ? ipaddr.IPv4.isValidFourPartDecimal(text) : ipaddr.IPv6.isValid(text) || hostName.test(text)

/** `[user@]host[:port]`, several with commas, as `ssh -J` takes it. Refuses text that ssh could read as an option. */
function isProxyJump(text: string): boolean {
  return text
    .split(',')
    .map((hop) => /^(?:[A-Za-z0-9_][-A-Za-z0-9_.]*@)?([A-Za-z0-9][-A-Za-z0-9_.]*)(?::\d{1,5})?$/.exec(hop)?.[1])
    .every((host) => host !== undefined && (!isNumeric(host) || isHost(host)))
}

function isNetworkV4(text: string): boolean {
  if (!ipaddr.IPv4.isValidCIDRFourPartDecimal(text)) return false
  return ipaddr.IPv4.networkAddressFromCIDR(text).toString() === text.split('/')[0]
}

/** Of inventories that name no range. It can't become `keep`: that would change what they mean. */
export const defaultPodCidr = '10.52.0.0/16'

function isHostPort(text: string): boolean {
  const match = /^(?:\[([0-9a-fA-F:]+)\]|([^:[\]]+)):(\d{1,5})$/.exec(text)
  const port = Number(match?.[3])
  return isHost(match?.[1] ?? match?.[2] ?? '') && port >= 1 && port <= 65_535
}

const text = z.string().min(1)
const flowName = /^\S+ -> \S+\/\w+$/
const harmName = /^[a-z][a-z0-9-]*(:\S.*)?$/
const port = z.int().min(1).max(65_535)

// Descriptions and examples are in docs/reference/inventory.md, in schema.json for editors, and in error messages. `npm run schema`
// writes the first two. Where zod does not know a default, the description ends in "Default: ...".

const ssh = {
  user: z
    .string()
    .regex(/^[A-Za-z_][-A-Za-z0-9_.]*\$?$/, 'a login name')
    .describe(
      'Login name. Any user but root needs sudo. If sudo wants a password, you are asked for it once. Default: from your ssh configuration.',
    )
    .meta({ examples: ['root'] }),
  port: port.describe('Port of sshd. Default: from your ssh configuration, else 22.').meta({ examples: [2222] }),
  identityFile: text
    .describe('The file with your private SSH key. Default: your ssh agent, then the keys of your ssh configuration.')
    .meta({ examples: ['~/.ssh/id_ed25519'] }),
  configFile: text
    .describe('The file with your ssh configuration. Default: ~/.ssh/config.')
    .meta({ examples: ['./ssh_config'] }),
  knownHostsFile: z
    .union([text, z.array(text).min(1)], 'a path or a list of paths')
    .describe(
      'File with the known host keys, or a list of files. Host keys are always checked. Default: from your ssh configuration.',
    )
    .meta({ examples: ['~/.ssh/known_hosts'] }),
  proxyJump: z
    .string()
    .refine(isProxyJump, '[user@]host[:port]')
    .describe('Jump host: [user@]host[:port]. Separate several with commas. Default: from your ssh configuration.')
    .meta({ examples: ['admin@bastion.example.org'] }),
  client: z
    .enum(sshClients)
    .describe(
      'Which SSH client to use. `node-ssh` is built into `migrate`, and `openssh` is your own ssh program. Default: node-ssh, or openssh if node-ssh cannot log in.',
    )
    .meta({ examples: ['openssh'] }),
}

const sshDefaults = z.strictObject(ssh).partial()
const sshOverrides = z
  .strictObject({
    ...ssh,
    hostKey: z
      .string()
      .regex(publicKey, 'a public host key, type and base64')
      .describe(
        "The node's host key: the first two words of /etc/ssh/ssh_host_ed25519_key.pub on the node. Default: from known_hosts.",
      )
      .meta({ examples: ['ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAVhZGRyZXNzZXMgYW5kIGtleXMgYXJlIGV4YW1wbGVz'] }),
  })
  .partial()

const node = z.strictObject({
  name: z
    .string()
    .max(253)
    .regex(nodeName, 'the name that `kubectl get nodes` shows')
    .describe('The name that `kubectl get nodes` shows.')
    .meta({ examples: ['s1'] }),
  role: z.enum(['server', 'agent']).describe('`server`: runs the control plane. `agent`: runs only workloads.'),
  address: z
    .string()
    .refine(isHost, 'an IP address or a host name')
    .describe(
      'The address at which SSH reaches the node: an IP address, a DNS name, or a `Host` from your ssh configuration.',
    )
    .meta({ examples: ['192.168.1.11'] }),
  ssh: sshOverrides
    .optional()
    .describe('SSH settings of this node. These settings override the settings under the top-level key `ssh`.'),
})

/** helm takes the URL as an argument, which every user of this machine can read. */
const hasNoPassword = (url: string) => !/^[^/]*\/\/[^/]*@/.test(url)

const chart = z
  .union(
    [
      z.strictObject({
        repo: z.url({ protocol: /^https$/ }).refine(hasNoPassword, 'a URL without a password'),
      }),
      z.strictObject({ path: text }),
    ],
    '{repo: URL} or {path: FILE}',
  )
  .describe('Where the Helm chart comes from: `{repo: URL}`, or `{path: FILE}` for a packed chart (.tgz).')
  .meta({ examples: [{ path: './cilium-1.20.6.tgz' }] })

const cilium = z.strictObject({
  version: z
    .string()
    .refine((v) => semver.valid(v) === v, 'a full version without "v"')
    .describe('Version of Cilium to install: all three numbers, without "v".')
    .meta({ examples: ['1.20.6'] }),
  podCidr: z
    .string()
    .refine(
      (podCidr) => parseMove(podCidr).kind === 'in-place' || isNetworkV4(podCidr),
      'keep, or an IPv4 network without host bits',
    )
    .default(defaultPodCidr)
    .describe(
      "With `keep`, Cilium takes over K3s' pod range, and the running pods keep their addresses. If you give a new range instead, the move restarts every pod. A new range must be IPv4, and large enough to give each node a /24. The new range must not overlap K3s' cluster-cidr (10.42.0.0/16) and service-cidr (10.43.0.0/16), or a network of the nodes. You can't change the range later.",
    )
    .meta({ examples: ['10.60.0.0/16'] }),
  tunnelPort: port
    .default(8473)
    .describe(
      "UDP port of Cilium's VXLAN tunnel. Open it between the nodes. If you choose flannel's port, 8472, you must use `--order flannel-first`.",
    )
    .meta({ examples: [8474] }),
  mtu: z
    .int()
    .min(1280)
    .max(65_535)
    .optional()
    .describe(
      "MTU of the network between the nodes. Default: the smallest MTU of the interfaces with the nodes' INTERNAL-IP.",
    )
    .meta({ examples: [1450] }),
  devices: z
    .array(z.string().regex(/^[A-Za-z0-9_.@:-]{1,15}\+?$/, 'an interface name, or the beginning of one with "+"'))
    .min(1)
    .optional()
    .describe(
      "Network interfaces that Cilium uses. `enp+` means all whose names begin with enp. Default: the interfaces with the nodes' INTERNAL-IP. If Cilium replaces kube-proxy, also the interfaces through which clients arrive.",
    )
    .meta({ examples: [['eth1']] }),
  chart: chart.default({ repo: 'https://helm.cilium.io' }),
  install: z
    .enum(['helm-chart-object', 'helm'])
    .default('helm-chart-object')
    .describe(
      "How Cilium is installed. With `helm-chart-object`, K3s' own Helm controller installs it. With `helm`, the helm program on your machine installs Cilium.",
    ),
  kubeProxyReplacement: z
    .boolean()
    .default(false)
    .describe(
      'Whether Cilium replaces kube-proxy. Leave it `false` for the move. To replace kube-proxy after the move, use `valuesFile`, or set this key then.',
    ),
  hubble: z.boolean().default(false).describe('Enables Hubble.'),
  auditPolicies: z
    .boolean()
    .default(false)
    .describe(
      'Adds a step in which Cilium only logs the packets that NetworkPolicies would drop, before it begins to drop them. To read that log, set `hubble: true`, and run `hubble observe --verdict AUDIT` in each Cilium pod. This key has no effect with `--policies closed`, and is not allowed with `podCidr: keep`.',
    ),
  allowClearText: z
    .boolean()
    .optional()
    .describe(
      'Allows Helm values with which Cilium would not encrypt traffic that flannel encrypts today. This matters only if flannel uses WireGuard. Default: such values block the run.',
    ),
  correctPolicies: z
    .boolean()
    .default(true)
    .describe('Has no effect, because no run corrects NetworkPolicies. You can remove it.'),
  values: z
    .record(z.string(), z.json())
    .default({})
    .describe('More values for the Helm chart. These values override the values that the migration sets.')
    .meta({ examples: [{ operator: { replicas: 1 } }] }),
  valuesFile: text
    .exactOptional()
    .describe(
      'A file with the Helm values that Cilium should have after the move. The file can be a plain values file, a Flux HelmRelease, an Argo CD Application or a K3s HelmChart. Default: none.',
    )
    .meta({ examples: ['./cilium-values.yaml'] }),
  loadBalancerPool: z
    .string()
    .refine((range) => parseAddressRange(range) !== null, 'FIRST-LAST or a network: IPv4, at most a /16')
    .exactOptional()
    .describe(
      "Free addresses in the nodes' network, for Services of type LoadBalancer. The run switches ServiceLB off, and each Service gets a new address. You can use this key only if `valuesFile` turns `l2announcements` on, and the cluster has no MetalLB. Default: none, and ServiceLB stays.",
    )
    .meta({ examples: ['192.168.1.240-192.168.1.250'] }),
})

const approvals = z.strictObject({
  keys: z
    .record(
      z.string().regex(/^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$/, 'a short name'),
      z.string().regex(publicKey, 'a public key, type and base64'),
    )
    .refine((keys) => Object.keys(keys).length > 0, 'at least one name with its key')
    .describe(
      "The people who may approve a plan. For each name, give the first two words of that person's public SSH key.",
    )
    .meta({
      examples: [{ alice: 'ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAVhZGRyZXNzZXMgYW5kIGtleXMgYXJlIGV4YW1wbGVz' }],
    }),
  needed: z
    .int()
    .min(1)
    .default(1)
    .describe('How many of these people must approve a plan.')
    .meta({ examples: [2] }),
})

/** The inventory as its file holds it. Paths are relative to the file; `~` is the operator's home. */
export const inventorySchema = z.strictObject({
  format: z.literal(1).optional().describe('Version of the format of this file. Default: 1.'),
  cluster: z
    .strictObject({
      name: z
        .string()
        .regex(label, 'at most 63 lower-case letters, digits and "-", with a letter or digit first and last')
        .describe('A name that you choose. Plans and runs are kept in the folder `<stateDir>/<name>`.')
        .meta({ examples: ['home'] }),
    })
    .describe('The cluster.'),
  nodes: z.array(node).min(1).describe('Every node of the cluster, servers and agents.'),
  ssh: sshDefaults
    .default({})
    .describe(
      'How to reach the nodes. Whatever you do not set here comes from your ssh configuration. If `ssh ADDRESS` reaches a node, you need nothing here.',
    ),
  lifeboat: z
    .string()
    .optional()
    .describe(
      'The server that gets Cilium last, so that one server stays untouched until Cilium is healthy on all other nodes. Default: the last server.',
    )
    .meta({ examples: ['s3'] }),
  canary: z
    .string()
    .optional()
    .describe(
      'The node that gets Cilium first. The other nodes get Cilium only when it is healthy on this node. Default: the first agent, else the first server that is not the `lifeboat` (the server that gets Cilium last).',
    )
    .meta({ examples: ['a1'] }),
  maxWaveSize: z
    .int()
    .min(1)
    .max(10_000)
    .optional()
    .describe(
      "The largest number of nodes that may restart K3s or Cilium's agent at the same time. You can change this number while a run is stopped. Default: a third of the agents, at least 4.",
    )
    .meta({ examples: [10] }),
  cilium: cilium.describe('Which Cilium is installed, and how.'),
  k3s: z
    .strictObject({
      harmlessFlags: z
        .array(z.string().regex(/^[a-z][a-z0-9-]*$/, 'the name of a flag, without "--"'))
        .default([])
        .describe(
          'Pre-flight blocks the run if K3s has a flag that `migrate` does not know. List an unknown K3s flag here once you are sure that the flag does not affect the network.',
        )
        .meta({ examples: [['some-new-flag']] }),
      databaseBackup: z
        .string()
        .min(1)
        .max(200)
        .exactOptional()
        .describe(
          'If K3s uses an external database (`datastore-endpoint`), back it up yourself, and write here where that backup is. Pre-flight blocks the run until you name the backup here. Plans show this text, so do not include a password. Default: none.',
        )
        .meta({ examples: ['db1:/var/backups/k3s.dump'] }),
    })
    .default({ harmlessFlags: [] })
    .describe('Facts about your K3s that `migrate` cannot find out by itself.'),
  probes: z
    .strictObject({
      externalTargets: z
        .array(z.string().refine(isHostPort, 'host:port'))
        .default([])
        .describe(
          'Addresses outside the cluster that pods must be able to reach before and after the move, each as host:port.',
        )
        .meta({ examples: [['example.org:443']] }),
      exclude: z
        .strictObject({
          namespaces: z
            .array(z.string().regex(/^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$/, 'the name of a namespace'))
            .max(1000)
            .default([])
            .describe(
              '`migrate` makes no test connection from these namespaces, or to their pods, Services and ingresses.',
            )
            .meta({ examples: [['databases']] }),
          ports: z
            .array(z.int().min(1).max(65535))
            .max(1000)
            .default([])
            .describe(
              '`migrate` makes no test connection to these ports, or to a Service or host port that leads to one of them.',
            )
            .meta({ examples: [[3306]] }),
        })
        .exactOptional()
        .describe(
          'Namespaces and ports to which `migrate` makes no test connections. A run does not notice if the excluded namespaces and ports stop working. Set this before you run `migrate baseline`.',
        ),
    })
    .default({ externalTargets: [] })
    .describe('Which test connections `migrate` makes before and after the move, besides those to pods and Services.'),
  accept: z
    .array(
      z
        .string()
        .max(700)
        .refine((name) => harmName.test(name) || flowName.test(name), 'a name from the message that blocks the run'),
    )
    .max(10_000)
    .default([])
    .describe(
      'The harms that the run may do. In a terminal, a run offers to add each name. The message that blocks a run has them too. A name covers only the object or the connection that it names. As the client of a connection, `*` stands for every client. You can edit this list while a run is stopped.',
    )
    .meta({ examples: [['policies-off', 'home/assistant -> 224.0.0.251:5353/udp']] }),
  flows: z
    .strictObject({
      accept: z
        .array(z.string().max(700).regex(flowName, 'CLIENT -> SERVER:PORT/PROTOCOL, as the plan names it'))
        .max(1000)
        .default([])
        .describe('Names of connections. They count as if they stood in the top-level list `accept`.')
        .meta({ examples: [['home/assistant -> 224.0.0.251:5353/udp']] }),
    })
    .optional()
    .describe('Another place for the connections of `accept`.'),
  approvals: approvals
    .optional()
    .describe(
      'Demands signed plans: `migrate run` accepts a plan file only after enough people have signed it with `migrate approve`. Default: no approval is needed.',
    ),
  runbook: text
    .optional()
    .describe(
      'The runbook to use if --runbook is not given: a built-in one, or a file of your own. Default: your-cilium if `cilium.valuesFile` is set, or if the cluster has moved. Otherwise the default is the move without pod restarts if `cilium.podCidr` is `keep`, or else the move that restarts all pods at once.',
    )
    .meta({ examples: ['./ours.ts'] }),
  stateDir: text
    .optional()
    .describe('Folder for plans, runs and backups. Default: .migrate beside the inventory.')
    .meta({ examples: ['~/migrations'] }),
})
export type InventoryFile = z.infer<typeof inventorySchema>

export interface InventoryNode extends SshHost {
  role: 'server' | 'agent'
}

/**
 * `repo`: URL of a chart repository. `path`: absolute path of a packed chart, with its digest; null if it can't be read, as
 * when planning elsewhere from saved facts.
 */
export type ChartSource = { repo: string } | { path: string; sha256: string | null; images?: ChartImages }

/** Who must approve a plan before it may run. */
export type Approvals = z.infer<typeof approvals>

export type CiliumSettings = Omit<InventoryFile['cilium'], 'chart' | 'valuesFile'> & {
  move: Move
  chart: ChartSource
  wanted?: Wanted
}

/** The inventory with defaults, absolute paths and merged SSH settings. */
export interface Inventory extends Pick<InventoryFile, 'cluster' | 'k3s' | 'probes' | 'maxWaveSize' | 'approvals'> {
  /** Absolute path of the file it was read from. */
  file: string
  /** By which plans know it. New plans get the first; the others are those of earlier releases. */
  digests: readonly [string, ...string[]]
  nodes: readonly InventoryNode[]
  /** For a run that goes on: the nodes that the file lists by now, and its plan lacks. They are not among `nodes`. */
  added?: readonly InventoryNode[]
  /** Name of the server that gets Cilium last. */
  lifeboat: string
  /** Name of the node that gets Cilium first. In a cluster of one node, the same as the lifeboat. */
  canary: string
  /** The file names no canary, so a stage may begin on another node. */
  isCanaryDefault?: true
  cilium: CiliumSettings
  /** For a plan of an earlier release. */
  spellings?: Spellings
  /** The names under `accept` and `flows.accept`. No digest covers them, so they may change while a run is stopped. */
  accept: readonly string[]
  /** A built-in runbook's name, or the absolute path of a file. */
  runbook?: string
  /** Absolute path. The files of a run are in `<stateDir>/<cluster>/`. */
  stateDir: string
}

/**
 * The API address that Cilium uses: the one that K3s serves on every node, unless
 * `cilium.values` sets another.
 */
export function apiAddress({ values }: Inventory['cilium']): { host: string; port: number } {
  const { k8sServiceHost, k8sServicePort } = values
  return {
    host: typeof k8sServiceHost === 'string' && k8sServiceHost !== '' ? k8sServiceHost : '127.0.0.1',
    port: Number(k8sServicePort || 6444),
  }
}

export const isLoopback = (host: string): boolean => host === 'localhost' || host.startsWith('127.') || host === '::1'
