/** A cluster with ServiceLB and a LAN, whose values replace kube-proxy, and ServiceLB by a pool. */
import { inventoryOf } from '../base.ts'
import { inPlace } from '../campaign.ts'
import { reconcile } from '../cluster/evolve.ts'
import { installOperator } from '../cluster/load-balancer.ts'
import { makeCluster, namespaced, pod } from '../cluster/make.ts'
import { frontKey, frontPort } from '../cluster/service-lb.ts'
import { Site } from '../owner/site.ts'
import { Simulation } from '../simulation.ts'

export const newAddress = '192.168.77.240'

const usualValues = {
  kubeProxyReplacement: true,
  bpf: { masquerade: true },
  routingMode: 'native',
  autoDirectNodeRoutes: true,
  l2announcements: { enabled: true },
  envoy: { enabled: false },
}

export function shopOnFlannel(more: object = {}): Site {
  const scenario = { ...inPlace, servers: 3, agents: 1, hostPort: false }
  const state = makeCluster(scenario, 1, (state) => {
    Object.assign(state, { hasServiceLb: true, lan: { isMachineOn: true, lostShare: 0, cuts: [] } })
    const ports = [{ protocol: 'TCP', port: frontPort, targetPort: 80 }]
    const spec = { type: 'LoadBalancer', clusterIP: '10.43.7.2', selector: { app: 'web' }, ports }
    state.objects[frontKey] = namespaced('v1', 'Service', 'shop', 'front', spec)
    // They come first in the order of names, and must not stand in for other clients.
    state.pods.push(...Object.keys(state.nodes).map((node) => pod('edge', `caged-${node}`, node, { app: 'caged' })))
    state.objects['NetworkPolicy edge/caged'] = namespaced('networking.k8s.io/v1', 'NetworkPolicy', 'edge', 'caged', {
      podSelector: { matchLabels: { app: 'caged' } },
      policyTypes: ['Ingress', 'Egress'],
      ingress: [],
    })
  })
  const inventory = inventoryOf(scenario)
  const wanted = { file: 'values.yaml', values: { ...usualValues, ...more }, lines: {}, release: {} }
  const cilium = { ...inventory.cilium, wanted, loadBalancerPool: `${newAddress}-192.168.77.250` }
  return new Site(new Simulation(state), {
    ...inventory,
    cilium,
    accept: [...inventory.accept, 'address-moves:shop/front'],
  })
}

let finished: Promise<Site> | undefined

/** After the move and all its stages. All tests of a process share the run, and each gets a copy. */
export async function shopAtEnd(): Promise<Site> {
  finished ??= moved(shopOnFlannel()).then(async (site) => {
    const error = await site.type('resume')
    if (error !== null) throw new Error(error)
    return site
  })
  return (await finished).fork()
}

/** Runs to the end of the move. From there on, the stages need Cilium's operator as an object. */
export async function moved(site: Site): Promise<Site> {
  const error = await site.type(`${site.runs.length === 0 ? 'run' : 'resume'} --until move`)
  if (error !== null) throw new Error(error)
  installOperator(site.state)
  reconcile(site.state)
  return site
}
