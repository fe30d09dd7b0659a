import type { DeleteOptions, KubeObject } from '../../../src/access/kube/api.ts'
import type { Command, Outcome } from '../../../src/access/ssh/node.ts'
import { cached } from '../../../src/base/cached.ts'
import type { RandomState } from '../random.ts'

/**
 * A whole cluster as plain data: it is copied with structuredClone, so that one moment can be continued in several ways.
 * The smallest model that is true where the engine's promises live; what it is checked against: test/lab/simulator.test.ts.
 */
export interface ClusterState extends RandomState {
  /** Who has answered ARP for the LoadBalancer addresses, in turn. Absent without MetalLB. */
  announced?: { by: string; sinceMs: number }[]
  /** Absent: the LAN has only its gateway, and loses no packet. */
  lan?: Lan
  /** ServiceLB gives out addresses until K3s runs without it. */
  hasServiceLb?: true
  nowMs: number
  /** How long the world takes for what it does, 1 as measured: what is waited for is looked at, which costs. */
  pace: number
  /**
   * Only in a large cluster (large.ts). Its controllers look a few times a second, not after every event, and its nodes have all the
   * rules that real ones have. `tookMs`: how long something takes, by the kind of its `due` key.
   */
  large?: { tookMs: Readonly<Record<string, number>> }
  /** The last number given to a sandbox, a request, an event. */
  lastId: number
  /** What will happen, soonest first. */
  events: WorldEvent[]
  /** Keys of what is on its way (WorldEvent `due`). */
  pending: Record<string, true>
  nodes: Record<string, NodeState>
  /** By node: what the machine itself sets up when it boots; the rest of these is gone after a power-off. */
  boot: Record<string, Pick<NodeState, 'links' | 'routes' | 'rules' | 'tables' | 'ipsets'>>
  pods: PodState[]
  /** What lies in etcd and no part here has a form of its own for, by `kind namespace/name`. */
  objects: Record<string, KubeObject>
  control: {
    /** Controller manager and scheduler hold their leases. */
    led: boolean
    /** When they last renewed them. */
    renewedMs: number
  }
  cilium: CiliumState
  /** helm's Job fails before it changes anything. */
  helmFails?: true
  /** Which of our writes the API's admission denies. */
  denies?: 'Services' | 'all but Leases' | 'all'
  /** Our requests get no answer. Those of the nodes do. */
  apiHangs?: true
  /** The API reads, and answers no write but those of Leases, as behind a webhook that hangs. */
  writesHang?: true
  /** etcd still lists the member of a server that no longer exists. */
  hasDeadMember?: true
  /** The operator's machine reaches nothing. */
  operatorAway?: true
  /** The last server at which a request of this command hung, and when the client gives it up for the next. */
  tunnel?: { index: number; failsAtMs: number }
  /** Which server an agent dials at its start, of those that can serve it: `any`, or a name. Absent: the first. */
  dials?: string
  /** Pods that replace deleted ones, and have no node yet. */
  unscheduled?: PodState[]
  /** Our stops and restarts of K3s that ended etcd's quorum. */
  quorumLosses?: { node: string; atMs: number }[]
}

export interface Lan {
  /** The one machine behind the gateway. */
  isMachineOn: boolean
  /** The share of attempts that fail because a packet is lost, if they leave their node. */
  lostShare: number
  /** What is dropped. `from` is a node, `pods of NODE` or `outside`. `to` is an address, with or without a port, `pods of NODE`, `tunnel of NODE` for Cilium's, or `new pods`, which then get no network on that node. */
  cuts: { from: string; to: string }[]
}

export type WorldEvent = { atMs: number } & (
  | { kind: 'due'; key: string }
  | { kind: 'command'; node: string; command: SentCommand; reply: number; fate: CommandFate }
  | { kind: 'request'; request: ApiRequest; reply: number; fate: RequestFate }
  | { kind: 'reply'; reply: number; answer: Answer }
)

export interface SentCommand extends Pick<Command, 'mode' | 'timeoutMs' | 'needsProgram'> {
  argv: readonly string[]
  stdin: string
}

/**
 * What becomes of a command on its way. `fails`: it ends with 1 and has done nothing. `hangs`: it never began, and nobody
 * says so before its time is over. `unanswered`: it is done, its answer is lost. `cut`: so many bytes of its stdin arrived.
 */
