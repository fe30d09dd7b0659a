import { z } from 'zod'

const condition = z.object({ type: z.string(), status: z.string(), reason: z.string(), message: z.string() })

/** A pod that may be stuck: it is being deleted, or failed, or has not started. stuck.ts decides whether it is. */
const stuckPodSchema = z.object({
  namespace: z.string(),
  name: z.string(),
  uid: z.string(),
  node: z.string().nullable(),
  phase: z.string(),
  reason: z.string().nullable(),
  message: z.string().nullable(),
  /** When it should be gone, its grace period included. null: it is not being deleted. */
  dueMs: z.number().nullable(),
  /** null: it is not being deleted. 0: it no longer waits for its kubelet, only for finalizers. */
  graceSeconds: z.number().nullable(),
  /** When its node accepted it, or else when it was created. */
  sinceMs: z.number(),
  /** Whether any of its containers has ever started. */
  begun: z.boolean(),
  waiting: z.string().nullable(),
  /** Conditions that are not True. */
  conditions: z.array(condition),
  /** Its controller, such as `ReplicaSet/web-5d9`. null: a bare pod, which nothing recreates. */
  owner: z.string().nullable(),
  /** A static pod: its kubelet creates it from a file on the node. */
  isStatic: z.boolean(),
  finalizers: z.array(z.string()),
  lastEvent: z.object({ reason: z.string(), message: z.string(), atMs: z.number().nullable() }).nullable(),
})
export type StuckPod = z.infer<typeof stuckPodSchema>

/** An object in a namespace that is being deleted. Its content is not read, because it may be secret. */
const remainingSchema = z.object({
  apiVersion: z.string(),
  kind: z.string(),
  plural: z.string(),
  namespace: z.string(),
  name: z.string(),
  uid: z.string(),
  /** null: it is not being deleted yet. */
  dueMs: z.number().nullable(),
  finalizers: z.array(z.string()),
})
export type Remaining = z.infer<typeof remainingSchema>

const stuckNamespaceSchema = z.object({
  name: z.string(),
  uid: z.string(),
  dueMs: z.number(),
  finalizers: z.array(z.string()),
  /** `spec.finalizers`, which only the subresource `finalize` can change. */
  specFinalizers: z.array(z.string()),
  /** Conditions that are True, such as NamespaceContentRemaining. */
  conditions: z.array(condition),
  remaining: z.array(remainingSchema),
  /** Kinds that could not be listed. The namespace may still have such objects. */
  unread: z.array(z.object({ what: z.string(), why: z.string() })),
})
export type StuckNamespace = z.infer<typeof stuckNamespaceSchema>

/**
 * Pods and namespaces that may be stuck, as the API has them. With an `error` the lists are empty and prove nothing.
 */
export const stuckSchema = z.object({
  /** This machine's clock when the API was asked. Absent in facts of an older version. */
  askedMs: z.number().exactOptional(),
  error: z.string().nullable(),
  pods: z.array(stuckPodSchema),
  namespaces: z.array(stuckNamespaceSchema),
  /** APIServices whose own server does not answer. Read only while a namespace is being deleted. */
  silentApis: z.array(z.object({ name: z.string(), message: z.string() })),
})
export type StuckFacts = z.infer<typeof stuckSchema>

declare module '../../../model/facts/facts.ts' {
  interface Facts {
    /** Absent until it is read, and in facts of an older version. */
    stuck?: StuckFacts
  }
}
