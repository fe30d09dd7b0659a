import { readFile } from '../../access/ssh/files.ts'
import { FailedError } from '../../base/errors.ts'
import type { World } from '../../model/steps/world.ts'

const tokenPath = '/var/lib/rancher/k3s/server/token'

/** K3s encrypts its certificates in the datastore with the server token, so no backup can be restored without it. */
export async function copyToken(world: World, server: string): Promise<void> {
  const token = await readFile(world.nodes.get(server), tokenPath)
  if (!token)
    throw new FailedError(`${server} has no ${tokenPath}. The backup cannot be restored without that token`, {
      host: server,
    })
  await world.backups.put(server, 'snapshot/token', token.bytes)
}

export async function requireToken(world: World, server: string): Promise<void> {
  if (!(await world.backups.get(server, 'snapshot/token')))
    throw new FailedError('the copy of the token is missing in the folder of the run', { host: server })
}