export type CommandFate = { kind: 'arrives' | 'fails' | 'hangs' | 'unanswered' } | { kind: 'cut'; bytes: number }
/** The same of an API request. `refused`: a 500, and nothing was done. */
export type RequestFate = 'arrives' | 'refused' | 'late' | 'unanswered'

export type ApiRequest =
  | { verb: 'list'; apiVersion: string; kind: string; namespace?: string; labelSelector?: string }
  | { verb: 'get'; apiVersion: string; kind: string; namespace?: string; name: string }
  | { verb: 'create' | 'replace'; object: KubeObject; dryRun?: true }
  | { verb: 'patch'; apiVersion: string; kind: string; namespace?: string; name: string; patch: object; dryRun?: true }
  | { verb: 'delete'; apiVersion: string; kind: string; namespace?: string; name: string; options?: DeleteOptions }
  | { verb: 'finalize'; object: KubeObject }
  | { verb: 'delete-condition'; kind: 'Node'; name: string; type: string }
  | { verb: 'raw'; path: string }

export type Answer =
  | { kind: 'outcome'; outcome: Outcome }
  | { kind: 'unreachable'; reason: string }
  | { kind: 'objects'; objects: KubeObject[] }
  | { kind: 'object'; object: KubeObject | null }
  | { kind: 'raw'; status: number; body: string }
  | { kind: 'kube-error'; status: number; message: string }
  | { kind: 'awake' }

export interface FileState {
  text: string
  mode: number
  /** A folder; its text is empty. */
  dir?: true
  /** Seconds since 1970. */
  modifiedS?: number
}

export interface Link {
  name: string
  kind: '' | 'vxlan' | 'bridge' | 'veth'
  up: boolean
  mtu: number
  master?: string
  vxlanPort?: number
  addresses: string[]
}

export interface Chain {
  name: string
  /** null: not built in. */
  policy: string | null
  /** What follows `-A CHAIN `. */
  rules: string[]
}
export interface Table {
  name: string
  chains: Chain[]
}
export interface IpSetState {
  name: string
  type: string
  entries: string[]
}

/** One state of a K3s unit, as systemd and K3s have it together. */
export type UnitPhase = 'inactive' | 'failed' | 'starting' | 'active' | 'auto-restart'

export interface UnitState {
  name: 'k3s' | 'k3s-agent'
  phase: UnitPhase
  /** Times it was started. */
  starts: number
  lastResult: 'success' | 'exit-code'
  sinceMs: number
  /** ExecStart's words as systemd has them loaded. */
  words: string[]
}

/** What a running K3s was started with. It stays when K3s stops: nobody takes anything away. */
export interface Runs {
  flannel: boolean
  policies: boolean
  /** kube-proxy. */
  proxy: boolean
  /** As in the annotation k3s.io/node-args. */
  args: string[]
}

export type Network = 'flannel' | 'cilium'

export interface Sandbox {
  id: string
  pod: string
  ready: boolean
  createdMs: number
  /** What carries its packets. */
  network: 'host' | Network
  /** The name of its interface, while it has an endpoint of a Cilium on K3s' range. */
  lxc?: string
  ip: string | null
  /** When it stopped being ready, and whether the plugins were told. */
  stoppedMs: number | null
  tornDown: boolean
}

/** A guard of a run on its node (src/changes/guard). `gone`: its timer is no more, as after a reboot. */
export interface GuardOfNode {
  state: 'armed' | 'gone' | 'spared' | 'fired'
  firesAtMs: number
  /** It fires whether or not its node is cut off, as all guards did up to 0.20.10. */
  always?: boolean
  holdsAgent: boolean
  /** As `ip-nft filter`. */
  tables: string[]
  saved: Pick<NodeState, 'links' | 'tables' | 'ipsets' | 'rules'>
  did: string[]
}

/** A node's part in a move in place (node-program/internal/store). Its keeper runs while the node does. */
export interface HandoverState {
  router: string
  /** The routers of other nodes. */
  peers: string[]
  /** For `ip -batch`. */
  routes: Record<Network, string> & { trial?: string }
  decision: Network
  committed: boolean
  uncommitted?: true
  /** Absent: an earlier release has switched it. */
  isStrict?: true
  /** The simulated keeper reads no rules of kube-router, and closes no pod. A test can set what it answers, and add to its facts. */
  unprotected?: string[]
  lines?: string[]
  /** This and what follows is gone after a power-off. */
  network: Network | null
  /** It does not follow the ConfigMap to Cilium. */
  stays?: true
  proposal: { network: Network; untilMs: number } | null
  /** Those that wait for their moment, soonest first. */
  switches: { network: Network; atMs: number }[]
}

