import { cached } from '../../base/cached.ts'
import type { Finding } from '../../engine/model.ts'
import type { Inventory } from '../../inventory/schema.ts'
import { isValues } from '../../inventory/values-file/wanted.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { about, type Check, firstFew, orFine } from '../../model/steps/finding.ts'
import { backendOf, ipv6PodRange } from '../flannel/network.ts'

/** A value of the chart that does harm: its path, when it does, and what happens then. */
export type Danger = readonly [
  path: string,
  level: 'blocks' | 'warns',
  isHarmful: (value: unknown) => boolean,
  effect: string,
]

const always = () => true
const isOtherThan = (folder: string) => (value: unknown) => value !== folder && value !== `${folder}/`
/** `cni.exclusive: false` keeps the CNI configurations of other programs, and changes nothing for Cilium. */
const isMoreThanExclusive = (cni: unknown) => JSON.stringify(cni) !== '{"exclusive":false}'

/** They do harm with every runbook. */
export const alwaysDangerous: readonly Danger[] = [
  ['cleanState', 'blocks', Boolean, 'each start of an agent deletes its state and all open connections'],
  ['cleanBpfState', 'blocks', Boolean, 'each start of an agent deletes its BPF maps'],
]

/** Values in the inventory that would break the migration. They override those that the runbook sets. */
const dangerous: readonly Danger[] = [
  ...alwaysDangerous,
  ['tunnelProtocol', 'blocks', (value) => value !== 'vxlan', 'this runbook checks the ports of vxlan only'],
  ['tunnelPort', 'blocks', always, 'set cilium.tunnelPort in the inventory instead, which is checked'],
  ['ipam', 'blocks', always, 'set cilium.podCidr in the inventory instead'],
  // traffic-cut.ts refuses `always`.
  ['policyEnforcementMode', 'blocks', (value) => value !== 'always', 'the runbook changes this value during the move'],
  ['cni.customConf', 'blocks', always, 'the runbook changes this value during the move'],
  [
    'cni.install',
    'blocks',
    (value) => value === false,
    "no node would get Cilium's plugin, so new pods would get no network",
  ],
  ['cni.confPath', 'blocks', isOtherThan('/etc/cni/net.d'), 'without flannel, containerd looks only in /etc/cni/net.d'],
  ['cni.binPath', 'blocks', isOtherThan('/opt/cni/bin'), 'without flannel, containerd looks only in /opt/cni/bin'],
  ['cni', 'warns', isMoreThanExclusive, 'the runbook sets where and when the CNI configuration is written'],
  [
    'operator.unmanagedPodWatcher.restart',
    'blocks',
    Boolean,
    'the operator would delete DNS pods that have not moved yet',
  ],
  [
    'operator.tolerations',
    'warns',
    always,
    'if the operator cannot run on tainted and cordoned nodes, the agents wait for it',
  ],
  [
    'bpf.hostLegacyRouting',
    'blocks',
    (value) => value === false,
    "while pods move, traffic between both networks needs the host's routes",
  ],
]

/** The move in place refuses this key of the inventory. */
const dangerousWithRestart: readonly Danger[] = [
  ['kubeProxyReplacement', 'blocks', always, 'set cilium.kubeProxyReplacement in the inventory instead'],
]

/** While pods keep their addresses, flannel and Cilium share one range. */
const dangerousInPlace: readonly Danger[] = [
  [
    'kubeProxyReplacement',
    'blocks',
    always,
    'kube-proxy stays during the move. The run replaces kube-proxy afterwards, if cilium.valuesFile says so',
  ],
  [
    'ipv4NativeRoutingCIDR',
    'blocks',
    always,
    "the runbook sets this value, so that Cilium does not masquerade flannel's packets",
  ],
  ['endpointHealthChecking.enabled', 'blocks', Boolean, 'each Cilium agent would take an address that a pod may have'],
]

