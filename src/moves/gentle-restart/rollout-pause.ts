/** Pauses rollouts for one wave of restarts. rollouts.ts says why, and hold.ts holds their pods back. */

import type { KubeFacts, KubePod } from '../../access/kube/facts.ts'
import { readPods } from '../../access/kube/read.ts'
import { duration } from '../../base/duration.ts'
import { nullIfFailed } from '../../base/errors.ts'
import { workloadTitle } from '../../cluster/pods/workload.ts'
import type { TaskContext } from '../../engine/model.ts'
import { briefMs, tryToRead } from '../../model/steps/briefly.ts'
import { firstFew } from '../../model/steps/finding.ts'
import { waitFor } from '../../model/steps/wait-for.ts'
import type { World } from '../../model/steps/world.ts'
import { podsInMotion, successors } from './rollouts.ts'

type Services = KubeFacts['services']

/** For a pod that has started to become ready. Held pods wait for this time too, and start anyway after two minutes. */
const patienceMs = 30_000

/** The places where a pause holds pods back, as `node/namespace`. A node does not say a waiting pod's name. */
export type Pause = Set<string>

export class RolloutPause {
  /** null: rollouts go on. */
  current: Pause | null = null

  private readonly world: World
  /** The uids of pods that were waited for in vain. So a rollout that is stuck delays only one wave. */
  private readonly givenUp = new Set<string>()
  /** By namespace: the newest read of its pods. */
  private readonly reads = new Map<string, { hasBegun: boolean; pods: Promise<KubePod[] | null> }>()

  constructor(world: World) {
    this.world = world
  }

  /** Resolves when the pods that had started before have replaced their old ones. */
  async begin(services: Services, task: TaskContext): Promise<void> {
    const { clock } = this.world
    const pause: Pause = new Set()
    this.current = pause
    const limitMs = task.isRollback ? briefMs : patienceMs
    const untilMs = clock.nowMs() + limitMs
    let left: KubePod[] = []
    let wasRead = false
    const titles = () => firstFew([...new Set(left.map(workloadTitle))])
    await waitFor(this.world, task, 'rollouts to pause', async () => {
      const read = await tryToRead(this.world, task, readPods(this.world.kube))
      if ('answer' in read) {
        wasRead = true
        const moving = podsInMotion({ pods: read.answer, services }, (node, namespace) =>
          pause.has(`${node}/${namespace}`),
        )
        left = moving.filter(({ uid }) => !this.givenUp.has(uid))
      }
      // An API that is down from the start is not waited for: this restart may be what repairs it.
      return left.length === 0 || clock.nowMs() >= untilMs ? null : titles()
    })
    if (wasRead && left.length === 0) return
    for (const { uid } of left) this.givenUp.add(uid)
    const what = wasRead
      ? `the rollout of ${titles()} did not pause in ${duration(limitMs)}`
      : 'the API did not list the pods, so a rollout may not have paused'
    await task.note(
      `rollouts not paused ${wasRead ? clock.nowMs() : 'without the API'}`,
      `${what}. If a rollout ends a pod now, clients on a node that restarts may lose requests`,
    )
  }

  end(): void {
    this.current = null
  }

  /**
   * Whether a pod that waits there is taken for a rollout's new pod. null: the API does not answer.
   * @param pause the one in which that pod came
   */
  async isSuccessorAt(
    node: string,
    namespace: string,
    services: Services,
    pause: Pause | null,
  ): Promise<boolean | null> {
    if (!services.some((one) => one.namespace === namespace)) return false
    const pods = await this.sharedPods(namespace)
    const isSuccessor = pods && successors({ pods, services }).some((pod) => pod.node === node)
    if (isSuccessor) pause?.add(`${node}/${namespace}`)
    return isSuccessor
  }

  /** One read of a namespace at a time. All who ask meanwhile share the next, because the running one may lack their pods. */
  private sharedPods(namespace: string): Promise<KubePod[] | null> {
    const newest = this.reads.get(namespace)
    if (newest?.hasBegun === false) return newest.pods
    const pods = Promise.resolve(newest?.pods).then(() => {
      this.reads.set(namespace, { hasBegun: true, pods })
      return readPods(this.world.kube, namespace).catch(nullIfFailed)
    })
    this.reads.set(namespace, { hasBegun: false, pods })
    return pods
  }
}
