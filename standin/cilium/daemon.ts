/** Cilium's agent on a node, without Kubernetes: run-agent.ts gives it the cluster, and tests in namespaces their own. */
import { contains, freeAddress } from './addresses.ts'
import type { AgentConfig } from './agent-config.ts'
import { deviceMtu, ensureHostPair, ensureTunnel, link, routerInScopeLink, setRouter } from './devices.ts'
import { type Cluster, Endpoints, savedState } from './endpoints.ts'
import { installChains } from './iptables.ts'
import { attach, loadPrograms, mac, u32 } from './maps.ts'
import { ensureProxyRules, syncRoutes } from './routes.ts'
import { type Mtus, serveSocket } from './socket.ts'

export interface DaemonOptions {
  config: AgentConfig
  /** The file that build.sh makes. */
  datapath: string
  address: string
  podCidr: string
  /** The router's address that the API remembers. */
  formerRouter?: string | undefined
  cluster: Cluster
}

export interface Daemon {
  endpoints: Endpoints
  mtus: Mtus
  /** Follows the cluster, after that has changed. */
  sync(): Promise<void>
}

const vxlanBytes = 50

/** Resolves when its socket answers. All that it has made on the node stays when its process ends. */
export async function startDaemon(options: DaemonOptions): Promise<Daemon> {
  const { config, address, podCidr, cluster } = options
  const state = await savedState()
  // Pods have the router as their gateway. A new one may get the address of a pod that flannel has started.
  const former = [state?.router, options.formerRouter, await routerInScopeLink()]
  const router = former.find((one) => one && contains(podCidr, one)) ?? freeAddress(podCidr, new Set())
  if (router === null) throw new Error(`no address is free in ${podCidr}`)

  const hasTunnel = config['routing-mode'] === 'tunnel'
  const deviceMTU = await deviceMtu(config.mtu, config.devices.split(/[\s,]+/).filter(Boolean), address)
  const mtus = { deviceMTU, routeMTU: deviceMTU - (hasTunnel ? vxlanBytes : 0) }
  await loadPrograms(options.datapath)
  await ensureHostPair(deviceMTU)
  await setRouter(router)
  await ensureTunnel(hasTunnel ? config['tunnel-port'] : null, deviceMTU)
  if (config['enable-l7-proxy']) await ensureProxyRules()
  const keptInside = config['ipv4-native-routing-cidr'] || podCidr
  await installChains({ podCidr, router, hasTunnel, keptInside, masquerade: config['enable-ipv4-masquerade'] })

  const [host, tunnel] = await Promise.all([link('cilium_host'), link('cilium_vxlan')])
  const numbers = [host?.ifindex ?? 0, tunnel?.ifindex ?? 0, Number(config['enable-identity-mark'])]
  const settings = `${numbers.map(u32).join('')}${mac(host?.address ?? '')}0000`
  // A program that is attached by TCX comes before every filter.
  const filterPriority = config['enable-tcx'] ? 1 : config['bpf-filter-priority']
  const matchMode = config['policy-cidr-match-mode']
  const node = { address, podCidr, router, hasTunnel, filterPriority, settings, matchMode }
  const endpoints = new Endpoints(node, cluster, config['policy-audit-mode'] ? 'never' : config['enable-policy'])
  await endpoints.restore(state)
  await attach('cilium_host', 'egress', 'cil_from_host', filterPriority)
  if (hasTunnel) await attach('cilium_vxlan', 'ingress', 'cil_from_overlay', filterPriority)

  let routed = ''
  async function sync(): Promise<void> {
    await endpoints.sync()
    const { nodes } = cluster.view()
    if (JSON.stringify(nodes) === routed) return
    await syncRoutes({
      router,
      podCidr,
      remotePodCidrs: hasTunnel ? nodes.map((one) => one.podCidr) : [],
      direct: config['auto-direct-node-routes'] ? nodes : [],
      routeMtu: mtus.routeMTU,
    })
    routed = JSON.stringify(nodes)
  }
  await sync()
  await serveSocket(endpoints, mtus)
  return { endpoints, mtus, sync }
}