function unlikeFlannel(facts: Facts): Danger[] {
  const [isDirect, isEncrypted] = [backendOf(facts) === 'host-gw', backendOf(facts) === 'wireguard-native']
  const mode = isDirect ? 'native' : 'tunnel'
  const ofIpv6 = ['ipv6.enabled', 'enableIPv6Masquerade', 'ipv6NativeRoutingCIDR']
  return [
    ['routingMode', 'blocks', (value) => value !== mode, `this runbook needs the mode ${mode}`],
    isDirect
      ? ['autoDirectNodeRoutes', 'blocks', (value) => !value, 'no node would have routes to the pods of the others']
      : ['autoDirectNodeRoutes', 'blocks', Boolean, 'with this value, a Cilium agent that uses a tunnel exits'],
    [
      'encryption.enabled',
      'warns',
      (value) => Boolean(value) && !isEncrypted,
      'migrate does not check how many bytes this setting adds to each packet',
    ],
    ...(ipv6PodRange(facts) ? ofIpv6 : []).map(
      (path): Danger => [path, 'blocks', always, "the runbook sets this value according to K3s' flags"],
    ),
  ]
}

function chaining({ kube }: Facts, { kubeProxyReplacement }: Inventory['cilium']): Danger[] {
  const isNone = (mode: unknown) => !mode || mode === 'none'
  const hasHostPorts = kube.pods.some(
    ({ hostNetwork, hostPorts, containerPorts }) =>
      !hostNetwork && (hostPorts.length > 0 || containerPorts?.some(({ hostPort }) => hostPort !== null)),
  )
  return [
    [
      'cni.chainingMode',
      'blocks',
      (mode) => isNone(mode) && hasHostPorts && !kubeProxyReplacement,
      'while kube-proxy stays, only the portmap plugin serves host ports and ServiceLB',
    ],
    [
      'cni.chainingMode',
      'blocks',
      (mode) => !isNone(mode) && mode !== 'portmap',
      'Cilium would leave the addresses of pods to another CNI, and the move removes flannel',
    ],
  ]
}

export const breaksNoMove: Check = about('values-safe', 'cilium.values do not break the migration')

/** Whether the inventory's chart values leave alone what the runbook relies on. */
export function valuesSafe({ cilium, nodes }: Inventory, facts: Facts): Finding[] {
  const { values } = cilium
  const isTooMany = (replicas: unknown) => Number(replicas) > nodes.length
  const replicas: Danger = ['operator.replicas', 'warns', isTooMany, 'two operator replicas never run on one node']
  const found = dangersIn(
    values,
    [
      ...unlikeFlannel(facts),
      ...dangerous,
      ...chaining(facts, cilium),
      ...(cilium.move.kind === 'in-place' ? dangerousInPlace : dangerousWithRestart),
      replicas,
    ],
    breaksNoMove,
    (path) => `remove ${path} from cilium.values in the inventory`,
  )
  const own = Object.keys(values)
  return orFine(found, breaksNoMove, own.length === 0 ? 'cilium.values is empty' : firstFew(own))
}

/** One finding for each dangerous value that is set in the chart's values. That of a key replaces that of its parent. */
export function dangersIn(
  values: unknown,
  dangers: readonly Danger[],
  check: Check,
  fix: (path: string) => string,
): Finding[] {
  const found = dangers.filter(([path, , isHarmful]) => {
    const value = valueAt(values, path)
    return value !== undefined && isHarmful(value)
  })
  return found
    .filter(([path]) => !found.some(([inner]) => inner.startsWith(`${path}.`)))
    .map(([path, level, , effect]) =>
      check[level](`${path} is ${JSON.stringify(valueAt(values, path))}: ${effect}`, fix(path)),
    )
}

const keysOf = cached((path) => path.split('.'))

export function valueAt(values: unknown, path: string): unknown {
  let value = values
  for (const key of keysOf(path)) value = isValues(value) && Object.hasOwn(value, key) ? value[key] : undefined
  return value
}
