import type { KubeFacts, KubePod } from '../../access/kube/facts.ts'
import type { PolicyPeer, PolicySpec } from '../../access/kube/policy-spec.ts'
import { hasEnded } from '../../cluster/pods/readiness.ts'
import { workloadOf, workloadTitle } from '../../cluster/pods/workload.ts'
import { networkPolicy, trimmed } from '../../cluster/policies/manifests.ts'
import { isInCidr } from '../../model/facts/cidr.ts'
import { type Component, isMadeBy } from '../components.ts'
import type { Images } from '../images.ts'
import {
  clusterDns,
  controller,
  cronJobWith,
  type Manifest,
  type Port,
  template,
  toleratingAll,
} from '../scenarios/manifests.ts'
import type { Workload } from '../scenarios/scenario.ts'
import type { Addresses } from './addresses.ts'

/** A lab of four nodes on two cores starts as many in a minute. */
const mostWorkloads = 40
/** Two show what one replica after another shows. */
const mostReplicas = 2

/** Labels that Kubernetes gives each pod by itself. */
const perPod =
  /^(pod-template-(hash|generation)|controller-(revision-hash|uid)|job-name)$|^(statefulset|apps|batch)\.kubernetes\.io\//
/** Ports of K3s, sshd and Cilium on every node. */
const nodePorts = new Set([22, 2379, 2380, 2381, 2382, 4240, 4244, 6443, 6444, 9234, 9878, 9879, 9890, 9891, 9963])
const isNodePort = (port: number) => nodePorts.has(port) || (port >= 10_248 && port <= 10_260)

type Labels = Record<string, string>
interface Copied {
  kind: 'Deployment' | 'DaemonSet'
  namespace: string
  name: string
  replicas: number
  labels: Labels
  ports: Port[]
  hostNetwork: boolean
}

const isDns = ({ namespace, labels }: KubePod) => namespace === 'kube-system' && labels['k8s-app'] === 'kube-dns'
const ownLabels = (labels: Labels): Labels =>
  Object.fromEntries(Object.entries(labels).filter(([key]) => !perPod.test(key)))

/**
 * Everything that runs on a cluster, with placeholders that listen on the same TCP ports.
 * @param packaged components that the copy's K3s runs itself. They get no placeholders
 */
