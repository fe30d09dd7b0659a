/** Ends a wait for Cilium's pods when they can't start. cilium/start-failure.ts decides that. */
import type { KubePod } from '../../access/kube/facts.ts'
import { type PodFailures, readPodFailures } from '../../access/kube/pod-failures.ts'
import { nullIfFailed } from '../../base/errors.ts'
import { visible } from '../../base/visible.ts'
import { keepAgentLog, whereAgentLog } from '../../cluster/cilium/agent-logs.ts'
import { type StartFailure, startFailure } from '../../cluster/cilium/start-failure.ts'
import type { TaskContext } from '../../engine/model.ts'
import { readTogether } from '../../model/steps/shared-reads.ts'
import { HopelessError } from '../../model/steps/wait-for.ts'
import type { World } from '../../model/steps/world.ts'
import { isHelmJob } from './helm-job.ts'

/** Most pods are ready by then, and cost the API no request. */
const firstLookMs = 15_000
const lookEveryMs = 4_000

export const isOperator = ({ namespace, labels }: KubePod): boolean =>
  namespace === 'kube-system' && labels['io.cilium/app'] === 'operator'

export const isEnvoy = ({ namespace, labels }: KubePod): boolean =>
  namespace === 'kube-system' && labels['k8s-app'] === 'cilium-envoy'

type Placed = KubePod & { node: string }
const isPlaced = (pod: KubePod): pod is Placed => pod.node !== null && !pod.terminating && pod.phase !== 'Succeeded'

/**
 * Call the result at each look, with the pods that the wait needs: one of the operators, and all others. While the API
 * is down, give it none. That resets the count, because Cilium needs the API to start. It does nothing in a rollback.
 * @throws HopelessError
 */
export function startWatch(world: World, task: TaskContext): (needed: readonly KubePod[]) => Promise<void> {
  let known = new Map<string, { sinceMs: number; restarts: number; before?: PodFailures | undefined }>()
  let lookedMs = Number.NEGATIVE_INFINITY
  return async (needed) => {
    if (task.isRollback) return
    const nowMs = world.clock.nowMs()
    const pods = needed
      .filter(isPlaced)
      .map((pod) => ({ pod, seen: known.get(pod.name) ?? { sinceMs: nowMs, restarts: pod.restarts } }))
    known = new Map(pods.map(({ pod, seen }) => [pod.name, seen]))
    const late = pods.filter(({ pod, seen }) => !pod.ready && nowMs - seen.sinceMs >= firstLookMs)
    if (late.length === 0 || nowMs - lookedMs < lookEveryMs) return
    lookedMs = nowMs

    const failures = await readTogether(world, task, 'pod failures', () => readPodFailures(world.kube))
    const found = late.flatMap(({ pod, seen }) => {
      const now = failures.get(pod.name)
      const watched = { forMs: nowMs - seen.sinceMs, restarts: pod.restarts - seen.restarts, before: seen.before }
      const why = now && startFailure(now, watched)
      // Operators fail at different moments, so the verdict on one must last until the others have theirs.
      if (!why) seen.before = now
      return why ? { pod, why } : []
    })
    const hasOperator = pods.some(({ pod }) => isOperator(pod) && !found.some((one) => one.pod === pod))
    const fatal = found.find(({ pod }) => !isOperator(pod) || !hasOperator)
    if (fatal)
      throw isHelmJob(fatal.pod) ? helmFails(fatal.pod, fatal.why) : await cannotStart(world, fatal.pod, fatal.why)
  }
}

/** helm's log may quote the secrets in the values, so it stays in the cluster. */
const helmFails = ({ name, node }: Placed, { because }: StartFailure): HopelessError =>
  new HopelessError(visible(`K3s' helm Job fails: ${name} on ${node}. ${because}`), {
    host: node,
    next: 'repair the cause. If helm has run, its log says why it failed: kubectl -n kube-system logs job/helm-install-cilium',
  })

/** For an agent that has crashed, it also keeps the node's log, which goes with the pod. */
export async function cannotStart(
  world: World,
  pod: Pick<Placed, 'name' | 'node'>,
  { because, log }: StartFailure,
): Promise<HopelessError> {
  const { name, node } = pod
  const isOfAgent = log !== undefined && !/^cilium-(operator|envoy)-./.test(name)
  const kept = (isOfAgent && (await keepAgentLog(world, node).catch(nullIfFailed))) || []
  const lines = kept.length > 0 ? kept : (log ?? [])
  const said = lines.length === 0 ? '' : `. Its log says: ${lines.join(' | ')}`
  const where = kept.length === 0 ? '' : `. The full log is in ${whereAgentLog(node)}`
  return new HopelessError(visible(`${name} on ${node} can't start. ${because}${said}${where}`), {
    host: node,
    next: 'repair the cause',
  })
}
