import { z } from 'zod'

/** Nearly all are empty, and `structuredClone` would take longer than the rest of the parsing. */
function copyOf(absent: unknown): unknown {
  if (typeof absent !== 'object' || absent === null) return absent
  if (Array.isArray(absent)) return absent.map(copyOf)
  return Object.keys(absent).length === 0 ? {} : structuredClone(absent)
}

/** The API leaves an empty value out, or sends null for it. */
export const orElse = <T extends z.ZodType, Absent extends z.output<T> | null>(schema: T, absent: Absent) =>
  schema.nullish().transform((value) => (value ?? copyOf(absent)) as z.output<T> | Extract<Absent, null>)

/** The API leaves out empty lists. */
export const list = <T extends z.ZodType>(item: T) => orElse(z.array(item), [])

export const selectorSchema = z.object({
  matchLabels: orElse(z.record(z.string(), z.string()), {}),
  matchExpressions: list(z.object({ key: z.string(), operator: z.string(), values: list(z.string()) })),
})
export type LabelSelector = z.infer<typeof selectorSchema>

const peerSchema = z.object({
  podSelector: orElse(selectorSchema, null),
  namespaceSelector: orElse(selectorSchema, null),
  ipBlock: orElse(z.object({ cidr: z.string(), except: list(z.string()) }), null),
})
export type PolicyPeer = z.infer<typeof peerSchema>

const portSchema = z.object({
  protocol: orElse(z.string(), 'TCP'),
  /** A number, or the name of a container port. null: every port. */
  port: orElse(z.union([z.number(), z.string()]), null),
  endPort: orElse(z.number(), null),
})

/** NetworkPolicy.spec (networking.k8s.io/v1). A rule without peers or ports applies to all of them. */
export const policySpecSchema = z.object({
  podSelector: orElse(selectorSchema, { matchLabels: {}, matchExpressions: [] }),
  /** null: Ingress, and also Egress if there are egress rules. */
  policyTypes: orElse(z.array(z.string()), null),
  ingress: list(z.object({ from: list(peerSchema), ports: list(portSchema) })),
  egress: list(z.object({ to: list(peerSchema), ports: list(portSchema) })),
})
export type PolicySpec = z.infer<typeof policySpecSchema>
