/** The endpoints of a node, its IPAM, and the maps that follow from them and from the cluster. */
import { existsSync } from 'node:fs'
import type { ApiObject } from '../context.ts'
import { attempt } from '../node/command.ts'
import { readIfThere, writeWhole } from '../node/files.ts'
import { Queue } from '../node/tasks.ts'
import { freeAddress } from './addresses.ts'
import { type Identified, type Peer, peerOf, reserved } from './identity.ts'
import { attach, type Entry, ip, mac, mapWriter, u32 } from './maps.ts'
import { type Addressed, type Enforcement, policyEntries, rangeIdentities, type Verdict, verdict } from './policy.ts'
import { type Frontend, serviceEntries } from './services.ts'

/** As `PUT /endpoint` takes it. The health endpoint has no container. */
export interface Requested {
  'container-id'?: string
  'container-interface-name'?: string
  'k8s-namespace'?: string
  'k8s-pod-name'?: string
  'interface-name': string
  'interface-index': number
  mac: string
  'host-mac': string
  addressing: { ipv4: string }
}

export interface Endpoint extends Requested {
  id: number
  /** null: the API has not told of its pod yet. Then its identity is `init`, and nothing is allowed. */
  known: Identified | null
}

export interface OtherNode {
  address: string
  podCidr: string
  router: string | undefined
}

/** What the agent knows of the cluster. */
export interface Cluster {
  identify(namespace: string, pod: string): Promise<Identified | null>
  view(): { nodes: OtherNode[]; pods: Peer[]; policies: ApiObject[]; frontends: Frontend[] }
  onEndpoints(): void
}

export interface OwnNode {
  address: string
  podCidr: string
  router: string
  hasTunnel: boolean
  filterPriority: number
  /** The value of the map `runtime_config`. */
  settings: string
  /** `policy-cidr-match-mode` */
  matchMode: string
}

/** In memory, so that it outlasts the agent and not the boot. */
const stateFile = '/run/cilium/state/endpoints.json'
interface State {
  router: string
  endpoints: Endpoint[]
  numbers: Record<string, number>
}
export const savedState = async (): Promise<State | null> => JSON.parse((await readIfThere(stateFile)) ?? 'null')

export const attachmentOf = (one: Requested): string | undefined =>
  one['container-id'] && `${one['container-id']}:${one['container-interface-name']}`
export const identityOf = (one: Endpoint): number =>
  one.known?.identity ?? (attachmentOf(one) ? reserved.init : reserved.health)

/** The identities that an ipBlock can match. All other nodes share one here. */
const addressedIn = (own: OwnNode, nodes: readonly OtherNode[], pods: readonly Peer[]): Addressed[] => [
  ...(own.matchMode.includes('pods') ? pods : []).map(({ identity, address }) => ({ identity, addresses: [address] })),
  ...(own.matchMode.includes('nodes')
    ? [
        { identity: reserved.host, addresses: [own.address, own.router] },
        ...nodes.flatMap(({ address, router = address }) =>
          [address, router].map((one) => ({ identity: reserved.remoteNode, addresses: [one] })),
        ),
      ]
    : []),
]

export class Endpoints {
  all: Endpoint[] = []
  /** By endpoint: what its policy map was last given. */
  verdicts = new Map<number, Verdict>()
  /** By address: the identity that the ipcache was last given. */
  identities = new Map<string, number>()
  readonly allocated = new Set<string>()
  enforcement: Enforcement
  readonly node: OwnNode
  private readonly cluster: Cluster
  private readonly queue = new Queue()
  private readonly write = mapWriter()
  private numbers: Record<string, number> = {}
  private saved = ''

  constructor(node: OwnNode, cluster: Cluster, enforcement: Enforcement) {
    this.node = node
    this.cluster = cluster
    this.enforcement = enforcement
  }

  /** Takes over the pods of an earlier agent whose interfaces are still there. */
  async restore(state: State | null): Promise<void> {
    this.numbers = state?.numbers ?? {}
    const isThere = (one: Endpoint) => attachmentOf(one) && existsSync(`/sys/class/net/${one['interface-name']}`)
    this.all = state?.endpoints.filter(isThere) ?? []
    for (const { addressing } of this.all) this.allocated.add(addressing.ipv4)
    await this.sync()
    // A pod may end meanwhile.
    await Promise.allSettled(this.all.map((one) => this.attach(one)))
  }

  /** @returns null: the range is full */
  allocate(): string | null {
    const address = freeAddress(this.node.podCidr, new Set([this.node.router, ...this.allocated]))
    if (address !== null) this.allocated.add(address)
    return address
  }

