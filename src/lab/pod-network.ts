import { InputError } from '../base/errors.ts'
import { run } from '../base/program.ts'
import type { Backend } from '../cluster/flannel/network.ts'

/** The network of a lab's pods. */
export interface PodNetwork {
  /** Default vxlan. */
  flannelBackend?: Backend
  /** Nodes, pods and Services get IPv6 addresses too. */
  dualStack?: boolean
}

const hasWireguard = async (): Promise<boolean> =>
  (await run(['unshare', '--net', 'ip', 'link', 'add', 'tried', 'type', 'wireguard'])).code === 0

/** @throws InputError for a network that these nodes can't have */
export async function checkPodNetwork(
  { flannelBackend = 'vxlan', dualStack }: PodNetwork,
  { isKit, hasContainers }: { isKit: boolean; hasContainers: boolean },
): Promise<void> {
  if (isKit && (flannelBackend !== 'vxlan' || dualStack))
    throw new InputError('the stand-in for K3s supports only VXLAN and IPv4', { next: 'Use a real K3s: --k3s stable' })
  if (flannelBackend === 'wireguard-native' && hasContainers && !(await hasWireguard()))
    throw new InputError("this machine's kernel has no WireGuard, and nodes that are containers use that kernel", {
      next: 'Make the nodes virtual machines: --vm all',
    })
}
