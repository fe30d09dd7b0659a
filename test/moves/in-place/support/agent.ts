/** The stand-in's agent of Cilium, in a cluster whose policy closes every TCP port of a pod but 8080. */
import { agentConfig } from '../../../../standin/cilium/agent-config.ts'
import { startDaemon } from '../../../../standin/cilium/daemon.ts'
import { serve } from './calls.ts'

const { node, others, datapath, config } = JSON.parse(process.argv[2])
const policy = {
  metadata: { name: 'only-8080', namespace: 'shop' },
  spec: { podSelector: {}, ingress: [{ ports: [{ port: 8080 }, { protocol: 'UDP' }] }] },
}
let frontends = []
let refusedPod: string | undefined
let isBehind = false

const { endpoints, sync } = await startDaemon({
  ...node,
  datapath,
  config: agentConfig(config),
  cluster: {
    async identify(namespace, pod) {
      if (pod === refusedPod) throw new Error('unable to insert endpoint into manager')
      if (isBehind) return null
      return { identity: 1000, labels: { 'io.kubernetes.pod.namespace': namespace }, namedPorts: [] }
    },
    view: () => ({ nodes: others, pods: [], policies: [policy], frontends }),
    onEndpoints() {},
  },
})

serve({
  pid: () => process.pid,
  hang: () => void setImmediate(() => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0)),
  /** The pods that have an endpoint, and the addresses that are reserved. */
  known: () => ({
    pods: endpoints.all.map((endpoint) => endpoint['k8s-pod-name']).sort(),
    addresses: [...endpoints.allocated].sort(),
  }),
  refuse(pod?: string) {
    refusedPod = pod
  },
  /** As after a restart of K3s: it has not seen new pods in the API. */
  async lag(lags: boolean) {
    isBehind = lags
    if (await endpoints.identifyTheRest()) await sync()
  },
  /** The Service's ADDRESS:PORT, then its two backends. The first is terminating, so new connections get the second. */
  balance([front, first, second]: string[]) {
    const [clusterIp, port] = front.split(':')
    frontends = [{ clusterIp, port: Number(port), protocol: 'tcp', endpoints: [second], terminating: [first] }]
    return sync()
  },
})
