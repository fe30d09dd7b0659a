/** The agent in a cluster: what it reads from the API, and what it writes there. */
import { setTimeout as delay } from 'node:timers/promises'
import type { ApiClient } from '../context.ts'
import { servicePorts } from '../node/kube-proxy/services.ts'
import { SyncLoop } from '../node/tasks.ts'
import type { AgentConfig } from './agent-config.ts'
import { endpointPublisher } from './cilium-endpoint.ts'
import { ensureCiliumNode, publishAddresses, viewOf } from './cilium-node.ts'
import { manageConf } from './cni-conf.ts'
import { startDaemon } from './daemon.ts'
import type { Cluster } from './endpoints.ts'
import { serveHealth, startHealthEndpoint } from './health.ts'
import { identityAllocator } from './identities.ts'
import { type Identified, identityLabels, namedPorts, peerFromObject } from './identity.ts'
import { watched } from './informers.ts'
import * as kube from './kube-paths.ts'
import type { Log } from './log.ts'
import { forgetEndedConnections } from './maps.ts'
import { fromCiliumPolicy } from './policy.ts'

export interface AgentOptions {
  api: ApiClient
  config: AgentConfig
  datapath: string
  nodeName: string
  nodeIp: string
  /** The CNI conf's path on the host; null: somebody else sees to it. */
  confFile: string | null
  signal: AbortSignal
  log: Log
}

const neededCrds = [
  'ciliumnodes.cilium.io',
  'ciliumendpoints.cilium.io',
  'ciliumidentities.cilium.io',
  'ciliumnetworkpolicies.cilium.io',
]
/** How long a new endpoint waits for its pod's labels before it goes on as `init`. */
const labelsTimeoutMs = 10_000

function identifier(api: ApiClient, log: Log): Cluster['identify'] {
  const identityOf = identityAllocator(api)
  async function identify(namespace: string, name: string): Promise<Identified> {
    const [pod, { metadata }] = await Promise.all([
      api.get(`${kube.pods(namespace)}/${name}`),
      api.get(`${kube.namespaces}/${namespace}`),
    ])
    const labels = identityLabels(pod, metadata.labels ?? {})
    const { uid = '', labels: podLabels = {} } = pod.metadata
    return { identity: await identityOf(labels), labels, namedPorts: namedPorts(pod), uid, podLabels }
  }
  return (namespace, pod) =>
    Promise.race([identify(namespace, pod), delay(labelsTimeoutMs, null)]).catch((error: unknown) => {
      log('warning', 'Unable to fetch kubernetes labels', { error, pod })
      return null
    })
}

/** Runs an agent until its signal aborts. Everything it made on the node stays then, but for the conf as configured. */
export async function runAgent(options: AgentOptions): Promise<void> {
  const { api, config, datapath, nodeName, nodeIp, confFile, signal, log } = options
  let isReady = false
  await serveHealth(() => isReady, signal)
  let following: SyncLoop | undefined
  let publishing: SyncLoop | undefined
  const watch = (path: string) => watched(api, path, signal, () => following?.request())
  const repeat = (what: string, everyMs: number, work: () => Promise<void>) =>
    new SyncLoop(work, {
      signal,
      everyMs,
      gatherMs: 50,
      onError: (error) => log('warning', `Unable to ${what}`, { error }),
    })

  log('info', 'Waiting until all Cilium CRDs are available')
  await watch(kube.crds).waitFor(
    (items) => neededCrds.every((name) => items.some(({ metadata }) => metadata.name === name)) || undefined,
  )
  await ensureCiliumNode(api, nodeName, nodeIp, config.ipam === 'kubernetes')
  const nodes = watch(kube.ciliumNodes)
  log('info', 'Waiting for a pod range', { node: nodeName })
  const own = await nodes.waitFor((items) => items.map(viewOf).find((one) => one.name === nodeName && one.podCidr))

  const pods = watch(kube.allCiliumEndpoints)
  const policies = watch(kube.networkPolicies)
  const ciliumPolicies = watch(kube.ciliumPolicies)
  const services = watch(kube.services)
  const slices = watch(kube.endpointSlices)
  await Promise.all([pods.synced, policies.synced, ciliumPolicies.synced, services.synced, slices.synced])
  const cluster: Cluster = {
    identify: identifier(api, log),
    onEndpoints: () => publishing?.request(),
    view: () => ({
      nodes: nodes
        .items()
        .map(viewOf)
        .flatMap(({ name, podCidr, internalIp: address, routerIp: router }) =>
          name !== nodeName && podCidr && address ? [{ address, podCidr, router }] : [],
        ),
      pods: pods.items().flatMap((object) => peerFromObject(object) ?? []),
      policies: [...policies.items(), ...ciliumPolicies.items().flatMap(fromCiliumPolicy)],
      frontends: servicePorts(services.items(), slices.items()),
    }),
  }
  const podCidr = own.podCidr ?? ''
  const daemon = await startDaemon({ config, datapath, address: nodeIp, podCidr, formerRouter: own.routerIp, cluster })
  const { endpoints } = daemon
  const health = config['enable-endpoint-health-checking'] ? await startHealthEndpoint(daemon, signal) : null
  await publishAddresses(api, nodeName, { nodeIp, router: endpoints.node.router, health })

  following = repeat('synchronise the datapath', 60_000, daemon.sync)
  const publish = endpointPublisher(api, nodeIp)
  publishing = repeat('update CiliumEndpoints', 1000, async () => {
    if (await endpoints.identifyTheRest()) await endpoints.sync()
    await publish(endpoints)
  })
  repeat('collect ended connections', 30_000, forgetEndedConnections)
  const conf = confFile === null ? null : await manageConf(config, confFile, signal, log)
  isReady = true
  log('info', 'Daemon initialization completed')
  await following.ended
  await conf?.close()
}
