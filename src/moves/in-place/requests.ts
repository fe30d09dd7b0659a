/** What migrate tells the nodes' program in a move in place, and what that answers: node-program/internal/handover. */
import { z } from 'zod'
import { address, ms, nothing, range, request } from '../../access/program/request.ts'

export const networks = ['flannel', 'cilium'] as const

const network = z.enum(networks).meta({ go: 'Network' })

const route = z
  .object({
    to: range,
    /** Absent: `boot`, as flannel's. */
    protocol: z.int().exactOptional(),
    /** Absent: `main`. */
    table: z.int().exactOptional(),
    via: address.exactOptional(),
    device: z.string().exactOptional(),
    source: address.exactOptional(),
    mtu: z.int().exactOptional(),
    isOnLink: z.boolean().exactOptional(),
  })
  .meta({ go: 'Route' })
export type Route = z.infer<typeof route>

const settings = z
  .object({
    /** IPv4 first. `router`: the pods' gateway. `own`, `cluster`: the pod ranges of the node and of all. */
    families: z.array(z.object({ router: address, own: range, cluster: range }).meta({ go: 'Family' })),
    flannelMtu: z.int(),
    /** The least that a pod has on Cilium. */
    ciliumMtu: z.int(),
    /** Absent with host-gw. */
    flannelLink: z.string().exactOptional(),
    /** With WireGuard: the UDP port of Cilium's tunnel, whose packets must not leave by this interface. */
    fence: z.object({ device: z.string(), port: z.int() }).meta({ go: 'Fence' }).exactOptional(),
  })
  .meta({ go: 'Settings' })

/** The node's own pings try the tunnel to `router`. `flannel` shows whether that node answers pings at all. */
const peer = z.object({ router: address, flannel: address }).meta({ go: 'Peer' })
/** Whether a large packet arrives through Cilium's tunnel. `clear`: but not through its WireGuard. */
export const tunnelResult = z.enum(['passed', 'stuck', 'unknown', 'clear'])
const tunnel = z.object({ peer: address, result: tunnelResult }).meta({ go: 'Tunnel' })
/** `by`: the address of the pod whose program gets the frame. Absent: the node's program. */
const packet = z
  .object({ name: z.string(), by: address.exactOptional(), frame: z.base64().meta({ go: '[]byte' }) })
  .meta({ go: 'Packet' })

const podAddress = z.ipv4().meta({ go: 'netip.Addr' })
const held = z.array(podAddress)
/** `namespace` is empty if the plugin of 0.18.0 or earlier holds the pod. */
const heldPod = z.object({ address: podAddress, namespace: z.string().max(63) }).meta({ go: 'HeldPod' })
export type HeldPod = z.infer<typeof heldPod>

const plain = request(nothing, nothing)

/** Each is safe to repeat. Times are the node's uptime, because a wall clock can be set. */
export const requests = {
  /** With cilium, this is the rollback of a run that had finished. `tried` is then what the node had found. */
  'stand-by': request(
    z.object({
      network,
      settings,
      flannelRoutes: z.array(route),
      ciliumRoutes: z.array(route),
      /** If `ciliumRoutes` are for later values than the trial's: those that take their place before the next switch to Cilium. */
      trialRoutes: z.array(route).exactOptional(),
      peers: z.array(peer),
      tried: z.string(),
    }),
    nothing,
  ),
  /** On flannel, `routes` take the place of ours. */
  'stand-down': request(z.object({ network, pluginFolder: z.string(), routes: z.array(route) }), nothing),
  /** Takes the place of another release's keeper and CNI plugin. */
  'take-over': request(z.object({ pluginFolder: z.string() }), nothing),
  /** Reads the cluster's decision. */
  ask: request(nothing, z.object({ network })),
  'plug-in': request(z.object({ pluginFolder: z.string(), configuration: z.string() }), nothing),
  adopt: plain,
  release: plain,
  /** `apiService`: its ADDRESS:PORT. The results stay on the node. */
  'try-release': request(
    z.object({ apiService: z.string().meta({ go: 'netip.AddrPort' }), packets: z.array(packet) }),
    nothing,
  ),
  /** For read-handover.sh. 0: Cilium has no tc filter on cilium_host. Up to 0.15.0 it tried no tunnel. */
  look: request(nothing, z.object({ filterPriority: z.int(), tunnels: z.array(tunnel).exactOptional() })),
  /** Names the running pods that have a policy which the node does not find in kube-router's rules. */
  'try-way-back': request(nothing, z.object({ unprotected: z.array(z.string().max(320)) })),
  'get-ready': plain,
  clock: request(nothing, z.object({ uptimeMs: ms })),
  /** Tries what comes before a switch. `aheadMs`: how long before the moment the node must begin. */
  measure: request(z.object({ network }), z.object({ aheadMs: ms, uptimeMs: ms, tookMs: ms })),
  /** Switches at `atMs`, for a lease of `forMs`. The request may come `earlyMs` before that moment, and `lateMs` after it. */
  propose: request(z.object({ network, atMs: ms, forMs: ms, earlyMs: ms, lateMs: ms }), z.object({ lateMs: ms })),
  renew: request(z.object({ network, forMs: ms }), nothing),
  /** Keeps the node on flannel while the ConfigMap names Cilium, until the next switch to Cilium. */
  stay: plain,
  commit: plain,
  uncommit: plain,
  /**
   * Until `forMs` after the answer, a new pod waits until a request has released its address. 0 ends the hold.
   * The answer comes after `waitMs`, or as soon as a pod waits or has waited, or another such request arrives.
   * `longestWaitMs`: of the pods that wait, or have started since the last answer.
   */
  hold: request(
    z.object({ forMs: ms, waitMs: ms, released: held }),
    z.object({ waiting: z.array(heldPod), longestWaitMs: ms }),
  ),
  /** `isBuilt`: the kernel does what the agent knows. An identity is 0 until then, and for an address that it does not know. */
  identify: request(z.object({ addresses: held }), z.object({ isBuilt: z.boolean(), identities: z.array(z.int()) })),
}

export type RequestName = keyof typeof requests
export type Given<Name extends RequestName> = z.infer<(typeof requests)[Name]['given']>
export type Answer<Name extends RequestName> = z.infer<(typeof requests)[Name]['answer']>
