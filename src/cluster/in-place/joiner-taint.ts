/** The keepers of the servers taint a node that joins in the trial: node-program/internal/decision/joiners.go. This takes that back. */
import { z } from 'zod'
import type { KubeApi, KubeObject } from '../../access/kube/api.ts'
import { KubeError } from '../../access/kube/errors.ts'

/** The key of the taint, of a label and of an annotation. */
export const joinerKey = 'cni-migrate.io/joined-during-move'

const nodeKind = { apiVersion: 'v1', kind: 'Node' }
const specSchema = z.looseObject({ taints: z.array(z.looseObject({ key: z.string() })).nullish() }).nullish()
/** A node that has just joined is changed by its kubelet, by controllers and by the keepers. */
const mostRounds = 5

function untaint(kube: KubeApi, { metadata: { name, resourceVersion }, spec }: KubeObject): Promise<unknown> {
  const taints = specSchema.parse(spec)?.taints?.filter(({ key }) => key !== joinerKey) ?? []
  const removal = { [joinerKey]: null }
  // A patch replaces all taints, so it must fail if they have changed.
  const metadata = { resourceVersion, labels: removal, annotations: removal }
  return kube.patch(nodeKind, name, undefined, { metadata, spec: { taints } })
}

export async function untaintJoiners(kube: KubeApi): Promise<void> {
  for (let round = 1; ; round++) {
    try {
      for (const node of await kube.list(nodeKind, { labelSelector: `${joinerKey}=true` })) await untaint(kube, node)
      return
    } catch (error) {
      if (!(error instanceof KubeError && [404, 409].includes(error.status)) || round === mostRounds) throw error
    }
  }
}
