/** The pods, Services and policies of the matrix. The pods only hold a namespace: exchange.py answers for them. */
import type { Lab } from '../../src/lab/lab.ts'
import { ipv6Of, network } from '../../src/lab/layout.ts'
import { app, deployment, type Manifest, namespace, policy, service, toDns } from '../../src/lab/scenarios/manifests.ts'
import { onNode, serverOf } from '../../test/lab/support/lab-access.ts'
import { applyAndWait, inBothFamilies, pause, sidesOf } from '../in-place/workload.ts'

export const space = 'matrix'

/** open: no policy. guarded: its policy admits the pods here and the client outside. closed: its policy admits none of them. */
const servers = ['open', 'guarded', 'closed'] as const
export type Server = (typeof servers)[number]

/** internal: internalTrafficPolicy is Local. local: externalTrafficPolicy is. */
const kinds = ['cluster', 'local', 'internal'] as const

/**
 * Each Service has its own port on the pods. Cilium mixes up two connections that reach one port of a pod from the same
 * source port, and masquerading chooses that port by chance.
 */
export const services = [...servers, 'sticky' as const]
  .flatMap((backend) => kinds.map((kind) => ({ name: `${backend}-${kind}`, backend, kind })))
  .map((one, at) => ({
    ...one,
    port: 7810 + at,
    targetPort: 7830 + at,
    nodePort: 30_810 + at,
    externalIp: `192.0.2.${10 + at}`,
    externalIp6: `2001:db8::${10 + at}`,
  }))

export const ports = { direct: 7800, behindHostPort: 7801 }
/** The pod `open` joins it. */
export const groupOf = (isIpv6 = false): string => (isIpv6 ? 'ff05::7702' : '239.77.0.2')
export const hostPortOf = (server: Server): number => 7850 + servers.indexOf(server)
export const headlessOf = (server: Server): string => `${server}-headless`

/** The pods behind the Services with session affinity: two on the server's node, so that `Local` has a choice too. */
export const stickyPods = ['sticky-1', 'sticky-2', 'sticky-far'] as const
export const serverPods = [...servers, ...stickyPods] as const
export const clientPods = ['near', 'far', 'caged-near', 'caged-far', 'host-far'] as const

const named = (name: string) => ({ namespace: space, name })
const protocols = ['TCP', 'UDP'] as const

function pods(lab: Lab): Manifest[] {
  const { here, there } = sidesOf(lab)
  return [...serverPods, ...clientPods].map((name) => {
    const server = servers.find((one) => one === name)
    const hostPorts = protocols.flatMap((protocol) =>
      server ? { containerPort: ports.behindHostPort, hostPort: hostPortOf(server), protocol } : [],
    )
    const labels = { role: name.split('-')[0] ?? name }
    return deployment({ ...named(name), labels }, [{ ...pause, ports: hostPorts }], {
      nodes: [name.endsWith('far') ? here.name : there.name],
      ...(name === 'host-far' && { hostNetwork: true }),
    })
  })
}

/** `isForPool`: the Services with `Local` are of the type NodePort. cells.ts says why. */
interface Balancers {
  isForPool: boolean
}

const isBalancer = ({ kind }: (typeof services)[number], { isForPool }: Balancers): boolean =>
  kind === 'cluster' || (kind === 'local' && !isForPool)

function serviceOf(
  { name, backend, kind, port, targetPort, nodePort, externalIp, externalIp6 }: (typeof services)[number],
  { isDualStack }: Lab,
  type: 'LoadBalancer' | 'NodePort',
): Manifest {
  const isExternal = kind !== 'internal'
  const made = service(
    named(name),
    protocols.map((protocol) => ({
      name: protocol.toLowerCase(),
      protocol,
      port,
      targetPort,
      ...(isExternal && { nodePort }),
    })),
  )
  const spec = {
    ...made.spec,
    selector: { role: backend },
    sessionAffinity: backend === 'sticky' ? 'ClientIP' : 'None',
    ...(isExternal
      ? {
          type,
          externalIPs: [externalIp, ...(isDualStack ? [externalIp6] : [])],
          externalTrafficPolicy: kind === 'local' ? 'Local' : 'Cluster',
        }
      : { internalTrafficPolicy: 'Local' }),
  }
  return { ...made, spec }
}

function policies({ isDualStack }: Lab): Manifest[] {
  const ranges = [`${network.operator}/32`, ...(isDualStack ? [`${ipv6Of(network.operator)}/128`] : [])]
  const outside = ranges.map((cidr) => ({ ipBlock: { cidr } }))
  return [
    policy(space, 'guarded', {
      podSelector: app('guarded'),
      policyTypes: ['Ingress'],
      ingress: [{ from: [{ podSelector: {} }, ...outside] }],
    }),
    policy(space, 'closed', {
      podSelector: app('closed'),
      policyTypes: ['Ingress'],
      ingress: [{ from: [{ podSelector: app('open') }] }],
    }),
    ...(['near', 'far'] as const).map((side) =>
      policy(space, `caged-${side}`, {
        podSelector: app(`caged-${side}`),
        policyTypes: ['Egress'],
        egress: [toDns, { to: [{ podSelector: app('open') }, ...outside] }],
      }),
    ),
  ]
}

/** Resolves when their replacements are ready. */
export async function recreatePods(lab: Lab, apps: readonly string[]): Promise<void> {
  await onNode(lab, serverOf(lab), `k3s kubectl -n ${space} delete pods -l 'app in (${apps.join(',')})'`)
  await addWorkload(lab)
}

/** Resolves when the pods are ready, and ServiceLB serves. Safe to repeat. */
export async function addWorkload(lab: Lab, wanted: Balancers = { isForPool: false }): Promise<void> {
  const typeOf = (one: (typeof services)[number]) => (isBalancer(one, wanted) ? 'LoadBalancer' : 'NodePort')
  const headless = servers.map((server) =>
    service({ ...named(headlessOf(server)), app: server, headless: true }, [
      { port: ports.direct, targetPort: ports.direct },
    ]),
  )
  await applyAndWait(lab, [
    namespace(space),
    ...policies(lab),
    ...[...services.map((one) => serviceOf(one, lab, typeOf(one))), ...headless].map(inBothFamilies),
    ...pods(lab),
  ])
  const balancers = services.filter((one) => isBalancer(one, wanted)).map(({ name }) => `service/${name}`)
  const wait = 'k3s kubectl wait --timeout=300s'
  await onNode(
    lab,
    serverOf(lab),
    `${wait} -n ${space} --for 'jsonpath={.status.loadBalancer.ingress}' ${balancers.join(' ')} &&
     ${wait} -n kube-system --for condition=Ready pods -l svccontroller.k3s.cattle.io/svcnamespace=${space}`,
  )
}