export interface NodeState {
  name: string
  role: 'server' | 'agent'
  address: string
  /** Which /24 of either pod range. */
  index: number
  powered: boolean
  /** Its owner has edited K3s' own `coredns.yaml`. A start of K3s undoes that, unless the manifest is skipped. */
  manifest?: { isEdited: boolean; isSkipped: boolean }
  /** The next agent that is installed there takes its node off the network when it starts (the field report's incident). */
  agentCuts: boolean
  /** When an agent did so, and until when. */
  cutOffs: { fromMs: number; toMs: number | null }[]
  boots: number
  bootedMs: number
  /** Of one that came later than the others. */
  joinedMs?: number
  clockSkewMs: number
  diskFull: boolean
  /** The nodes' program is not on its disk. That shows only while the disk is full: else it is sent. */
  lacksProgram?: true
  runFull?: true
  /** K3s ends as soon as it is started. */
  k3sFails?: true
  /** So does Cilium's agent. */
  agentCrashes?: true
  /** Its sshd refuses connections. */
  noSsh?: true
  /** The next command runs, and its answer is lost. `write`: the next one that writes. */
  losesAnswer?: 'any' | 'write'
  /** Its etcd member has no connection to its peers. */
  etcdCutOff?: true
  /** Until then its etcd member has no connection to its peers. */
  etcdLagsUntilMs: number
  /** When its etcd member was started; null: it does not run. */
  etcdSinceMs: number | null
  files: Record<string, FileState>
  links: Link[]
  routes: string[]
  rules: string[]
  tables: Table[]
  ipsets: IpSetState[]
  unit: UnitState
  runs: Runs | null
  /** Of a server: what its files said when the process began that runs or is about to. */
  begunWith: Runs | null
  heartbeatMs: number
  sandboxes: Sandbox[]
  images: string[]
  /** The sandbox that the kubelet is stopping while somebody else tries to; `next`: it will be the next one. */
  kubeletStops?: string
  /** Transient units that run. */
  units: string[]
  kubeRouter: { syncedMs: number; generation: number; dirty: boolean }
  nextAddress: { flannel: number; cilium: number }
  nodeReady: boolean
  /** Cilium's operator has said that the network is there. Nobody takes it back when Cilium goes. */
  ciliumIsUp?: true
  /** Cilium's programs serve Services to the node itself, in place of kube-proxy. They stay when the agent ends. */
  ciliumServes: boolean
  /** Of its object in the API. */
  labels: Record<string, string>
  annotations?: Record<string, string>
  unschedulable: boolean
  taints?: { key: string; effect: string }[]
  guard: GuardOfNode | null
  /** A guard that fired keeps Cilium's agent from starting. */
  agentHeld: boolean
  /** What K3s would start with, if the owner has changed that since its last start. */
  onDisk?: { version: string; token?: 'changed' }
  handover?: HandoverState
}

export interface PodState {
  namespace: string
  name: string
  node: string
  labels: Record<string, string>
  annotations?: Record<string, string>
  owner: string
  hostNetwork: boolean
  ports: { name: string; containerPort: number; hostPort?: number; protocol: string }[]
  /** As the API has it: what the kubelet said last. */
  status: { ip: string | null; ready: boolean }
  /** It runs and answers; the kubelet has seen it. */
  ready: boolean
  /** It was deleted, and runs on until its kubelet hears of that. `forced`: the API has forgotten it already. */
  deleted?: 'gracefully' | 'forced'
}

/** The chart's values that make a difference here, but for what agents read in the ConfigMap. */
export interface AgentSettings {
  stage: string
  nodeSelector: Record<string, string>
  /** What of these stands in the DaemonSet's template, as one text: agents of another one are rolled. */
  template: string
  /** The other values that an agent reads, as one text. cilium-config has its digest. */
  options: string
  strategy: string
  /** Envoy's DaemonSet. null: the chart has none. */
  envoy: { template: string; strategy: string } | null
  customConf: boolean
  exclusive: boolean
  portmap: boolean
  /** Pods get addresses of K3s' range. */
  keepsRange: boolean
  /** The CNI configuration, if the values have one. */
  conflist: string | null
  /** An init container links K3s' portmap plugin. */
  linksPortmap: boolean
  enforces: boolean
  confDir: string
  binDir: string
}

