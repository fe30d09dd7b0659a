/** The admission policy with which 0.30 to 0.33 refused changes of corrected NetworkPolicies, as the API has it. */
import { z } from 'zod'
import { unlessThrown } from '../../base/errors.ts'
import type { KubeApi } from './api.ts'

const apiVersion = 'admissionregistration.k8s.io/v1'
/** The binding comes first: without it, the policy refuses nothing. */
export const protectionKinds = ['ValidatingAdmissionPolicyBinding', 'ValidatingAdmissionPolicy'].map((kind) => ({
  apiVersion,
  kind,
}))

/** Of the admission policy, and of its binding. */
export const protectionName = 'cni-migrate-corrections'

export const protectedPolicySchema = z.object({ namespace: z.string(), name: z.string() })
export type ProtectedPolicy = z.infer<typeof protectedPolicySchema>

/** The NetworkPolicies whose change it refuses. undefined: neither it nor its binding exists. */
export async function readProtected(api: KubeApi): Promise<ProtectedPolicy[] | undefined> {
  const [binding, policy] = await Promise.all(protectionKinds.map((kind) => api.get(kind, protectionName)))
  if (!binding && !policy) return undefined
  const text = policy?.metadata.annotations?.['cni-migrate.io/protects'] ?? ''
  return z.array(protectedPolicySchema).safeParse(unlessThrown(() => JSON.parse(text))).data ?? []
}