export function placeholdersFor(
  kube: KubeFacts,
  addresses: Addresses,
  packaged: readonly Component[],
): { of(nodes: number, images: Images): Workload; differences: string[] } {
  const isOwn = (object: { namespace: string; name: string }) => !isMadeBy(packaged, object)
  const running = kube.pods
    .filter(isOwn)
    .filter((pod) => !hasEnded(pod) && !isDns(pod) && !/^(Job|Node)\//.test(pod.owner ?? ''))
  const groups = Map.groupBy(running, workloadTitle)
  const all = [...groups.values()].flatMap(copyOf)
  // Those that most policies could be about: a namespace with policies comes first.
  const count = (namespace: string) => kube.policies.filter((policy) => policy.namespace === namespace).length
  const copied = all.toSorted((a, b) => count(b.namespace) - count(a.namespace)).slice(0, mostWorkloads)
  const ownServices = kube.services.filter(isOwn)
  const services = ownServices.filter(isCopied)
  const leftOut = all.reduce((sum, { replicas }) => sum + Math.max(0, replicas - mostReplicas), 0)
  const udp = copied.filter(({ ports }) => ports.some(({ protocol }) => protocol === 'UDP')).length
  return {
    differences: [
      'containers are placeholders that listen on the same TCP ports',
      ...(all.length > copied.length
        ? [
            `${all.length - copied.length} of ${all.length} workloads are not copied; namespaces with policies are copied first`,
          ]
        : []),
      ...(leftOut > 0 ? [`workloads have at most ${mostReplicas} replicas. Pods left out: ${leftOut}`] : []),
      ...(udp > 0 ? [`${udp} workloads have UDP ports, on which nothing answers`] : []),
      ...(ownServices.length > services.length + 2
        ? ['Services without a selector, and external names, are not copied']
        : []),
    ],
    of: (nodes, images) => ({
      pods: copied.reduce(
        (sum, one) => sum + (one.kind === 'DaemonSet' ? nodes : Math.min(one.replicas, mostReplicas)),
        0,
      ),
      objects: [
        ...kube.namespaces.flatMap(namespaceOf),
        ...clusterDns(images.dns),
        ...kube.policies.map(({ namespace, name, spec }) => policyOf(namespace, name, spec, addresses)),
        ...copied.map((one) => manifestOf(one, images)),
        ...kube.cronJobs.map((one) => cronJobOf(one, kube.pods, images)),
        ...services.map((one) => serviceOf(one, packaged.includes('servicelb'))),
      ],
    }),
  }
}

function copyOf(pods: readonly KubePod[]): Copied[] {
  const [first] = pods
  if (first === undefined) return []
  const named = new Set<string>()
  const ports = (first.containerPorts ?? []).flatMap(({ name, port, protocol, hostPort }): Port[] => {
    if (protocol !== 'TCP' && protocol !== 'UDP') return []
    // Two containers of a pod may use one name; the copy has only one container.
    const isNew = name !== null && !named.has(name)
    if (isNew) named.add(name)
    return [{ containerPort: port, protocol, ...(isNew ? { name } : {}), ...(hostPort === null ? {} : { hostPort }) }]
  })
  if (first.hostNetwork && ports.some(({ containerPort }) => isNodePort(containerPort))) return []
  return [
    {
      kind: first.owner?.startsWith('DaemonSet/') ? 'DaemonSet' : 'Deployment',
      namespace: first.namespace,
      name: workloadOf(first).name,
      replicas: pods.length,
      labels: ownLabels(first.labels),
      ports,
      hostNetwork: first.hostNetwork,
    },
  ]
}

function manifestOf({ kind, namespace, name, replicas, labels, ports, hostNetwork }: Copied, images: Images): Manifest {
  // The original's selector is not known, so the copy has a label of its own.
  const own = { 'cni-migrate.io/copy-of': name.slice(0, 63).replace(/[^a-z0-9]+$/, '') }
  const tcp = ports.filter(({ protocol }) => protocol === 'TCP').map(({ containerPort }) => containerPort)
  const container = { name: 'placeholder', ...images.listening(tcp), ports }
  const pod = template({ ...labels, ...own }, [container], { hostNetwork, spec: toleratingAll })
  return controller({ name, namespace }, own, pod, kind === 'Deployment' ? Math.min(replicas, mostReplicas) : undefined)
}

function cronJobOf(
  { namespace, name, schedule, suspended }: KubeFacts['cronJobs'][number],
  pods: readonly KubePod[],
  images: Images,
): Manifest {
  const last = pods.find((pod) => pod.namespace === namespace && pod.owner?.startsWith(`Job/${name}-`))
  const container = { name: 'placeholder', ...images.job, imagePullPolicy: 'IfNotPresent' }
  const pod = {
    metadata: { labels: ownLabels(last?.labels ?? {}) },
    spec: { restartPolicy: 'Never', containers: [container] },
  }
  return cronJobWith({ name, namespace }, { schedule, suspend: suspended }, pod)
}

/** K3s makes its own namespaces; they are here only for labels that people gave them. */
function namespaceOf({ name, labels }: KubeFacts['namespaces'][number]): Manifest[] {
  const own = Object.entries(labels).filter(([key]) => key !== 'kubernetes.io/metadata.name')
  const isThere = name === 'default' || name.startsWith('kube-')
  if (isThere && own.length === 0) return []
  return [{ apiVersion: 'v1', kind: 'Namespace', metadata: { name, labels: Object.fromEntries(own) } }]
}

type ServiceFacts = KubeFacts['services'][number]
/** The API's and DNS' Services are in every cluster. */
const isCopied = ({ namespace, name, type, selector }: ServiceFacts) =>
  type !== 'ExternalName' && Object.keys(selector).length > 0 && !(namespace === 'kube-system' && name === 'kube-dns')

function typeOf({ type, ports }: Pick<ServiceFacts, 'type' | 'ports'>, hasServiceLb: boolean): string {
  if (type === 'LoadBalancer' && hasServiceLb) return type
  return ports.some(({ nodePort }) => nodePort !== null) ? 'NodePort' : 'ClusterIP'
}

const serviceOf = (
  { namespace, name, type, clusterIp, clusterIp6, ports, selector }: ServiceFacts,
  hasServiceLb: boolean,
): Manifest => ({
  apiVersion: 'v1',
  kind: 'Service',
  metadata: { name, namespace },
  spec: {
    type: typeOf({ type, ports }, hasServiceLb),
    ...(clusterIp === null ? { clusterIP: 'None' } : {}),
    ...(clusterIp6 === undefined ? {} : { ipFamilyPolicy: 'PreferDualStack' }),
    selector,
    ports: ports.map(({ protocol, port, nodePort, targetPort }, at) => ({
      name: `port-${at}`,
      protocol,
      port,
      targetPort: targetPort ?? port,
      ...(nodePort === null ? {} : { nodePort }),
    })),
  },
})

function policyOf(namespace: string, name: string, spec: PolicySpec, { ofRange }: Addresses): Manifest {
  const peer = (one: PolicyPeer) => ({ ...one, ipBlock: one.ipBlock && blockOf(one.ipBlock) })
  const blockOf = ({ cidr, except }: NonNullable<PolicyPeer['ipBlock']>) => {
    const range = ofRange(cidr)
    // The API refuses an exception that is not in the range.
    return { cidr: range, except: except.map(ofRange).filter((one) => one !== range && isInCidr(one, range)) }
  }
  const ingress = spec.ingress.map(({ from, ports }) => ({ from: from.map(peer), ports }))
  const egress = spec.egress.map(({ to, ports }) => ({ to: to.map(peer), ports }))
  return { ...networkPolicy, metadata: { name, namespace }, spec: Object(trimmed({ ...spec, ingress, egress })) }
}
