/** K3s' ServiceLB, for the Service shop/front: a pod with a host port on each node, whose address it publishes. It acts at once. */
import { type ClusterState, kubeletLives, type PodState } from './state.ts'
import { endPod } from './workloads.ts'

export const frontKey = 'Service shop/front'
export const frontPort = 8088

const labels = { 'svccontroller.k3s.cattle.io/svcname': 'front', 'svccontroller.k3s.cattle.io/svcnamespace': 'shop' }
const isOwn = (pod: PodState) => 'svccontroller.k3s.cattle.io/svcname' in pod.labels

const podOn = (node: string): PodState => ({
  namespace: 'kube-system',
  name: `svclb-front-${node}`,
  node,
  labels,
  owner: 'DaemonSet/svclb-front',
  hostNetwork: false,
  ports: [{ name: 'lb', containerPort: frontPort, hostPort: frontPort, protocol: 'TCP' }],
  status: { ip: null, ready: false },
  ready: false,
})

export function reconcileServiceLb(state: ClusterState): void {
  if (!state.hasServiceLb) return
  const nodes = Object.values(state.nodes)
  const servers = nodes.filter((node) => node.role === 'server' && kubeletLives(node))
  const isOn = servers.some(({ runs }) => !runs?.args.includes('servicelb'))
  const own = state.pods.filter(isOwn)
  if (servers.length === 0 || isOn === own.length > 0) return
  if (isOn) state.pods.push(...nodes.map(({ name }) => podOn(name)))
  else for (const pod of own) endPod(state, pod)
  const ingress = isOn ? nodes.map(({ address }) => ({ ip: address })) : []
  state.objects[frontKey] = { ...state.objects[frontKey], status: { loadBalancer: { ingress } } }
}
