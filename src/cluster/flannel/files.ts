/** Files of flannel and its plugins: leases, caches, configuration. They stay when flannel is off. */
import { script } from '../../access/ssh/run.ts'
import { shellFile } from '../../base/shell-file.ts'
import { flannelNetwork } from './names.ts'

const agentDir = '/var/lib/rancher/k3s/agent/etc'
const configuration = [
  '/run/flannel/subnet.env',
  `${agentDir}/cni/net.d/10-flannel.conflist`,
  `${agentDir}/cni/net.d/10-flannel.conflist.cilium_bak`,
  `${agentDir}/flannel/net-conf.json`,
]

/** Its private key for WireGuard. It is never read, so no fact says whether it is there. */
export const flannelKey = '/run/flannel/wgkey'

// How the paths begin. The name of a lease is an address; the others go on with the id of a container.
const leases = `/var/lib/cni/networks/${flannelNetwork}/`
const delegates = '/var/lib/cni/flannel/'
const results = `/var/lib/cni/results/${flannelNetwork}-`

export const isFlannelFile = (path: string): boolean =>
  configuration.includes(path) || [leases, delegates, results].some((start) => path.startsWith(start))

export const isResultFile = (path: string): boolean => path.startsWith(results)

/** The file that reserves a pod's address. */
export const flannelLease = (ip: string): string => `${leases}${ip}`

/** The file in which flannel's plugin keeps what it told the bridge plugin for a sandbox. */
export const flannelDelegate = (sandbox: string): string => `${delegates}${sandbox}`

const containerFile = new RegExp(`^(?:${delegates}|${results})([0-9a-f]{64})(?:-[A-Za-z0-9]+)?$`)

/** The id of the container that a file of flannel is named after. */
export const containerOfFlannelFile = (path: string): string | undefined => containerFile.exec(path)?.[1]

const forgetScript = shellFile(import.meta.url, './forget-containers.sh')

/** Removes the files of these containers. */
export const forgetContainers = (ids: readonly string[]) => script('forget-containers', forgetScript, ids)
