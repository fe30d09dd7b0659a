import { InputError } from '../../base/errors.ts'
import { isKit } from '../kit.ts'
import { byNode } from '../layout.ts'
import { type HostKind, hostKindNames } from './kinds.ts'

/** `plain`: Debian with no network manager and no firewall. */
export const hostNames = [...hostKindNames, 'plain'] as const
type HostName = (typeof hostNames)[number]

/** The kind of host, by a node's name or `all`. */
export type HostChoice = ReadonlyMap<string, HostName>

/** Adds one `--host NODE=KIND`. @throws InputError when it has another form or kind, or names a node again */
export function addHost(text: string, others: HostChoice = new Map()): HostChoice {
  const [, node, named] = /^(all|[sa]\d{1,3})=(.+)$/.exec(text) ?? []
  if (node === undefined) {
    throw new InputError(`--host ${text}: expected NODE=KIND`, {
      next: 'Servers are s1, s2, ... and agents a1, a2, ... For example: --host a1=rhel-like, --host all=ubuntu-like',
    })
  }
  const kind = hostNames.find((name) => name === named)
  if (kind === undefined)
    throw new InputError(`--host ${text}: there is no such kind of host`, {
      next: `Use one of: ${hostNames.join(', ')}`,
    })
  if (others.has(node)) throw new InputError(`--host names ${node} twice`, { next: 'Leave out one of them.' })
  return new Map([...others, [node, kind]])
}

/**
 * The kind of each node that is not plain.
 * @throws InputError for a node that the lab does not have, and with a kit
 */
export function checkHosts(
  choice: HostChoice | undefined,
  nodes: readonly { name: string }[],
  k3s: object,
): Map<string, HostKind> {
  const chosen = [...byNode('--host', choice ?? new Map<string, HostName>(), nodes)]
  const kinds = new Map(chosen.flatMap(([node, kind]) => (kind === 'plain' ? [] : [[node, kind] as const])))
  if (kinds.size > 0 && isKit(k3s))
    throw new InputError('--host needs a real K3s', { next: 'Use --k3s stable, or leave out --host.' })
  return kinds
}
