/** Where the matrix' pods and nodes are in a lab, and which addresses they have. */
import { z } from 'zod'
import type { Lab } from '../../src/lab/lab.ts'
import { namespaceOf, network } from '../../src/lab/layout.ts'
import { ask, listPods, type Pod } from '../in-place/api.ts'
import { addressesOfNode, namespaceOfNode, namespaceOfPod } from '../in-place/places.ts'
import { sidesOf } from '../in-place/workload.ts'
import type { Addresses } from './aim.ts'
import type { Place } from './exchange.ts'
import type { Recording } from './outcome.ts'
import { clientPods, ports, serverPods, services, space } from './workload.ts'

async function items<Item extends z.ZodType>(lab: Lab, path: string, item: Item): Promise<z.infer<Item>[]> {
  const answer = await ask(lab, 'GET', `/api/v1/${path}`)
  if (answer === undefined) throw new Error(`no server of the lab ${lab.name} answers`)
  return z.object({ items: z.array(item) }).parse(JSON.parse(answer.text)).items
}

const metadata = z.object({ name: z.string() })
const status = z.object({ loadBalancer: z.object({ ingress: z.array(z.object({ ip: z.string() })).default([]) }) })

export function nodesOf(lab: Lab) {
  const { here, there } = sidesOf(lab)
  return [
    ["server's node", there],
    ['other node', here],
  ] as const
}

function placesOf(lab: Lab, pods: readonly Pod[]): Record<string, Place> {
  const of = (what: string, namespace: string | undefined, address: string | undefined, open: number[]): Place => {
    if (namespace === undefined || address === undefined)
      throw new Error(`${what} does not run. Run: node bench/matrix/main.ts workload ${lab.name}`)
    return { namespace, cgroups: namespace.replace(/ns\/net$/, 'cgroup'), address, ports: open }
  }
  const podPorts = [ports.direct, ports.behindHostPort, ...services.map(({ targetPort }) => targetPort)]
  const podPlace = (app: string, open: number[]) => {
    const pod = pods.find((one) => one.namespace === space && one.app === app && one.isReady && !one.isEnding)
    return [app, of(`the pod ${app}`, pod && namespaceOfPod(lab.name, pod), pod?.address, open)]
  }
  return Object.fromEntries([
    ...serverPods.map((app) => podPlace(app, podPorts)),
    ...clientPods.map((app) => podPlace(app, [])),
    ...nodesOf(lab).map(([role, { name, address }]) => [
      role,
      of(name, namespaceOfNode(lab.name, name), address, [ports.direct]),
    ]),
    ['outside', { namespace: `/run/netns/${lab.operatorNamespace}`, address: network.operator, ports: [ports.direct] }],
    [
      'gateway',
      { namespace: `/run/netns/${namespaceOf(lab.name, 'bridge')}`, address: network.gateway, ports: [ports.direct] },
    ],
  ])
}

async function rolesOf(lab: Lab, pods: readonly Pod[]): Promise<Record<string, string>> {
  const ranges = await items(lab, 'nodes', z.object({ metadata, spec: z.object({ podCIDR: z.string() }) }))
  const roles = nodesOf(lab).flatMap(([role, { name, address }]) => {
    const range = ranges.find((node) => node.metadata.name === name)?.spec.podCIDR ?? ''
    const balancers = pods.filter((pod) => pod.node === name && pod.name.startsWith('svclb-'))
    // The last for an address counts.
    return [
      ...addressesOfNode(lab.name, name).map((one) => [one, `another address of the ${role}`]),
      [address, `the ${role}`],
      [range.replace(/0\/24$/, '0'), `flannel's address on the ${role}`],
      [range.replace(/0\/24$/, '1'), `the pods' gateway on the ${role}`],
      ...balancers.map((pod) => [pod.address, `ServiceLB on the ${role}`]),
    ]
  })
  return { ...Object.fromEntries(roles), '127.0.0.1': 'localhost' }
}

async function networkOf(lab: Lab): Promise<{ cluster: Recording['cluster']; tunnelPort: number }> {
  const path = 'namespaces/kube-system/configmaps?fieldSelector=metadata.name%3Dcilium-config'
  const [config] = await items(lab, path, z.object({ data: z.record(z.string(), z.string()) }))
  const cluster = {
    hasCilium: config !== undefined,
    ciliumServesServices: config?.data['kube-proxy-replacement'] === 'true',
    routesNatively: config?.data['routing-mode'] === 'native',
    usesDsr: ['dsr', 'hybrid'].includes(config?.data['bpf-lb-mode'] ?? ''),
  }
  return { cluster, tunnelPort: Number(config?.data['tunnel-port']) }
}

export async function readCluster(lab: Lab) {
  const pods = (await listPods(lab))?.items ?? []
  const all = await items(lab, 'services', z.object({ metadata, spec: z.object({ clusterIP: z.string() }), status }))
  const pooled = all.flatMap(({ metadata, status }) =>
    status.loadBalancer.ingress
      .filter(({ ip }) => !lab.nodes.some(({ address }) => address === ip))
      .map(({ ip }) => [metadata.name, ip]),
  )
  const places = placesOf(lab, pods)
  const addresses: Addresses = {
    places: Object.fromEntries(Object.entries(places).map(([name, { address }]) => [name, address])),
    clusterIps: Object.fromEntries(all.map(({ metadata, spec }) => [metadata.name, spec.clusterIP])),
    pooled: Object.fromEntries(pooled),
    roles: await rolesOf(lab, pods),
  }
  return { places, addresses, ...(await networkOf(lab)) }
}