  add(requested: Requested, known: Identified | null): Endpoint {
    let id = 1
    while (this.all.some((one) => one.id === id)) id++
    const endpoint = { ...requested, id, known }
    this.all.push(endpoint)
    return endpoint
  }

  async build(endpoint: Endpoint): Promise<void> {
    await this.sync()
    await this.attach(endpoint)
  }

  /** Sets its interface down, as the real agent does. */
  async remove(endpoint: Endpoint): Promise<void> {
    this.all = this.all.filter((one) => one !== endpoint)
    this.allocated.delete(endpoint.addressing.ipv4)
    await attempt(['ip', 'link', 'set', endpoint['interface-name'], 'down'])
    await this.sync()
  }

  /** @returns whether one has got its identity */
  async identifyTheRest(): Promise<boolean> {
    const rest = this.all.filter(({ known }) => known === null)
    for (const endpoint of rest) endpoint.known = await this.identify(endpoint)
    return rest.some(({ known }) => known !== null)
  }

  sync(): Promise<void> {
    return this.queue.add(async () => {
      const view = this.cluster.view()
      const local = this.all.flatMap(({ known, addressing }) => (known ? [peerOf(known, addressing.ipv4)] : []))
      const pods = [...view.pods.filter(({ address }) => !local.some((one) => one.address === address)), ...local]
      const addressed = addressedIn(this.node, view.nodes, pods)
      const verdicts = new Map(this.all.map((one) => [one.id, this.verdictOf(one, view.policies, pods, addressed)]))
      const numberOf = (name: string) => (this.numbers[name] ??= Object.keys(this.numbers).length + 1)
      const entries: Entry[] = [
        ['runtime_config', u32(0), this.node.settings],
        ...serviceEntries(view.frontends, numberOf),
        ...ownerEntries(this.node, view.nodes, pods, rangeIdentities(view.policies)),
        ...[...verdicts].flatMap(([id, one]) => policyEntries(id, one)),
        ...this.all.map(endpointEntry),
      ]
      const state = JSON.stringify({ router: this.node.router, endpoints: this.all, numbers: this.numbers })
      if (state !== this.saved) await writeWhole(stateFile, state, 0o600)
      this.saved = state
      await this.write(entries)
      this.verdicts = verdicts
      this.identities = new Map(pods.map(({ address, identity }) => [`${address}/32`, identity]))
      this.cluster.onEndpoints()
    })
  }

  private verdictOf(
    endpoint: Endpoint,
    policies: readonly ApiObject[],
    pods: readonly Peer[],
    addressed: readonly Addressed[],
  ): Verdict {
    const { known, addressing } = endpoint
    if (known) return verdict(peerOf(known, addressing.ipv4), policies, pods, this.enforcement, addressed)
    const isOpen = this.enforcement === 'never' || identityOf(endpoint) === reserved.health
    return isOpen ? { ingress: null, egress: null } : { ingress: [], egress: [] }
  }

  async identify({ 'k8s-namespace': namespace, 'k8s-pod-name': pod }: Requested): Promise<Identified | null> {
    return namespace && pod ? await this.cluster.identify(namespace, pod) : null
  }

  private attach(endpoint: Endpoint): Promise<void> {
    return attach(endpoint['interface-name'], 'ingress', 'cil_from_container', this.node.filterPriority)
  }
}

const endpointEntry = (one: Endpoint): Entry => [
  'lxc',
  ip(one.addressing.ipv4),
  u32(one['interface-index']) + u32(one.id) + u32(identityOf(one)) + mac(one.mac) + mac(one['host-mac']),
]

/** The ipcache: whose an address is, and to which node the tunnel takes its packets. Of two entries, the later one counts. */
function ownerEntries(own: OwnNode, nodes: OtherNode[], pods: readonly Peer[], ranges: Map<string, number>): Entry[] {
  const entry = (cidr: string, identity: number, node?: string): Entry => {
    const [address = '', bits = '32'] = cidr.split('/')
    return ['ipcache', u32(Number(bits)) + ip(address), u32(identity) + (own.hasTunnel && node ? ip(node) : u32(0))]
  }
  return [
    ...[...ranges].map(([cidr, identity]) => entry(cidr, identity)),
    ...nodes.flatMap(({ address, podCidr, router }) => [
      entry(podCidr, reserved.world, address),
      entry(address, reserved.remoteNode),
      ...(router ? [entry(router, reserved.remoteNode, address)] : []),
    ]),
    ...pods.map(({ address, identity, node }) => entry(address, identity, node === own.address ? undefined : node)),
    ...[own.address, own.router].map((address) => entry(address, reserved.host)),
  ]
}
