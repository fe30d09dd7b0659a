import { InputError } from '../base/errors.ts'

export const labDatastores = ['sqlite', 'etcd'] as const
export type LabDatastore = (typeof labDatastores)[number]

interface Asked {
  servers?: number | undefined
  datastore?: LabDatastore | undefined
}

/**
 * Fills in what was not asked for. One real server has SQLite, as K3s' installer leaves it.
 * @param real whether the lab runs a real K3s
 * @throws InputError for SQLite where there can be none
 */
export function serversAndDatastore(asked: Asked, real: boolean): { servers: number; datastore: LabDatastore } {
  const servers = asked.servers ?? (asked.datastore === 'sqlite' ? 1 : 3)
  const datastore = asked.datastore ?? (real && servers === 1 ? 'sqlite' : 'etcd')
  if (datastore === 'sqlite' && !real) {
    throw new InputError('--datastore sqlite needs a real K3s: the imitation has only etcd', {
      next: 'Add --k3s stable, or leave out --datastore.',
    })
  }
  if (datastore === 'sqlite' && servers > 1) {
    throw new InputError(`--datastore sqlite: K3s with SQLite has one server, not ${servers}`, {
      next: 'Use --servers 1, or --datastore etcd.',
    })
  }
  return { servers, datastore }
}
