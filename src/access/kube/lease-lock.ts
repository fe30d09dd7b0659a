import { unlessThrown } from '../../base/errors.ts'
import { type LockOwner, type LockPlace, lockOwnerSchema } from '../../engine/lock.ts'
import type { KubeApi, KubeObject } from './api.ts'
import { KubeError } from './errors.ts'

const lease = { apiVersion: 'coordination.k8s.io/v1', kind: 'Lease' }
const name = 'cni-migrate'
const namespace = 'kube-system'
const ownerAnnotation = 'cni-migrate.io/owner'

/** The lock's owner, as far as the Lease has one. */
function ownerOf(object: KubeObject): LockOwner {
  const unknown = {
    nonce: '',
    runId: 'unknown',
    cluster: 'unknown',
    user: 'unknown',
    host: 'unknown',
    pid: 0,
    bootId: '',
    since: object.metadata.creationTimestamp ?? 'unknown',
  }
  const written = object.metadata.annotations?.[ownerAnnotation] ?? ''
  return unlessThrown(() => lockOwnerSchema.parse(JSON.parse(written))) ?? unknown
}

/** The lock in the cluster. It stops a second operator on any machine. It cannot be reached while the API is down. */
export function leaseLock(api: KubeApi): LockPlace {
  const inspect = () => api.get(lease, name, namespace).then((held) => (held ? ownerOf(held) : null))
  return {
    name: `lease ${namespace}/${name}`,
    mayBeUnreachable: true,
    async acquire(owner) {
      try {
        await api.create({
          ...lease,
          metadata: { name, namespace, annotations: { [ownerAnnotation]: JSON.stringify(owner) } },
          spec: {
            holderIdentity: `${owner.user}@${owner.host}`,
            acquireTime: new Date(owner.since).toISOString().replace(/Z$/, '000Z'),
          },
        })
        return 'taken'
      } catch (error) {
        if (!(error instanceof KubeError && error.status === 409)) throw error
        const held = await inspect()
        if (held) return held
        throw error
      }
    },
    async release(nonce) {
      if ((await inspect())?.nonce === nonce) await api.delete(lease, name, namespace)
    },
    inspect,
  }
}
