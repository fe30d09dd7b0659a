/** What helm said about each set of values. It is a fact, so that a plan can be made again without helm. */

import { z } from 'zod'
import { portSchema, referenceSchema } from './chart-objects.ts'

/** It becomes an argument of crictl. */
export const imageName = z.string().regex(/^[A-Za-z0-9][\w./:@-]{0,511}$/, 'expected the name of an image')

const renderingSchema = z.object({
  /** The chart's words, without secrets. null: it took the values. */
  refusal: z.string().nullable(),
  images: z.array(imageName),
  /** Kinds of the manifests that Kubernetes does not bring itself, such as `cert-manager.io/v1 Certificate`. */
  customKinds: z.array(z.object({ apiVersion: z.string(), kind: z.string() })),
  /** What the manifests refer to and do not create. This and `ports` are absent if an earlier release read them. */
  references: z.array(referenceSchema).exactOptional(),
  ports: z.array(portSchema).exactOptional(),
  /** Absent: the manifests have no agent, or an earlier release read them. */
  agent: z
    .object({
      flags: z.record(z.string(), z.string()),
      /** Images of agent and operator that the kubelet asks their registry for at every start. */
      alwaysPulled: z.array(imageName),
    })
    .exactOptional(),
  /** The keys of cilium-config that were set by hand, and that these values leave as they are. Absent: none. */
  keptEdits: z.array(z.string()).exactOptional(),
  /** Keys of the values that no template reads, each with the one that was probably meant. */
  unread: z.array(z.object({ path: z.string(), meant: z.string().nullable() })),
})
export type Rendering = z.infer<typeof renderingSchema>

export const chartSchema = z.object({
  /** By the digest of chart and values. */
  renderings: z.record(z.string(), renderingSchema),
  /** What the chart makes of the keys of the first and the last values, and of those that the person wrote. */
  keys: z
    .object({ digest: z.string(), unread: z.array(z.string()), defaults: z.record(z.string(), z.unknown()) })
    .exactOptional(),
  /** Where helm ran: `this machine`, or a server. */
  renderedOn: z.string().exactOptional(),
  /** Why no helm rendered the others. */
  problems: z.array(z.string()),
  /** Group and version of each API that the cluster serves. Absent: not read. */
  apiVersions: z.array(z.string().regex(/^[a-z0-9][a-z0-9.-]*\/v\w+$/)).exactOptional(),
})
export type ChartFacts = z.infer<typeof chartSchema>

declare module '../../model/facts/facts.ts' {
  interface Facts {
    /** Read once, for a plan with values of the person's own. */
    chart?: ChartFacts
  }
}
