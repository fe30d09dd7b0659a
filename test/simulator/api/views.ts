import type { KubeObject } from '../../../src/access/kube/api.ts'
import { ciliumKinds, hasAgent, helmJob, shortDigest } from '../cluster/cilium.ts'
import { type ClusterState, hexId, isHeard, type NodeState, type PodState, podKey, storedOf } from '../cluster/state.ts'

const iso = (ms: number) => new Date(ms).toISOString()
const condition = (type: string, isTrue: boolean, message = '') => ({
  type,
  status: isTrue ? 'True' : 'False',
  message,
})

function nodeObject(state: ClusterState, node: NodeState): KubeObject {
  return {
    apiVersion: 'v1',
    kind: 'Node',
    metadata: {
      name: node.name,
      uid: `uid-of-${node.name}-${node.joinedMs ?? 0}`,
      labels: node.labels,
      annotations: {
        ...node.annotations,
        // flannel writes it, and nothing removes it.
        ...(node.joinedMs === undefined && { 'flannel.alpha.coreos.com/backend-type': 'vxlan' }),
        ...(node.runs ? { 'k3s.io/node-args': JSON.stringify(node.runs.args) } : {}),
      },
    },
    spec: {
      podCIDR: `10.42.${node.index}.0/24`,
      ...(node.unschedulable ? { unschedulable: true } : {}),
      taints: node.taints,
    },
    status: {
      conditions: [
        {
          ...condition('Ready', node.nodeReady, node.nodeReady ? '' : 'cni plugin not initialized'),
          ...(!isHeard(state, node) && { status: 'Unknown' }),
        },
        ...(node.role === 'server' ? [condition('EtcdIsVoter', true)] : []),
        ...(node.ciliumIsUp ? [{ ...condition('NetworkUnavailable', false), reason: 'CiliumIsUp' }] : []),
      ],
      addresses: [{ type: 'InternalIP', address: node.address }],
      nodeInfo: { kubeletVersion: 'v1.31.4+k3s1' },
    },
  }
}

const isUnheard = (state: ClusterState, name: string): boolean =>
  name in state.nodes && !isHeard(state, state.nodes[name])

function podObject(state: ClusterState, pod: PodState): KubeObject {
  const { ip } = pod.status
  const ready = pod.status.ready && !isUnheard(state, pod.node)
  return {
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: {
      name: pod.name,
      namespace: pod.namespace,
      uid: `uid-of-${podKey(pod)}`,
      labels: pod.labels,
      ...(pod.annotations ? { annotations: pod.annotations } : {}),
      ...(pod.deleted && { deletionTimestamp: iso(state.nowMs) }),
      ownerReferences: [{ kind: pod.owner.split('/')[0], name: pod.owner.split('/')[1] }],
    } as KubeObject['metadata'],
    spec: {
      nodeName: pod.node,
      hostNetwork: pod.hostNetwork,
      containers: [{ ports: pod.ports, readinessProbe: {} }],
    },
    status: {
      phase: 'Running',
      ...(ip === null ? {} : { podIP: ip }),
      conditions: [condition('Ready', ready)],
      containerStatuses: [{ name: 'main', restartCount: 0, state: { running: {} } }],
    },
  }
}

function leaseObject(namespace: string, name: string, holder: string, renewedMs: number): KubeObject {
  return {
    apiVersion: 'coordination.k8s.io/v1',
    kind: 'Lease',
    metadata: { name, namespace },
    spec: { holderIdentity: holder, renewTime: iso(renewedMs) },
  }
}

function leases(state: ClusterState): KubeObject[] {
  const { control, cilium } = state
  return [
    ...['kube-controller-manager', 'kube-scheduler'].map((name) =>
      leaseObject('kube-system', name, 'somebody', control.renewedMs),
    ),
    ...Object.values(state.nodes).map((node) => leaseObject('kube-node-lease', node.name, node.name, node.heartbeatMs)),
    ...(cilium.operatorReady > 0
      ? [leaseObject('kube-system', 'cilium-operator-resource-lock', 'operator', state.nowMs)]
      : []),
  ]
}

const crashing = (name: string) => ({
  name,
  restartCount: 5,
  state: { waiting: { reason: 'CrashLoopBackOff' } },
  lastState: { terminated: { reason: 'Error', exitCode: 1 } },
})

