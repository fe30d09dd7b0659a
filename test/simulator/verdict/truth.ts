/** What is really broken, by the simulated cluster alone. It tries every client, and shares no code with the product's judge. */
import { sandboxOf } from '../cluster/pods.ts'
import { attempt, attemptFromOutside, gateway, lanMachine } from '../cluster/reach.ts'
import { frontKey, frontPort } from '../cluster/service-lb.ts'
import type { ClusterState, PodState } from '../cluster/state.ts'

export const dnsAddress = '10.43.0.10'
export const nodePort = 30080

/** What the owner has done to the cluster, or has accepted. */
export interface Meant {
  acceptsFlow?: true
  cagesClient?: true
}

/** Each as a text that an alarm about it must contain. */
export function brokenIn(state: ClusterState, meant: Meant): RegExp[] {
  const running = state.pods.filter((pod) => pod.ready && !pod.deleted && !pod.hostNetwork)
  const isCaged = ({ labels }: PodState) => labels.app === 'caged' || (labels.app === 'client' && meant.cagesClient)
  const clients = running.filter((pod) => !isCaged(pod))
  const webs = running.filter(({ labels }) => labels.app === 'web')
  const addressOf = (pod: PodState) => sandboxOf(state.nodes[pod.node], pod)?.ip ?? ''
  const isSilent = (pod: PodState, address: string, port: number) => {
    const node = state.nodes[pod.node]
    return attempt(state, node, sandboxOf(node, pod)?.id ?? 'none', address, port) === 'timeout'
  }
  const front = (state.objects[frontKey].status?.loadBalancer?.ingress ?? []).map(({ ip }) => [ip, frontPort])
  const entrances =
    webs.length === 0 ? [] : [...front, ...Object.values(state.nodes).map(({ address }) => [address, nodePort])]
  const callers =
    state.lan.isMachineOn && !meant.acceptsFlow ? clients.filter(({ labels }) => labels.app === 'client') : []
  return [
    clients.some((pod) => isSilent(pod, gateway, 53)) && /192\.168\.77\.1:53/,
    clients.some((pod) => isSilent(pod, dnsAddress, 53)) && /DNS|dns:/,
    callers.some((pod) => isSilent(pod, lanMachine.address, lanMachine.port)) && /10\.77\.0\./,
    clients.some((pod) => webs.some((web) => isSilent(pod, addressOf(web), 80))) && /shop\/web/,
    ...entrances.map(
      ([address, port]) => attemptFromOutside(state, address, port) !== 'open' && new RegExp(`${address}:${port}`),
    ),
  ].filter(Boolean)
}
