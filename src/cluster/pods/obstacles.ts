import { z } from 'zod'
import type { KubeApi } from '../../access/kube/api.ts'
import { orElse, selectorSchema } from '../../access/kube/policy-spec.ts'
import { listOf } from '../../access/kube/read.ts'
import { kindOf, serverOf, volumeSource } from '../../access/kube/volume-source.ts'
import { FailedError } from '../../base/errors.ts'
import { editedObjectsSchema, readEditedObjects } from './edited-objects.ts'
import { rangeHoldersSchema, readRangeHolders } from './range-holders.ts'

/** Objects of the API that can stop pods from moving, or suffer when pods move. Only pre-flight and the check before the commit read them. */
export const obstaclesSchema = z.object({
  /** Kinds that could not be read, with the reason. Their lists are empty. */
  unread: z.record(z.string(), z.string()),
  disruptionBudgets: z.array(
    z.object({
      namespace: z.string(),
      name: z.string(),
      allowed: z.number(),
      healthy: z.number(),
      wanted: z.number(),
      /** Absent in facts of an older version. */
      selector: selectorSchema.exactOptional(),
    }),
  ),
  /** Admission webhooks with failurePolicy `Fail`. `service` is null when the webhook is outside the cluster. */
  webhooks: z.array(
    z.object({
      kind: z.string(),
      configuration: z.string(),
      name: z.string(),
      service: z.object({ namespace: z.string(), name: z.string() }).nullable(),
      /** Resources whose requests it checks; `*` for all. */
      resources: z.array(z.string()),
      /** Which new pods it judges. null: none. Absent in facts of an older version. */
      newPods: z
        .object({ namespaces: selectorSchema, pods: selectorSchema, hasConditions: z.boolean() })
        .nullable()
        .exactOptional(),
    }),
  ),
  /** Applications of Argo CD with automatic sync. */
  argo: z.array(z.object({ namespace: z.string(), name: z.string() })),
  volumes: z.array(
    z.object({
      name: z.string(),
      /** `namespace/name` of its claim; null: it has none. */
      claim: z.string().nullable(),
      /** `nfs`, a CSI driver's name, `local`, ... */
      kind: z.string(),
      accessModes: z.array(z.string()),
      /** The name or address of its NFS, SMB or iSCSI server. Absent: another kind, or facts of an older version. */
      server: z.string().exactOptional(),
      /** Absent: the protocol's usual port, or facts of an older version. */
      port: z.number().exactOptional(),
    }),
  ),
  /** These two are absent in facts of an older version. */
  rangeHolders: rangeHoldersSchema.exactOptional(),
  editedObjects: editedObjectsSchema.exactOptional(),
})
type ObstaclesFacts = z.infer<typeof obstaclesSchema>

declare module '../../model/facts/facts.ts' {
  interface Facts {
    /** Absent until pre-flight reads them. */
    obstacles?: ObstaclesFacts
  }
}

const metadata = z.object({ name: z.string(), namespace: z.string().nullish() })
const count = orElse(z.number(), 0)

const budget = z.object({
  metadata,
  spec: z.object({ selector: selectorSchema.nullish() }).nullish(),
  status: z
    .object({ disruptionsAllowed: count, currentHealthy: count, desiredHealthy: count, expectedPods: count })
    .nullish(),
})

const words = orElse(z.array(z.string()), [])
const selector = orElse(selectorSchema, { matchLabels: {}, matchExpressions: [] })

const webhook = z.object({
  name: z.string(),
  failurePolicy: z.string().nullish(),
  clientConfig: z.object({ service: z.object({ namespace: z.string(), name: z.string() }).nullish() }),
  rules: orElse(z.array(z.object({ apiGroups: words, operations: words, resources: words })), []),
  namespaceSelector: selector,
  objectSelector: selector,
  matchConditions: orElse(z.array(z.unknown()), []),
})
const webhookConfiguration = z.object({ metadata, webhooks: z.array(webhook).nullish() })

