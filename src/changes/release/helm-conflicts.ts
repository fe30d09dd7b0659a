import { z } from 'zod'
import type { KindRef, KubeApi } from '../../access/kube/api.ts'
import { helmChart } from '../../access/kube/helm-release.ts'
import { failurePolicy, refuseReinstall } from './failure-policy.ts'

/*
 * forceConflicts would do too, but K3s 1.34.9 lacks it (helm-controller#343). After a failure the controller tries
 * again only when the release's record `failed` and the Job are deleted (measured).
 */

const namespace = 'kube-system'
const configMap = { apiVersion: 'v1', kind: 'ConfigMap' }
const secret = { apiVersion: 'v1', kind: 'Secret' }
const job = { apiVersion: 'batch/v1', kind: 'Job' }

const managedSchema = z.object({ managedFields: z.array(z.looseObject({ manager: z.string().nullish() })).default([]) })

/**
 * Helm 4 does not change a field that somebody else has changed: "Apply failed with 1 conflict". People change cilium-config by hand in
 * every emergency. Without its other owners, helm may change it again.
 */
export const returnConfigToHelm = (kube: KubeApi): Promise<void> => returnToHelm(kube, configMap, 'cilium-config')

/** Makes helm the only owner of an object of the release. */
export async function returnToHelm(kube: KubeApi, kind: KindRef, name: string): Promise<void> {
  const object = await kube.get(kind, name, namespace)
  if (object === null) return
  const { managedFields } = managedSchema.parse(object.metadata)
  const own = managedFields.filter(({ manager }) => manager === 'helm')
  if (own.length === 0 || own.length === managedFields.length) return
  await kube.patch(kind, name, namespace, { metadata: { managedFields: own } })
}

/**
 * After a failure, K3s' helm controller waits for a person, because of `failurePolicy: abort`. Without the record of the failure,
 * and without its Job, it tries again. A first installation then adopts the objects that the failed one made.
 */
export async function retryAfterFailure(kube: KubeApi): Promise<void> {
  const records = await kube.list(secret, { namespace, labelSelector: 'owner=helm,name=cilium' })
  const failed = records.filter(({ metadata }) => metadata.labels?.status === 'failed')
  if (failed.length === 0) return
  await refuseReinstall(kube)
  // The owner may have written the object, and its default is `reinstall`.
  await kube.patch(helmChart, 'cilium', namespace, { spec: { failurePolicy } })
  for (const { metadata } of failed) await kube.delete(secret, metadata.name, namespace)
  await kube.delete(job, 'helm-install-cilium', namespace)
}
