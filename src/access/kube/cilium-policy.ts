/** Policies of Cilium's own kinds: whom they restrict, and whether through a proxy. What they allow is not read. */
import { createHash } from 'node:crypto'
import { z } from 'zod'
import { list, orElse, selectorSchema } from './policy-spec.ts'

const directions = z.array(z.enum(['Ingress', 'Egress']))

/** A policy's `spec`, or one of its `specs`. */
export const ciliumRuleSchema = z.object({
  /** null: of a CiliumClusterwideNetworkPolicy. */
  namespace: z.string().nullable(),
  name: z.string(),
  /** Changes with the rule. */
  digest: z.string(),
  /** null: it is for nodes. */
  pods: selectorSchema.nullable(),
  directions,
  /** In these, it can forbid what another policy allows. */
  denies: directions,
  /** It sends packets to Envoy, or only to the agent's DNS proxy. Absent: to neither, or facts of an older version. */
  proxy: z.enum(['envoy', 'dns']).exactOptional(),
})
export type CiliumRule = z.infer<typeof ciliumRuleSchema>

const entries = list(z.unknown())
const rule = z.looseObject({
  endpointSelector: orElse(selectorSchema, null),
  ingress: entries,
  ingressDeny: entries,
  egress: entries,
  egressDeny: entries,
})

export const ciliumPolicy = z.object({
  metadata: z.object({ name: z.string(), namespace: orElse(z.string(), null), uid: orElse(z.string(), '') }),
  spec: orElse(rule, null),
  specs: list(rule),
})

const having = (ingress: readonly unknown[], egress: readonly unknown[]): CiliumRule['directions'] => [
  ...(ingress.length > 0 ? (['Ingress'] as const) : []),
  ...(egress.length > 0 ? (['Egress'] as const) : []),
]

function proxyOf({ ingress, egress }: z.infer<typeof rule>): Pick<CiliumRule, 'proxy'> {
  const ports = [...ingress, ...egress].flatMap((entry) => Object(entry).toPorts ?? [])
  const asked = ports.flatMap((port) => Object.entries({ ...port, ...port?.rules }))
  const has = (keys: RegExp) => asked.some(([key, value]) => keys.test(key) && value && Object(value).length !== 0)
  if (has(/^(http|kafka|l7proto|listener|serverNames|(termin|origin)atingTLS)$/)) return { proxy: 'envoy' }
  return has(/^dns$/) ? { proxy: 'dns' } : {}
}

/** A rule for HTTP can hold a password. No plan has the object's uid, so nobody can test a guess with this digest. */
const digestOf = (rule: string, uid: string): string =>
  createHash('sha256')
    .update(rule.includes('"rules":') ? uid + rule : rule)
    .digest('hex')
    .slice(0, 6)

export const ciliumRulesOf = ({
  metadata: { uid, ...metadata },
  spec,
  specs,
}: z.infer<typeof ciliumPolicy>): CiliumRule[] =>
  [...(spec ? [spec] : []), ...specs].map((one) => ({
    ...metadata,
    digest: digestOf(JSON.stringify(one), uid),
    pods: one.endpointSelector,
    directions: having([...one.ingress, ...one.ingressDeny], [...one.egress, ...one.egressDeny]),
    denies: having(one.ingressDeny, one.egressDeny),
    ...proxyOf(one),
  }))
