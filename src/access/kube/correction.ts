/** The policies with which a move keeps the meaning of the owner's NetworkPolicies, as the API has them. */
import { z } from 'zod'
import { list, selectorSchema } from './policy-spec.ts'

/** `added`: a second policy beside the owner's. `edited`: the owner's own. */
export const correctionLabel = 'cni-migrate.io/correction'

const entities = z.array(z.enum(['host', 'remote-node', 'kube-apiserver'])).min(1)
const toPorts = z
  .array(
    z.strictObject({
      ports: z.array(z.strictObject({ port: z.string(), endPort: z.number().exactOptional(), protocol: z.string() })),
    }),
  )
  .exactOptional()

/** Of a CiliumNetworkPolicy that only allows nodes. Strict, because any other key could change what it means. */
const nodePolicySpecSchema = z.strictObject({
  endpointSelector: selectorSchema,
  ingress: list(z.strictObject({ fromEntities: entities, toPorts })),
  egress: list(z.strictObject({ toEntities: entities, toPorts })),
})

export const nodePolicySchema = z.object({ namespace: z.string(), name: z.string(), spec: nodePolicySpecSchema })
export type NodePolicy = z.infer<typeof nodePolicySchema>
export type Entity = z.infer<typeof entities>[number]

/** A CiliumNetworkPolicy that is a correction, and of which nobody has made more. */
export const ciliumCorrection = z
  .object({
    metadata: z.object({
      namespace: z.string(),
      name: z.string(),
      labels: z.object({ [correctionLabel]: z.string() }),
    }),
    spec: nodePolicySpecSchema,
    specs: z.array(z.unknown()).max(0).nullish(),
  })
  .transform(({ metadata: { namespace, name }, spec }): NodePolicy => ({ namespace, name, spec }))
