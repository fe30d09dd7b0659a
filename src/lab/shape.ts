import { InputError } from '../base/errors.ts'
import type { LabDatastore } from './datastores.ts'
import type { HostChoice } from './hosts/choice.ts'
import type { VmChoice } from './vm/choice.ts'

/** The machines of a lab, as far as they were asked for. */
export interface Shape {
  /** Default 3; with SQLite 1. */
  servers?: number | undefined
  /** Default: the scenario's number, or 1. */
  agents?: number | undefined
  datastore?: LabDatastore | undefined
  /** The backend of `iptables` on the nodes. Default: the scenario's, or nft. */
  iptables?: 'nft' | 'legacy' | undefined
  vm?: VmChoice | undefined
  host?: HostChoice | undefined
}

/**
 * Fills in what was not asked for. One server has SQLite, as K3s' installer leaves it.
 * @throws InputError for a datastore that this K3s, or so many servers, can't have
 */
export function serversAndDatastore(
  asked: Shape,
  k3s: { summary: string; datastores: readonly LabDatastore[] },
): { servers: number; datastore: LabDatastore } {
  const servers = asked.servers ?? (asked.datastore === 'sqlite' ? 1 : 3)
  const datastore = asked.datastore ?? (servers === 1 && k3s.datastores.includes('sqlite') ? 'sqlite' : 'etcd')
  if (!k3s.datastores.includes(datastore)) {
    throw new InputError(`--datastore ${datastore}: ${k3s.summary} has only ${k3s.datastores.join(', ')}`, {
      next: 'Use --k3s stable, or leave out --datastore.',
    })
  }
  if (datastore === 'sqlite' && servers > 1) {
    throw new InputError(`--datastore sqlite: K3s with SQLite has one server, not ${servers}`, {
      next: 'Use --servers 1, or --datastore etcd.',
    })
  }
  return { servers, datastore }
}
