/** Where the matrix' pods and nodes are in a lab, and which addresses they have. */

import { z } from 'zod'
import { balancesNodePortsAtClient } from '../../src/cluster/cilium/release-table.ts'
import type { Lab } from '../../src/lab/lab.ts'
import { ipv6Of, namespaceOf, network } from '../../src/lab/layout.ts'
import { ask, isOfServiceLb, listPods, type Pod } from '../in-place/api.ts'
import { addressesOfNode, ipv6AddressesOfNode, namespaceOfNode, namespaceOfPod } from '../in-place/places.ts'
import { sidesOf } from '../in-place/workload.ts'
import type { Addresses } from './aim.ts'
import type { Place } from './exchange.ts'
import type { Recording } from './outcome.ts'
import { clientPods, groupOf, ports, serverPods, services, space } from './workload.ts'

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

function placesOf(lab: Lab, pods: readonly Pod[], inFamily: (address: string) => string): Record<string, Place> {
  const of = (what: string, namespace: string | undefined, address: string | undefined, open: number[]): Place => {
    if (namespace === undefined || address === undefined)
      throw new Error(`${what} does not run. Run: node bench/matrix/main.ts workload ${lab.name}`)
    return { namespace, cgroups: namespace.replace(/ns\/net$/, 'cgroup'), address, ports: open }
  }
  const podPorts = [ports.direct, ports.behindHostPort, ...services.map(({ targetPort }) => targetPort)]
  const podPlace = (app: string, open: number[]) => {
    const pod = pods.find((one) => one.namespace === space && one.app === app && one.isReady && !one.isEnding)
    const place = of(`the pod ${app}`, pod && namespaceOfPod(lab.name, pod), pod?.address, open)
    return [app, { ...place, ...(app === 'open' && { group: groupOf(place.address.includes(':')) }) }]
  }
  return Object.fromEntries([
    ...serverPods.map((app) => podPlace(app, podPorts)),
    ...clientPods.map((app) => podPlace(app, [])),
    ...nodesOf(lab).map(([role, { name, address }]) => [
      role,
      of(name, namespaceOfNode(lab.name, name), inFamily(address), [ports.direct]),
    ]),
    [
      'outside',
      { namespace: `/run/netns/${lab.operatorNamespace}`, address: inFamily(network.operator), ports: [ports.direct] },
    ],
    [
      'gateway',
      {
        namespace: `/run/netns/${namespaceOf(lab.name, 'bridge')}`,
        address: inFamily(network.gateway),
        ports: [ports.direct],
      },
    ],
  ])
}

async function rolesOf(lab: Lab, pods: readonly Pod[]): Promise<Record<string, string>> {
  const ranges = await items(lab, 'nodes', z.object({ metadata, spec: z.object({ podCIDRs: z.array(z.string()) }) }))
  const roles = nodesOf(lab).flatMap(([role, { name, address }]) => {
    const own = ranges.find((node) => node.metadata.name === name)?.spec.podCIDRs ?? []
    const balancers = pods.filter((pod) => pod.node === name && isOfServiceLb(pod))
    // The last for an address counts.
    return [
      ...[...addressesOfNode(lab.name, name), ...ipv6AddressesOfNode(lab.name, name)].map((one) => [
        one,
        `another address of the ${role}`,
      ]),
      ...[address, ipv6Of(address)].map((one) => [one, `the ${role}`]),
      ...own.map((range) => [range.replace(/\/.*/, ''), `flannel's address on the ${role}`]),
      ...own.map((range) => [range.replace(/0?\/.*/, '1'), `the pods' gateway on the ${role}`]),
      ...balancers.map((pod) => [pod.address, `ServiceLB on the ${role}`]),
    ]
  })
  return { ...Object.fromEntries(roles), '127.0.0.1': 'localhost', '::1': 'localhost' }
}

type Network = Omit<Recording['cluster'], 'isForPool' | 'lacksServiceLb'>

async function networkOf(lab: Lab, isIpv6: boolean): Promise<{ network: Network; tunnelPort: number }> {
  const path = 'namespaces/kube-system/configmaps?fieldSelector=metadata.name%3Dcilium-config'
  const [config] = await items(lab, path, z.object({ data: z.record(z.string(), z.string()) }))
  const agent = z.object({ spec: z.object({ containers: z.array(z.object({ image: z.string() })) }) })
  const [first] = await items(lab, 'namespaces/kube-system/pods?labelSelector=k8s-app%3Dcilium', agent)
  const version = /:v(\d+\.\d+\.\d+)/.exec(first?.spec.containers[0]?.image ?? '')?.[1]
  const ciliumServesServices = config?.data['kube-proxy-replacement'] === 'true'
  const cluster = {
    hasCilium: config !== undefined,
    ciliumServesServices,
    balancesInPods: ciliumServesServices && config.data['bpf-lb-sock-hostns-only'] !== 'true',
    routesNatively: config?.data['routing-mode'] === 'native',
    encrypts: config?.data['enable-wireguard'] === 'true',
    isIpv6,
    balancesAtClient: version !== undefined && balancesNodePortsAtClient(version),
    usesDsr: ['dsr', 'hybrid'].includes(config?.data['bpf-lb-mode'] ?? ''),
  }
  return { network: cluster, tunnelPort: Number(config?.data['tunnel-port']) }
}

export async function readCluster(lab: Lab, ipv6 = false) {
  const pods = ((await listPods(lab))?.items ?? []).map((pod) => (ipv6 ? { ...pod, address: pod.address6 } : pod))
  const inFamily = ipv6 ? ipv6Of : String
  const spec = z.object({ type: z.string(), clusterIPs: z.tuple([z.string(), z.string().optional()]) })
  const all = await items(lab, 'services', z.object({ metadata, spec, status }))
  const pooled = all.flatMap(({ metadata, status }) =>
    status.loadBalancer.ingress
      .filter(({ ip }) => ip.includes(':') === ipv6 && !lab.nodes.some(({ address }) => inFamily(address) === ip))
      .map(({ ip }) => [metadata.name, ip]),
  )
  const { network: ofCilium, tunnelPort } = await networkOf(lab, ipv6)
  const cluster: Recording['cluster'] = {
    ...ofCilium,
    isForPool: all.some(({ metadata, spec }) => metadata.name === 'open-local' && spec.type === 'NodePort'),
    lacksServiceLb: !pods.some(isOfServiceLb),
  }
  const places = placesOf(lab, pods, inFamily)
  const addresses: Addresses = {
    ipv6,
    places: Object.fromEntries(Object.entries(places).map(([name, { address }]) => [name, address])),
    clusterIps: Object.fromEntries(
      all.map(
        ({
          metadata,
          spec: {
            clusterIPs: [first, second],
          },
        }) => [metadata.name, (ipv6 && second) || first],
      ),
    ),
    pooled: Object.fromEntries(pooled),
    roles: await rolesOf(lab, pods),
  }
  return { places, addresses, cluster, tunnelPort }
}
