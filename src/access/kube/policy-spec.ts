import { z } from 'zod'

/** The API leaves out empty lists. */
export const list = <T extends z.ZodType>(item: T) =>
  z
    .array(item)
    .nullish()
    .transform((value) => value ?? [])

export const selectorSchema = z.object({
  matchLabels: z
    .record(z.string(), z.string())
    .nullish()
    .transform((value) => value ?? {}),
  matchExpressions: list(z.object({ key: z.string(), operator: z.string(), values: list(z.string()) })),
})
export type LabelSelector = z.infer<typeof selectorSchema>

const peerSchema = z.object({
  podSelector: selectorSchema.nullish().transform((value) => value ?? null),
  namespaceSelector: selectorSchema.nullish().transform((value) => value ?? null),
  ipBlock: z
    .object({ cidr: z.string(), except: list(z.string()) })
    .nullish()
    .transform((value) => value ?? null),
})
export type PolicyPeer = z.infer<typeof peerSchema>

const portSchema = z.object({
  protocol: z
    .string()
    .nullish()
    .transform((value) => value ?? 'TCP'),
  /** A number, or the name of a container port. null: every port. */
  port: z
    .union([z.number(), z.string()])
    .nullish()
    .transform((value) => value ?? null),
  endPort: z
    .number()
    .nullish()
    .transform((value) => value ?? null),
})

/** NetworkPolicy.spec (networking.k8s.io/v1). A rule without peers or ports applies to all of them. */
export const policySpecSchema = z.object({
  podSelector: selectorSchema.nullish().transform((value) => value ?? { matchLabels: {}, matchExpressions: [] }),
  /** null: Ingress, and also Egress if there are egress rules. */
  policyTypes: z
    .array(z.string())
    .nullish()
    .transform((value) => value ?? null),
  ingress: list(z.object({ from: list(peerSchema), ports: list(portSchema) })),
  egress: list(z.object({ to: list(peerSchema), ports: list(portSchema) })),
})
export type PolicySpec = z.infer<typeof policySpecSchema>
