import { InputError } from '../base/errors.ts'

/** Folders of the practice clusters on this machine. */
export const places = {
  /** The root file system that all nodes of all labs share. It stays when a lab is removed. */
  cache: '/var/cache/cni-migrate-lab',
  /** One folder for each lab, removed with the lab. */
  state: '/var/lib/cni-migrate-lab',
} as const

/** All labs have the same addresses. Network namespaces keep them apart. */
export const network = { prefixLength: 24, gateway: '192.168.77.1', operator: '192.168.77.2' } as const

/** In a dual-stack lab, everything with an address has this one too. Its network is a /64. */
export const ipv6Of = (address: string): string => `fd00:77::${address.split('.').at(-1)}`

export interface PlannedNode {
  /** s1, s2, ... for servers; a1, a2, ... for agents. */
  name: string
  role: 'server' | 'agent'
  address: string
}

/** The same after a power failure, as on a real machine, so that neighbours still reach the node. */
export const macOf = (address: string): string =>
  ['02', '00', ...address.split('.').map((byte) => Number(byte).toString(16).padStart(2, '0'))].join(':')

export function planNodes(servers: number, agents: number): PlannedNode[] {
  // Servers have the addresses .11 to .20, agents .21 to .254.
  checkCount('servers', servers, 1, 10)
  checkCount('agents', agents, 0, 234)
  const node = (role: PlannedNode['role'], letter: string, index: number, base: number): PlannedNode => ({
    name: `${letter}${index + 1}`,
    role,
    address: `192.168.77.${base + index}`,
  })
  return [
    ...Array.from({ length: servers }, (_, index) => node('server', 's', index, 11)),
    ...Array.from({ length: agents }, (_, index) => node('agent', 'a', index, 21)),
  ]
}

function checkCount(what: string, count: number, least: number, most: number): void {
  if (!Number.isInteger(count) || count < least || count > most) {
    throw new InputError(`${what}: expected an integer from ${least} to ${most}, got ${count}`)
  }
}

/**
 * What an option chose for each node, by its name or by `all`.
 * @throws InputError for a node that the lab does not have
 */
export function byNode<T>(
  option: string,
  choice: ReadonlyMap<string, T>,
  nodes: readonly { name: string }[],
): Map<string, T> {
  const names = nodes.map(({ name }) => name)
  const unknown = [...choice.keys()].find((name) => name !== 'all' && !names.includes(name))
  if (unknown !== undefined)
    throw new InputError(`${option} ${unknown}: the lab has no such node`, {
      next: `Use one of: ${names.join(', ')}, all`,
    })
  return new Map(
    names.flatMap((name) => {
      const chosen = choice.get(name) ?? choice.get('all')
      return chosen === undefined ? [] : [[name, chosen] as const]
    }),
  )
}

export const defaultLabName = 'lab'

/** The name becomes part of namespaces, cgroups, machine names and paths. @throws InputError when it does not fit */
export function checkLabName(name: string): string {
  if (!/^[a-z][a-z0-9-]{0,30}$/.test(name) || name.endsWith('-')) {
    throw new InputError(
      `lab name "${name}": expected up to 31 lowercase letters, digits and "-", starting with a letter`,
    )
  }
  return name
}

export const labDir = (lab: string) => `${places.state}/${lab}`
export const nodeDir = (lab: string, node: string) => `${labDir(lab)}/nodes/${node}`
/** Network namespace of a node. A lab has two more: `bridge` and `operator`. */
export const namespaceOf = (lab: string, node: string) => `lab-${lab}-${node}`
export const cgroupOf = (lab: string, node: string) => `cni-migrate-lab.${lab}.${node}`

/** Whether a namespace belongs to this lab. Those of lab "a-b" do not belong to lab "a". */
export function isNamespaceOf(lab: string, namespace: string): boolean {
  const prefix = `lab-${lab}-`
  return namespace.startsWith(prefix) && /^([sa]\d+|bridge|operator)$/.test(namespace.slice(prefix.length))
}

export function isCgroupOf(lab: string, cgroup: string): boolean {
  const prefix = `cni-migrate-lab.${lab}.`
  return cgroup.startsWith(prefix) && /^[sa]\d+$/.test(cgroup.slice(prefix.length))
}
