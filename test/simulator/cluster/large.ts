/** Clusters of up to 256 nodes, whose pods, Services and policies grow with them. */
import type { KubeObject } from '../../../src/access/kube/api.ts'
import { named } from './kube-router.ts'
import { makeCluster, namespaced, pod, type Shape } from './make.ts'
import { tableOf } from './netfilter.ts'
import type { Chain, ClusterState, PodState } from './state.ts'

/** Of the applications, in turn: ten on average. */
const replicas = [2, 3, 5, 30]
const appsOfNamespace = 5

interface App {
  pods: PodState[]
  service: KubeObject
  policy: KubeObject
}

/** One for each agent. Their pods are dealt out to the agents like cards. */
function appsOn(agents: readonly string[]): App[] {
  let dealt = 0
  return agents.map((_, at) => {
    const [namespace, name] = [`team-${Math.floor(at / appsOfNamespace)}`, `app-${at}`]
    const labels = { app: name }
    const ports = [{ protocol: 'TCP', port: 80, targetPort: 80 }]
    return {
      pods: Array.from({ length: replicas[at % replicas.length] }, (_, replica) =>
        pod(namespace, `${name}-${replica}`, agents[dealt++ % agents.length], labels),
      ),
      service: namespaced('v1', 'Service', namespace, name, {
        type: 'ClusterIP',
        clusterIP: `10.43.100.${at + 1}`,
        selector: labels,
        ports,
      }),
      policy: namespaced('networking.k8s.io/v1', 'NetworkPolicy', namespace, name, {
        podSelector: { matchLabels: labels },
        policyTypes: ['Ingress'],
        ingress: [{ from: [{ podSelector: {} }] }],
      }),
    }
  })
}

/** What kube-proxy writes for a Service on every node. */
function proxyChains({ pods, service: { metadata, spec } }: App): { jump: string; chains: Chain[] } {
  const name = `${metadata.namespace}/${metadata.name}`
  const own = `KUBE-SVC-${named(name)}`
  const toService = `-d ${Object(spec).clusterIP}/32 -p tcp -m comment --comment "${name} cluster IP" -m tcp --dport 80`
  const ends = pods.map(({ status: { ip } }) => ({ ip, chain: `KUBE-SEP-${named(`${name} ${ip}`)}` }))
  const choices = ends.map(
    ({ ip, chain }, at) =>
      `-m comment --comment "${name} -> ${ip}:80" -m statistic --mode random --probability ${(1 / (ends.length - at)).toFixed(11)} -j ${chain}`,
  )
  const toPod = (ip: string | null) => [
    `-s ${ip}/32 -m comment --comment "${name}" -j KUBE-MARK-MASQ`,
    `-p tcp -m comment --comment "${name}" -m tcp -j DNAT --to-destination ${ip}:80`,
  ]
  return {
    jump: `${toService} -j ${own}`,
    chains: [
      { name: own, policy: null, rules: [`! -s 10.42.0.0/16 ${toService} -j KUBE-MARK-MASQ`, ...choices] },
      ...ends.map(({ ip, chain }) => ({ name: chain, policy: null, rules: toPod(ip) })),
    ],
  }
}

/**
 * Beside what every simulated cluster has, each agent adds ten pods, a Service and a policy.
 * @param tookMs see ClusterState.large
 */
export function makeLargeCluster(shape: Shape, tookMs: Readonly<Record<string, number>> = {}): ClusterState {
  let apps: App[] = []
  const state = makeCluster(shape, 1, (fresh) => {
    apps = appsOn(Object.values(fresh.nodes).flatMap(({ name, role }) => (role === 'agent' ? name : [])))
    fresh.large = { tookMs }
    fresh.pace = 1
    for (const { pods, service, policy } of apps) {
      const { namespace = '', name } = service.metadata
      fresh.pods.push(...pods)
      fresh.objects[`Namespace /${namespace}`] = { apiVersion: 'v1', kind: 'Namespace', metadata: { name: namespace } }
      for (const object of [service, policy]) fresh.objects[`${object.kind} ${namespace}/${name}`] = object
    }
  })
  // No pod gets another address in a move in place, so these never change, and all nodes can share them.
  const served = apps.map(proxyChains)
  const mark = { name: 'KUBE-MARK-MASQ', policy: null, rules: ['-j MARK --set-xmark 0x4000/0x4000'] }
  for (const node of Object.values(state.nodes)) {
    const nat = tableOf(node, 'nat')
    nat.chains.find(({ name }) => name === 'KUBE-SERVICES')?.rules.push(...served.map(({ jump }) => jump))
    nat.chains.push(mark, ...served.flatMap(({ chains }) => chains))
  }
  return state
}
