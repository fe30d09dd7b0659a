import { z } from 'zod'
import { managerSchema } from '../../access/kube/managed-by.ts'
import { list, selectorSchema } from '../../access/kube/policy-spec.ts'
import { markNames } from './names.ts'

const labels = z.record(z.string(), z.string())
const named = { namespace: z.string(), name: z.string() }

const texts = list(z.string())
const selectors = list(selectorSchema)

const service = z.object({
  ...named,
  labels,
  /** Its loadBalancerClass. */
  class: z.string().nullable(),
  /** From its status. */
  addresses: z.array(z.string()),
  /** spec.loadBalancerIP, which MetalLB and Cilium both read. */
  specAddress: z.string().nullable(),
  /** What only MetalLB reads in its annotations. */
  asksForAddress: z.boolean(),
  asksForPool: z.boolean(),
  sharedAs: z.string().nullable(),
  marks: z.partialRecord(z.enum(markNames), z.string()),
  hasCleanupFinalizer: z.boolean(),
})

/** With MetalLB's defaults, so it also reads the fields of an IPAddressPool and of its serviceAllocation. */
export const poolSchema = z.object({
  name: z.string(),
  labels: labels.default({}),
  /** As written: networks and ranges. */
  addresses: texts,
  autoAssign: z.boolean().default(true),
  avoidBuggyIPs: z.boolean().default(false),
  priority: z.number().default(0),
  namespaces: texts,
  namespaceSelectors: selectors,
  serviceSelectors: selectors,
})

export const advertisementSchema = z.object({
  name: z.string(),
  isOff: z.boolean(),
  pools: texts,
  poolSelectors: selectors,
  /** As its owner wrote them, also while it is off. */
  nodeSelectors: selectors,
  serviceSelectors: selectors,
  interfaces: texts,
})

/** Who writes MetalLB's objects. */
const keeper = managerSchema.extend({ kind: z.enum([...managerSchema.shape.kind.options, 'MetalLB']) })

const workload = z.object({ name: z.string(), isOff: z.boolean() })

const metalLb = z.object({
  namespace: z.string(),
  speaker: workload,
  controller: workload.nullable(),
  /** --lb-class: it serves only Services of this class. */
  class: z.string().nullable(),
  /** --ignore-exclude-lb */
  ignoresExclusion: z.boolean(),
  hasPeers: z.boolean(),
  pools: z.array(poolSchema),
  advertisements: z.array(advertisementSchema),
  /** Services that a speaker says it announces, as `namespace/name`. */
  announced: z.array(z.string()),
  keepers: z.array(keeper),
})

const ofCilium = z.array(z.object({ name: z.string(), ours: z.boolean() }))

/** Services of type LoadBalancer, and the programs that give them addresses. */
export const balancersSchema = z.object({
  /** Why they could not be read. All else is empty then. */
  error: z.string().nullable(),
  services: z.array(service),
  /** null: it is not installed. */
  metalLb: metalLb.nullable(),
  pools: ofCilium,
  policies: ofCilium,
  /** A run has stopped Cilium's operator, and not started it again. */
  isOperatorOff: z.boolean(),
})
export type Balancers = z.infer<typeof balancersSchema>
export type BalancedService = z.infer<typeof service>
export type Marks = BalancedService['marks']
export type MetalLb = z.infer<typeof metalLb>
export type MetalLbPool = z.infer<typeof poolSchema>
export type Advertisement = z.infer<typeof advertisementSchema>
export type Keeper = z.infer<typeof keeper>

declare module '../../model/facts/facts.ts' {
  interface Facts {
    /** Absent in facts of an older version. */
    balancers?: Balancers
  }
}