export interface AgentState extends Pick<AgentSettings, 'stage' | 'template'> {
  /** Of its pod: another one after it was deleted. */
  serial: number
  /** cilium-config, as its pod has copied it at its creation or at the last boot. */
  config?: Record<string, string>
  /** As cilium-config said when it started. */
  unmasqueraded?: string | undefined
  native: boolean
  carries: boolean
  /** The directory in which it puts CNI configurations of others out of the way. */
  exclusiveIn: string | null
  ready: boolean
  /** Its pod was deleted, and no kubelet has heard of that. It runs on. */
  terminating?: true
  /** It was made with bad values, and never starts. */
  stuck?: { how: BadValues['how']; sinceMs: number }
}

/** An agent whose values contain `word` crashes, or waits for a Secret that does not exist. */
export interface BadValues {
  word: string
  how: 'crash' | 'secret'
}

export interface CiliumState {
  badValues?: BadValues
  /** What helm applied last. Its ConfigMap is among the objects. */
  release: { version: string; values: string; settings: AgentSettings } | null
  /** Nodes to which Cilium came, one after the other, and where Cilium ran by then. */
  arrivals: { node: string; after: string[] }[]
  /** Somebody deleted the DaemonSet of the release. */
  withoutAgents: boolean
  /** The same of its operator. */
  withoutOperator?: true
  /** A fault: what its pods send to the address of a node is dropped. */
  dropsToNodes?: true
  generation: number
  observed: number
  /** By node: the agent that runs there. */
  agents: Record<string, AgentState>
  /** By node. One whose template has the word of `badValues` crashes. */
  envoys?: Record<string, { serial: number; template: string; sinceMs: number }>
  /** By node: whether its pods' programs enforce policies. They go on doing so when its agent was ended. */
  enforcing: Record<string, boolean>
  /**
   * By node: pods whose policy maps still let everybody in, as before their agent restarted and began to enforce policies
   * (docs/policies.md#old-entries).
   */
  opened: Record<string, string[]>
  operatorReady: number
  /** CiliumNode objects. */
  ranges: Record<string, string>
  /** CiliumEndpoint objects: `namespace/pod` to address. */
  endpoints: Record<string, string>
  kinds: string[]
}

/** Somebody on the network hears it. */
export const isReached = (node: NodeState): boolean => node.powered && node.cutOffs.at(-1)?.toMs !== null

/** A server's kubelet and keeper ask only its own API server, which needs its own etcd member. */
export const reachesApi = (node: NodeState): boolean => isReached(node) && !node.etcdCutOff

/** K3s' containerd, kubelet and the rest of it that serves the node. */
export const kubeletLives = (node: NodeState): boolean => node.powered && node.unit.phase === 'active'

/** The node controller has heard of it lately. If not, it marks the node and its pods as not ready. */
export const isHeard = ({ nowMs }: ClusterState, node: NodeState): boolean => nowMs - node.heartbeatMs < unheardMs
export const unheardMs = 40_000

export const hexId = (number: number): string => (number * 0x9e3779b1).toString(16).padStart(64, '0')

/** The node's end of a sandbox's link. */
export const linkOf = ({ lxc, network, id }: Sandbox): string =>
  lxc ?? (network === 'flannel' ? `veth${id.slice(-8)}` : `lxc${id.slice(-12)}`)

export const hasEndpoint = ({ lxc, network }: Sandbox): boolean => lxc !== undefined || network === 'cilium'

export const isOfK3sRange = (address: string | null): address is string => address?.startsWith('10.42.') === true

/** Always the same string, which is compared far faster than one that was just put together. */
const keysIn = cached((namespace) => cached((name) => [namespace, name].join('/')))
export const podKey = (pod: { namespace: string; name: string }): string => keysIn(pod.namespace)(pod.name)

/** In the order of their creation. `Object.values` is slow on an object that has lost a key. */
export const storedOf = ({ objects }: ClusterState, kind: string): KubeObject[] =>
  Object.keys(objects)
    .map((key) => objects[key])
    .filter((object) => object.kind === kind)
