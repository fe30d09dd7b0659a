/** Pods that were moved in place keep flannel's veth. It must be as Cilium's own (docs/after-the-move.md#moved-pods). */
import { z } from 'zod'
import { CommandFailedError } from '../../access/ssh/errors.ts'
import { FailedError } from '../../base/errors.ts'
import { shellFile } from '../../base/shell-file.ts'
import { readAgentLog } from '../../cluster/cilium/agent-checks.ts'
import { isOnK3sRange } from '../../cluster/cilium/kept-range.ts'
import { askHost } from '../../cluster/host/requests.ts'
import type { Finding, Operation } from '../../engine/model.ts'
import { type Facts, withNode } from '../../model/facts/facts.ts'
import type { Family } from '../../model/facts/family.ts'
import { about, firstFew } from '../../model/steps/finding.ts'
import type { World } from '../../model/steps/world.ts'

const podName = z.string().regex(/^[-a-z0-9]{1,63}\/[-a-z0-9.]{1,253}$/)

/** By whether they have Cilium's MTUs and routes. null: the node has such pods, and Cilium's agent does not report its MTUs. */
export const movedSchema = z.object({ like: z.array(podName), unlike: z.array(podName) }).nullable()
type Moved = z.infer<typeof movedSchema>

declare module '../../model/facts/facts.ts' {
  interface NodeFacts {
    /** Absent in facts of an older version. */
    moved?: Moved
  }
}

export const movedFamily: Family<Moved> = {
  script: shellFile(import.meta.url, './read-moved.sh'),
  parse: (sections) => (sections.optional('moved.any') === null ? { like: [], unlike: [] } : null),
  async ask(node) {
    try {
      const { like, unlike } = await askHost(node, 'look-at-moved', {}, { mode: 'read', timeoutMs: 120_000 })
      return { like: like.sort(), unlike: unlike.sort() }
    } catch (error) {
      if (error instanceof CommandFailedError) return null
      throw error
    }
  },
}

const movedPodsCheck = about('moved-pods', 'the pods that moved to Cilium have the same MTU and routes as new pods')

/** Says nothing of a node on which no moved pod runs. */
export function movedPodsAlike({ nodes }: Facts): Finding[] {
  return Object.values(nodes).flatMap(({ name, moved, handover }) => {
    const here = movedPodsCheck.on(name)
    if (moved === null) return here.unknown("Cilium's agent does not report its MTU", readAgentLog)
    if (moved === undefined) return []
    if (moved.unlike.length === 0) return moved.like.length === 0 ? [] : here.fine(`${moved.like.length} pods`)
    return here.blocks(
      `these pods still have flannel's MTU or routes, so they can lose large UDP packets: ${firstFew(moved.unlike)}`,
      `repair them without a restart: ${handover ? 'migrate resume --until trial' : 'migrate run --runbook after-update'}`,
    )
  })
}

/** `pods: null`: it is not known which need it. */
export const podsRepaired: Operation<Facts, World, undefined, { pods: string[] | null }> = {
  name: 'handover.pods-mended',
  reads: ['moved'],
  diff(facts, target) {
    const moved = facts.nodes[target]?.moved
    if (!moved) return isOnK3sRange(facts) ? { pods: null } : null
    return moved.unlike.length === 0 ? null : { pods: moved.unlike }
  },
  predict: (facts, target, { pods }) =>
    withNode(facts, target, ({ moved }) => ({
      moved: { like: [...(moved?.like ?? []), ...(pods ?? [])], unlike: [] },
    })),
  // Pods end at any time.
  fingerprint: () => null,
  render: ({ pods }) => ({
    summary: `give ${pods?.length ?? 'the'} moved pods the same MTU, routes and interface altname as the pods that Cilium creates`,
    notes: [pods ? firstFew(pods) : 'migrate could not read which pods need this repair'],
  }),
  async apply(world, target, _change, task) {
    await askHost(world.nodes.get(target), 'repair-pods', {}, { mode: 'write', timeoutMs: task.remainingMs() })
  },
  async verify(world, target) {
    const moved = (await world.look(['moved'], [target])).nodes[target]?.moved
    if (moved?.unlike.length !== 0)
      throw new FailedError(
        moved
          ? `these pods still have flannel's MTU or routes: ${firstFew(moved.unlike)}`
          : `Cilium's agent on ${target} does not report its MTU`,
        { host: target },
      )
  },
  undo: {
    how: "nothing: the pods keep Cilium's MTU and routes. A rollback of the move gives them flannel's MTU again",
    run: async () => {},
  },
}
