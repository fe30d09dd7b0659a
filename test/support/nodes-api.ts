import type { KindRef, KubeApi } from '../../src/access/kube/api.ts'
import { KubeUnreachableError } from '../../src/access/kube/errors.ts'
import type { Facts } from '../../src/model/facts/facts.ts'
import type { World } from '../../src/model/steps/world.ts'
import { ToyClock } from '../engine/toy/clock.ts'
import { someFacts, someInventory } from './some-facts.ts'

interface NodePatch {
  metadata?: { labels?: Record<string, string | null> }
  spec?: { unschedulable?: true | null }
}

/** The part of the API that operations on nodes use. `facts` is what it contains. */
export class NodesApi {
  facts: Facts = someFacts()
  /** Called before each look. */
  onLook: () => void = () => {}

  readonly world = {
    kube: {
      patch: async (kind: KindRef, name: string, _namespace: undefined, patch: NodePatch) =>
        this.patch(kind, name, patch),
      get: async ({ kind }: KindRef, name: string, namespace?: string) => {
        if (!this.facts.kube.reachable) throw new KubeUnreachableError(this.facts.kube.error ?? '')
        const { labels, heartbeatMs } = this.node(name)
        return kind === 'Node'
          ? { metadata: { name, labels } }
          : { metadata: { name, namespace }, spec: { renewTime: new Date(heartbeatMs ?? 0).toISOString() } }
      },
    } as unknown as KubeApi,
    look: async (): Promise<Facts> => {
      this.onLook()
      return structuredClone({ ...this.facts, readAt: new Date(this.world.clock.nowMs()).toISOString() })
    },
    clock: new ToyClock(),
    inventory: someInventory,
  } as unknown as World

  node(name: string): Facts['kube']['nodes'][number] {
    const node = this.facts.kube.nodes.find((one) => one.name === name)
    if (!node) throw new Error(`no node ${name}`)
    return node
  }

  private patch({ kind }: KindRef, name: string, { metadata, spec }: NodePatch): void {
    if (kind !== 'Node') throw new Error(`unexpected patch of a ${kind}`)
    const node = this.node(name)
    for (const [key, value] of Object.entries(metadata?.labels ?? {}))
      if (value === null) delete node.labels[key]
      else node.labels[key] = value
    if (spec?.unschedulable !== undefined) node.unschedulable = spec.unschedulable === true
  }
}