/** Only while it fails: one that works is over before anybody looks. */
function helmPods(state: ClusterState): KubeObject[] {
  const job = state.helmFails && helmJob(state)
  if (!job) return []
  const metadata = {
    name: `helm-${job}-cilium-1`,
    namespace: 'kube-system',
    uid: `uid-of-helm-${job}`,
    labels: { 'helmcharts.helm.cattle.io/chart': 'cilium' },
    ownerReferences: [{ kind: 'Job', name: `helm-${job}-cilium` }],
  }
  const spec = { nodeName: 's1', hostNetwork: true, containers: [{ ports: [] }] }
  const status = { phase: 'Running', conditions: [condition('Ready', false)], containerStatuses: [crashing('helm')] }
  return [{ apiVersion: 'v1', kind: 'Pod', metadata, spec, status }]
}

/** The kubelet's attempts so far: it restarts a container at once, and then doubles its pause. So it does for a mount. */
function attemptsMs({ nowMs }: ClusterState, { how, sinceMs }): number[] {
  const afterMs = how === 'crash' ? [1, 3, 15, 37, 79, 161, 323] : [0, 0.5, 1.5, 3.5, 7.5, 15.5, 31.5, 63.5, 127.5]
  return afterMs.map((seconds) => sinceMs + seconds * 1000).filter((atMs) => atMs <= nowMs)
}

function stuckStatus(state: ClusterState, stuck) {
  const restartCount = attemptsMs(state, stuck).length - 1
  if (stuck.how === 'secret' || restartCount < 0)
    return { phase: 'Pending', containerStatuses: [{ name: 'cilium-agent', state: { waiting: {} } }] }
  const terminated = { reason: 'Error', exitCode: 1, message: 'level=fatal msg="invalid option" token=hunter2\n' }
  return { containerStatuses: [{ ...crashing('cilium-agent'), restartCount, lastState: { terminated } }] }
}

export const warningEvents = (state: ClusterState) =>
  Object.entries(state.cilium.agents).flatMap(([node, { serial, stuck }]) => {
    if (stuck?.how !== 'secret') return []
    const times = attemptsMs(state, stuck).map(iso)
    return {
      involvedObject: { uid: `uid-of-cilium-${serial}-${node}` },
      reason: 'FailedMount',
      message: 'MountVolume.SetUp failed for volume "keys" : secret "keys" not found',
      count: times.length,
      firstTimestamp: times[0],
      lastTimestamp: times.at(-1),
    }
  })

const labelsOf = (app: string, template: string) => ({
  'k8s-app': app,
  'app.kubernetes.io/part-of': 'cilium',
  'controller-revision-hash': shortDigest(template),
})

/** Only the newest of each DaemonSet. */
function revisions({ cilium: { release, withoutAgents } }: ClusterState): KubeObject[] {
  const templates = { cilium: release?.settings.template, 'cilium-envoy': release?.settings.envoy?.template }
  return Object.entries(withoutAgents ? {} : templates)
    .filter(([, template]) => template !== undefined)
    .map(([app, template]) => ({
      apiVersion: 'apps/v1',
      kind: 'ControllerRevision',
      metadata: { name: `${app}-${shortDigest(template)}`, namespace: 'kube-system', labels: labelsOf(app, template) },
      revision: 1,
    }))
}

function envoyPods(state: ClusterState): KubeObject[] {
  const { envoys = {}, agents, badValues } = state.cilium
  return Object.entries(envoys).map(([node, { serial, template, sinceMs }]) => {
    const [name, isBad] = [`cilium-envoy-${serial}-${node}`, badValues && template.includes(badValues.word)]
    return {
      apiVersion: 'v1',
      kind: 'Pod',
      metadata: { name, namespace: 'kube-system', uid: `uid-of-${name}`, labels: labelsOf('cilium-envoy', template) },
      spec: { nodeName: node, hostNetwork: true, containers: [{ ports: [] }] },
      status: {
        phase: 'Running',
        conditions: [condition('Ready', !isBad && agents[node]?.ready === true && !isUnheard(state, node))],
        ...(isBad && stuckStatus(state, { how: 'crash', sinceMs })),
      },
    }
  })
}

function agentPods(state: ClusterState): KubeObject[] {
  return Object.entries(state.cilium.agents).map(([node, { serial, stage, template, ready, terminating, stuck }]) => ({
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: {
      name: `cilium-${serial}-${node}`,
      namespace: 'kube-system',
      uid: `uid-of-cilium-${serial}-${node}`,
      labels: labelsOf('cilium', template),
      annotations: stage === '' ? {} : { 'cni-migrate.io/stage': stage },
      ...((terminating || state.cilium.withoutAgents) && { deletionTimestamp: iso(state.nowMs) }),
    },
    spec: { nodeName: node, hostNetwork: true, containers: [{ ports: [] }] },
    status: {
      phase: 'Running',
      podIP: state.nodes[node]?.address,
      conditions: [condition('Ready', ready && !isUnheard(state, node))],
      ...(state.nodes[node]?.agentCrashes && { containerStatuses: [crashing('cilium-agent')] }),
      ...(stuck && stuckStatus(state, stuck)),
    },
  }))
}

