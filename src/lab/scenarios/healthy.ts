import type { Images } from '../images.ts'
import {
  clusterDns,
  cronJob,
  daemonSet,
  type Manifest,
  namespace,
  policy,
  server,
  service,
  serving,
} from './manifests.ts'
import { policiesOf } from './ring-policies.ts'
import type { Scenario } from './scenario.ts'

/** Namespaces in a ring: each one allows the clients of the next. Two of them also restrict egress. */
const namespaces = ['shop', 'pay', 'data', 'edge'] as const
const closed: readonly string[] = ['pay', 'data']

const deployments = [
  { namespace: 'shop', name: 'web', labels: { role: 'server' }, replicas: 2 },
  { namespace: 'shop', name: 'cli', labels: { role: 'client' } },
  { namespace: 'pay', name: 'web', labels: { role: 'server' } },
  { namespace: 'pay', name: 'cli', labels: { role: 'client' } },
  { namespace: 'data', name: 'web', labels: { role: 'server' } },
  { namespace: 'edge', name: 'cli', labels: { role: 'client' } },
] as const

/** A dozen pods in four namespaces, with sixty policies. */
export function ringWorkload(images: Images): Manifest[] {
  const port = { port: 80, targetPort: 8080 }
  return [
    ...namespaces.map((name) => namespace(name, { team: name })),
    ...clusterDns(images.dns),
    ...namespaces.flatMap((name, index) => {
      const neighbour = namespaces[(index + 1) % namespaces.length] ?? name
      const specs = policiesOf(neighbour, name, closed.includes(name))
      return Object.entries(specs).map(([title, spec]) => policy(name, title, spec))
    }),
    ...deployments.map((one) => serving(one, images.server)),
    // With a host port on every node, because a migration must also clean up the rules of the portmap plugin.
    daemonSet({ namespace: 'edge', name: 'probe', labels: { role: 'probe' } }, [
      server('probe', images.server, [{ name: 'probe', containerPort: 8080, hostPort: 9100, protocol: 'TCP' }]),
    ]),
    cronJob({ namespace: 'data', name: 'report', schedule: '*/5 * * * *' }, images.job),
    service({ namespace: 'shop', name: 'web' }, [port]),
    service({ namespace: 'pay', name: 'web' }, [port]),
    service({ namespace: 'data', name: 'web' }, [{ ...port, nodePort: 30_080 }]),
  ]
}

/** The number of these pods: those of the Deployments, one probe on each node, and DNS. */
export const ringPods = (nodeCount: number, images: Images): number =>
  deployments.reduce((sum, one) => sum + ('replicas' in one ? one.replicas : 1), nodeCount) +
  (images.dns === undefined ? 0 : 1)

export const healthy: Scenario = {
  summary: 'nothing is wrong',
  minNodes: 1,
  workload: (nodes, images) => ({ objects: ringWorkload(images), pods: ringPods(nodes.length, images) }),
}
