import { isDeepStrictEqual } from 'node:util'
import type { PolicySpec } from '../../../src/access/kube/policy-spec.ts'
import { policiesOf, selects } from '../cluster/kube-router.ts'
import { mayNotSend } from '../cluster/reach.ts'
import { hasQuorum, memberVotes, servers, votingMembers } from '../cluster/schedule.ts'
import { type ClusterState, hasEndpoint, kubeletLives, type PodState, podKey } from '../cluster/state.ts'
import type { SectionsOf } from './facts.ts'

const snapshotFolder = '/var/lib/rancher/k3s/server/db/snapshots/'

export const etcdSections: SectionsOf = (state, node) => {
  if (node.role === 'agent') return [['etcd.role', 'agent']]
  const isVoting = memberVotes(state, node)
  const peers = isVoting ? votingMembers(state).filter((other) => other !== node) : []
  const metrics = [
    `etcd_server_has_leader ${isVoting && hasQuorum(state) ? 1 : 0}`,
    'etcd_server_is_learner 0',
    ...peers.map((peer) => `etcd_network_active_peers{Local="${node.name}",Remote="${peer.name}"} 1`),
    'etcd_mvcc_db_total_size_in_bytes 2.048e+07',
    'etcd_disk_wal_fsync_duration_seconds_bucket{le="0.002"} 100',
    'etcd_disk_wal_fsync_duration_seconds_bucket{le="+Inf"} 100',
  ]
  const dead = state.hasDeadMember ? [{ name: 'old', address: '192.0.2.99' }] : []
  const members = [...servers(state), ...dead].map(({ name, address }) => ({
    name: `${name}-0a1b2c3d`,
    peerURLs: [`https://${address}:2380`],
  }))
  const snapshots = Object.entries(node.files).filter(([path]) => path.startsWith(snapshotFolder))
  return [
    ['etcd.role', 'server'],
    ['etcd.wal', ''],
    ['etcd.name', `${node.name}-0a1b2c3d`],
    ['etcd.metrics', node.etcdSinceMs === null ? { code: 7 } : `${metrics.join('\n')}\n`],
    ['etcd.members', isVoting && hasQuorum(state) ? JSON.stringify({ members }) : { code: 1 }],
    [
      'etcd.snapshots',
      snapshots.map(([path, { text, modifiedS }]) => `${Buffer.byteLength(text)} ${modifiedS ?? 0} ${path}\n`).join(''),
    ],
  ]
}

/** containerd is part of K3s: it answers when that runs. */
export const sandboxSections: SectionsOf = (_state, node) => {
  if (!kubeletLives(node))
    return [
      ['sandboxes.list', { code: 1 }],
      ['sandboxes.inspect', { code: 1 }],
    ]
  const items = node.sandboxes.map(({ id, pod, ready, createdMs }) => {
    const [namespace = '', name = ''] = pod.split('/')
    return {
      id,
      metadata: { attempt: 0, name, namespace, uid: `uid-of-${pod}` },
      state: ready ? 'SANDBOX_READY' : 'SANDBOX_NOTREADY',
      createdAt: String(BigInt(Math.round(createdMs)) * 1_000_000n),
    }
  })
  const details = node.sandboxes.map(({ id, ready, network, ip }) => ({
    status: {
      id,
      network: { ip: ready ? (ip ?? '') : '' },
      linux: { namespaces: { options: { network: network === 'host' ? 'NODE' : 'POD' } } },
    },
    info: {
      runtimeSpec: {
        linux: {
          namespaces: ready && network !== 'host' ? [{ type: 'network', path: `/var/run/netns/cni-${id}` }] : [],
        },
      },
    },
  }))
  return [
    ['sandboxes.list', JSON.stringify({ items })],
    ['sandboxes.inspect', JSON.stringify(details)],
  ]
}

/** One container in each sandbox that runs. */
export const containerSections: SectionsOf = (_state, node) => {
  const containers = node.sandboxes
    .filter(({ ready }) => ready)
    .map(({ pod }) => ({
      metadata: { name: 'main' },
      state: 'CONTAINER_RUNNING',
      labels: { 'io.kubernetes.pod.uid': `uid-of-${pod}` },
    }))
  return [['containers.list', kubeletLives(node) ? JSON.stringify({ containers }) : { code: 1 }]]
}

export const imagesSections: SectionsOf = (_state, node) => [
  [
    'images.list',
    kubeletLives(node) ? JSON.stringify({ images: node.images.map((tag) => ({ repoTags: [tag] })) }) : { code: 1 },
  ],
]

/** One for each namespace and set of labels. */
const identityOf = ({ pods }: ClusterState, { namespace, labels }: PodState): number =>
  1_000 + pods.findIndex((one) => one.namespace === namespace && isDeepStrictEqual(one.labels, labels))

/** The identities that may connect to a pod, as cluster/reach.ts reads policies. 0 is everybody. */
function admitted(state: ClusterState, pod: PodState): number[] {
  const own = policiesOf(state).filter((policy) => selects(policy, pod))
  if (own.length === 0) return [0]
  const hasRule = own.some(({ spec }) => (spec as PolicySpec).ingress.length > 0)
  const peers = hasRule ? state.pods.filter(({ namespace }) => namespace === pod.namespace) : []
  return [...new Set(peers.map((peer) => identityOf(state, peer)))]
}

const allow = (direction: string, identity: number) =>
  `Allow    ${direction}     ${identity}     ANY     NONE     disabled    0    0    0\n`

/** Cilium's endpoints of the pods that run. Those that are still open to everybody have an entry for it. */
export const endpointSections: SectionsOf = (state, node) => {
  const agent = state.cilium.agents[node.name]
  if (!kubeletLives(node) || !agent?.ready) return []
  const opened = state.cilium.opened[node.name] ?? []
  const endpoints = node.sandboxes
    .filter((sandbox) => sandbox.ready && hasEndpoint(sandbox))
    .flatMap((sandbox) => state.pods.filter((pod) => podKey(pod) === sandbox.pod))
    .map((pod, at) => {
      const ingress = state.cilium.enforcing[node.name] ? admitted(state, pod) : [0]
      const inKernel = new Set(opened.includes(podKey(pod)) ? [0, ...ingress] : ingress)
      const egress = state.cilium.enforcing[node.name] && mayNotSend(state, pod) ? [] : [0]
      const status = {
        state: 'ready',
        identity: { id: identityOf(state, pod) },
        'external-identifiers': { 'cni-attachment-id': `${at}:eth0` },
        policy: { realized: { 'allowed-ingress-identities': ingress, 'allowed-egress-identities': egress } },
      }
      const entries = [
        ...[...inKernel].map((identity) => allow('Ingress', identity)),
        ...egress.map((identity) => allow('Egress', identity)),
      ]
      const cached = `${at} /var/run/netns/cni-${at} ${pod.ip} ${pod.namespace} ${pod.name} uid\n`
      return { id: at + 1, status, cached, map: `Endpoint ID: ${at + 1}\n\n${entries.join('')}\n` }
    })
  return [
    ['endpoints.maps', endpoints.map(({ map }) => map).join('') || 'no maps found\n'],
    ['endpoints.list', JSON.stringify(endpoints.map(({ id, status }) => ({ id, status })))],
    ['endpoints.pods', endpoints.map(({ cached }) => cached).join('')],
  ]
}

/** The header of the table of its parts, and no row of a degraded one. */
export const agentSections: SectionsOf = (state, node) =>
  kubeletLives(node) && state.cilium.agents[node.name]?.ready
    ? [['agent.degraded', 'Level\tModule\tComponent\tMessage\tError\n']]
    : []