const envoySet: KubeObject = {
  apiVersion: 'apps/v1',
  kind: 'DaemonSet',
  metadata: { name: 'cilium-envoy', namespace: 'kube-system', labels: { 'k8s-app': 'cilium-envoy' } },
  spec: { template: { spec: { containers: [] } } },
}

function daemonSets(state: ClusterState): KubeObject[] {
  const { release, withoutAgents, generation, observed, agents } = state.cilium
  if (release === null || withoutAgents) return []
  const { settings } = release
  const all = Object.values(agents)
  return [
    {
      apiVersion: 'apps/v1',
      kind: 'DaemonSet',
      metadata: {
        name: 'cilium',
        namespace: 'kube-system',
        labels: { 'k8s-app': 'cilium' },
        generation,
      } as KubeObject['metadata'],
      spec: { updateStrategy: { type: settings.strategy } },
      status: {
        desiredNumberScheduled: Object.values(state.nodes).filter((node) => hasAgent(state, node)).length,
        numberReady: Object.keys(agents).filter((node) => agents[node].ready && !isUnheard(state, node)).length,
        updatedNumberScheduled: all.filter(({ template }) => template === settings.template).length,
        observedGeneration: observed,
      },
    },
    ...(settings.envoy ? [envoySet] : []),
  ]
}

const deployments = ({ cilium }: ClusterState): KubeObject[] =>
  cilium.release === null || cilium.withoutAgents
    ? []
    : [
        {
          apiVersion: 'apps/v1',
          kind: 'Deployment',
          metadata: { name: 'cilium-operator', namespace: 'kube-system' },
          status: { readyReplicas: cilium.operatorReady },
        },
      ]

const definitions = ({ cilium }: ClusterState): KubeObject[] =>
  cilium.kinds.map((kind) => ({
    apiVersion: 'apiextensions.k8s.io/v1',
    kind: 'CustomResourceDefinition',
    metadata: { name: `${kind}.cilium.io` },
    spec: { names: { kind: ciliumKinds[kind] ?? kind }, versions: [{ name: 'v2', storage: true }] },
  }))

const ciliumNodes = ({ cilium }: ClusterState): KubeObject[] =>
  Object.entries(
    cilium.kinds.length > 0 && (cilium.operatorReady > 0 || cilium.withoutOperator || !cilium.release)
      ? cilium.ranges
      : {},
  ).map(([name, range]) => ({
    apiVersion: 'cilium.io/v2',
    kind: 'CiliumNode',
    metadata: { name },
    spec: { ipam: { podCIDRs: [range] } },
  }))

const ciliumEndpoints = ({ cilium }: ClusterState): KubeObject[] =>
  Object.entries(cilium.kinds.length > 0 ? cilium.endpoints : {}).map(([key, ip]) => ({
    apiVersion: 'cilium.io/v2',
    kind: 'CiliumEndpoint',
    metadata: { namespace: key.split('/')[0] ?? '', name: key.split('/')[1] ?? '', uid: hexId(1) },
    status: { state: 'ready', networking: { addressing: [{ ipv4: ip }] } },
  }))

/** What the API has of a kind, made of the state where the state has a form of its own for it. */
export function objectsOf(state: ClusterState, kind: string): KubeObject[] {
  const stored = storedOf(state, kind)
  switch (kind) {
    case 'Node':
      return Object.values(state.nodes).map((node) => nodeObject(state, node))
    case 'Pod': {
      const known = state.pods.filter(({ deleted }) => deleted !== 'forced')
      return [
        ...known.map((pod) => podObject(state, pod)),
        ...agentPods(state),
        ...envoyPods(state),
        ...helmPods(state),
        ...stored,
      ]
    }
    case 'Lease':
      return [...stored, ...leases(state)]
    case 'DaemonSet':
      return [...daemonSets(state), ...stored]
    case 'ControllerRevision':
      return revisions(state)
    case 'Deployment':
      return [
        ...deployments(state).filter(({ metadata }) => !stored.some((one) => one.metadata.name === metadata.name)),
        ...stored,
      ]
    case 'CustomResourceDefinition':
      return definitions(state)
    case 'CiliumNode':
      return ciliumNodes(state)
    case 'CiliumEndpoint':
      return ciliumEndpoints(state)
    default:
      return stored
  }
}
