/** The admission policy that stops a change of a corrected NetworkPolicy, as the API has it. */
import { z } from 'zod'
import { unlessThrown } from '../../base/errors.ts'
import type { KubeApi } from './api.ts'

const apiVersion = 'admissionregistration.k8s.io/v1'
export const admissionPolicy = { apiVersion, kind: 'ValidatingAdmissionPolicy' }
export const admissionBinding = { apiVersion, kind: 'ValidatingAdmissionPolicyBinding' }

/** Of the admission policy, and of its binding. */
export const protectionName = 'cni-migrate-corrections'
/** On the admission policy: what it protects, as JSON. */
export const protectsAnnotation = 'cni-migrate.io/protects'

export const protectedPolicySchema = z.object({
  namespace: z.string(),
  name: z.string(),
  /** As kubectl takes them: `networkpolicy/web-pods-out`. */
  corrections: z.array(z.string()),
})
export type ProtectedPolicy = z.infer<typeof protectedPolicySchema>

/** An admission policy without its binding protects nothing. */
export async function readProtected(api: KubeApi): Promise<ProtectedPolicy[]> {
  const text = (await api.get(admissionPolicy, protectionName))?.metadata.annotations?.[protectsAnnotation]
  if (text === undefined || (await api.get(admissionBinding, protectionName)) === null) return []
  return z.array(protectedPolicySchema).safeParse(unlessThrown(() => JSON.parse(text))).data ?? []
}