function newPodsOf({ rules, namespaceSelector, objectSelector, matchConditions }: z.infer<typeof webhook>) {
  const has = (named: readonly string[], wanted: string) => named.some((one) => [wanted, '*', '*/*'].includes(one))
  const isAsked = rules.some(
    ({ apiGroups, operations, resources }) => has(apiGroups, '') && has(operations, 'CREATE') && has(resources, 'pods'),
  )
  return isAsked
    ? { namespaces: namespaceSelector, pods: objectSelector, hasConditions: matchConditions.length > 0 }
    : null
}

export const application = z.object({
  metadata,
  spec: z
    .object({ syncPolicy: z.object({ automated: z.object({ enabled: z.boolean().nullish() }).nullish() }).nullish() })
    .nullish(),
})

export function syncsByItself({ spec }: z.infer<typeof application>): boolean {
  const automated = spec?.syncPolicy?.automated
  return automated ? automated.enabled !== false : false
}

const text = z.string().nullish()
const volume = z.object({
  metadata,
  spec: volumeSource.extend({
    accessModes: z.array(z.string()).nullish(),
    claimRef: z.object({ namespace: text, name: text }).nullish(),
    local: z.unknown().optional(),
    hostPath: z.unknown().optional(),
  }),
})

const volumeKind = (spec: z.infer<typeof volume>['spec']): string =>
  spec.local ? 'local' : spec.hostPath ? 'hostPath' : kindOf(spec)

/** A kind that the cluster does not have is empty. A kind that cannot be read is named in `unread`. */
export async function readObstacles(api: KubeApi): Promise<ObstaclesFacts> {
  const unread: ObstaclesFacts['unread'] = {}
  const list = <S extends z.ZodType>(apiVersion: string, kind: string, schema: S): Promise<z.infer<S>[]> =>
    listOf(api, { apiVersion, kind }, schema).catch((error: unknown) => {
      if (!(error instanceof FailedError)) throw error
      unread[kind] = error.message
      return []
    })
  const kinds = ['ValidatingWebhookConfiguration', 'MutatingWebhookConfiguration']
  const [budgets, argo, volumes, ...configurations] = await Promise.all([
    list('policy/v1', 'PodDisruptionBudget', budget),
    list('argoproj.io/v1alpha1', 'Application', application),
    list('v1', 'PersistentVolume', volume),
    ...kinds.map((kind) => list('admissionregistration.k8s.io/v1', kind, webhookConfiguration)),
  ])
  return {
    unread,
    rangeHolders: await readRangeHolders(api),
    editedObjects: await readEditedObjects(api),
    disruptionBudgets: budgets
      .filter(({ status }) => (status?.expectedPods ?? 0) > 0)
      .map(({ metadata: { name, namespace }, spec, status }) => ({
        namespace: namespace ?? '',
        name,
        ...(spec?.selector && { selector: spec.selector }),
        allowed: status?.disruptionsAllowed ?? 0,
        healthy: status?.currentHealthy ?? 0,
        wanted: status?.desiredHealthy ?? 0,
      })),
    webhooks: kinds.flatMap((kind, index) =>
      (configurations[index] ?? []).flatMap((configuration) =>
        (configuration.webhooks ?? [])
          // `Fail` is the default.
          .filter(({ failurePolicy }) => (failurePolicy ?? 'Fail') === 'Fail')
          .map((one) => ({
            kind,
            configuration: configuration.metadata.name,
            name: one.name,
            service: one.clientConfig.service ?? null,
            resources: [...new Set(one.rules.flatMap((rule) => rule.resources))].sort(),
            newPods: newPodsOf(one),
          })),
      ),
    ),
    argo: argo.filter(syncsByItself).map(({ metadata: { name, namespace } }) => ({ namespace: namespace ?? '', name })),
    volumes: volumes.map(({ metadata: { name }, spec }) => ({
      name,
      claim: spec.claimRef?.name ? `${spec.claimRef.namespace ?? ''}/${spec.claimRef.name}` : null,
      kind: volumeKind(spec),
      accessModes: spec.accessModes ?? [],
      ...serverOf(spec),
    })),
  }
}
