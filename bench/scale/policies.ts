/** Clusters with many policies, in the ways in which real ones have many. */
import { policySpecSchema } from '../../src/access/kube/policy-spec.ts'
import type { Facts } from '../../src/model/facts/facts.ts'

const app = (name: string) => ({ matchLabels: { app: name } })
const ingress = (peer: object, port: number | string) => ({ ingress: [{ from: [peer], ports: [{ port }] }] })
const rangeOf = (number: number) => ({ ipBlock: { cidr: `172.${16 + (number >> 8)}.${number & 255}.0/24` } })
/** Port 443 would block the plan, because it opens Traefik's load balancer. */
const toInternet = {
  policyTypes: ['Egress'],
  egress: [{ to: [{ ipBlock: { cidr: '0.0.0.0/0' } }], ports: [{ port: 587 }] }],
}

interface Shape {
  spec(number: number): object
  /** Each policy selects a workload of its own, with so many pods. Without it, all select the same two. */
  pods?: number
  /** So many policies share a namespace. Without it, all do. */
  inNamespace?: number
}

export const shapes = {
  'by label, on 2 workloads': { spec: (number) => ingress({ podSelector: app('shop') }, 8080 + number) },
  'by range, on 2 workloads': { spec: (number) => ingress(rangeOf(number), 8080 + number) },
  'by label, each with 2 pods': {
    spec: (number) => ingress({ podSelector: app(`app-${number + 1}`) }, 'web'),
    pods: 2,
  },
  'by range, each with 2 pods': { spec: (number) => ingress(rangeOf(number), 8080), pods: 2, inNamespace: 10 },
  'to 0.0.0.0/0, each with 2 pods': { spec: () => toInternet, pods: 2, inNamespace: 10 },
  'to 0.0.0.0/0, each without pods': { spec: () => toInternet, pods: 0 },
} satisfies Record<string, Shape>

/** The facts of examples/home, or of a copy with more nodes, with so many more policies. */
export function withPolicies(given: Facts, count: number, { spec, pods, inNamespace }: Shape): Facts {
  const facts = structuredClone(given)
  const { kube } = facts
  const sample = kube.pods.find(({ labels }) => labels.app === 'db')
  if (sample === undefined) throw new Error('these are not the facts of examples/home')
  for (let number = 0; number < count; number++) {
    const namespace = inNamespace === undefined ? 'web' : `team-${Math.floor(number / inNamespace)}`
    if (number % (inNamespace ?? Number.NaN) === 0) kube.namespaces.push({ name: namespace, labels: {} })
    const name = pods === undefined ? (number % 2 === 0 ? 'db' : 'shop') : `app-${number}`
    const full = policySpecSchema.parse({ podSelector: app(name), policyTypes: ['Ingress'], ...spec(number) })
    kube.policies.push({ namespace, name: `policy-${number}`, spec: full })
    for (let replica = 0; replica < (pods ?? 0); replica++) {
      const node = kube.nodes[(number + replica) % kube.nodes.length]
      const own = { name: `${name}-abc-${replica}`, uid: `${name}-${replica}`, owner: `ReplicaSet/${name}-abc` }
      // More pods than a node has addresses share some, which no policy here can see.
      const ip = node?.podCidr?.replace(/0\/24$/, `${20 + (number % 230)}`) ?? null
      const labels = { app: name, 'pod-template-hash': 'abc' }
      kube.pods.push({ ...sample, ...own, namespace, labels, node: node?.name ?? null, ip })
    }
  }
  return facts
}
