import type { KubePod } from '../../access/kube/facts.ts'
import { readSystemPod } from '../../access/kube/read.ts'
import { MigrateError } from '../../base/errors.ts'
import { failingAgents } from '../../cluster/cilium/agent-logs.ts'
import { stageOf } from '../../cluster/cilium/health.ts'
import { stageAnnotation } from '../../cluster/cilium/labels.ts'
import { withCilium } from '../../cluster/cilium/predicted.ts'
import type { TaskContext } from '../../engine/model.ts'
import type { Facts, FamilyName } from '../../model/facts/facts.ts'
import { hasCompany, together } from '../../model/steps/shared-reads.ts'
import { watchFor } from '../../model/steps/wait-for.ts'
import type { World } from '../../model/steps/world.ts'
import { isHelmJob, isHelmJobWaiting, letHelmJobStart } from './helm-job.ts'
import { settlePolicyMaps } from './policy-maps.ts'
import { cannotStart, isOperator, startWatch } from './start-watch.ts'

/**
 * As waitFor, reading these families each time. Ends early when an agent can't start, with the reason: see start-watch.ts.
 * Then waits until the kernel has the policies of the agents on `nodes`, or of all: see policy-maps.ts.
 * @param needsOperator `problem` also waits for Cilium's operator
 */
export async function waitForAgents(
  world: World,
  task: TaskContext,
  what: string,
  families: readonly FamilyName[],
  problem: (facts: Facts) => string | null,
  nodes?: readonly string[],
  { needsOperator = false } = {},
): Promise<void> {
  const [watch, failing] = [startWatch(world, task), failingAgents()]
  let starting: KubePod | undefined
  const look = async () => {
    starting = undefined
    const facts = await together(world, task).look(families)
    if (isHelmJobWaiting(facts.kube)) await letHelmJobStart(world.kube)
    const found = problem(facts)
    if (found === null) return null
    const own = withAgentsOn(facts, nodes)
    await watch(podsNeeded(own.kube, needsOperator))
    const agent = task.isRollback && failing(own)
    if (agent) {
      const because = `The agent exited three times for the same reason: ${agent.ended}`
      throw await cannotStart(world, agent, { because, log: [] })
    }
    // A wave has one look for all its tasks, which is cheaper than a question from each.
    if (!hasCompany(task)) starting = facts.kube.pods.findLast(isStarting)
    return found
  }
  await watchFor(
    world,
    task,
    what,
    look,
    async () => starting !== undefined && (await whileStarting(world, starting, task)),
  )
  if (nodes?.length !== 0) await settlePolicyMaps(world, task, nodes)
}

/** An agent that fails elsewhere may be the next to restart. */
const withAgentsOn = (facts: Facts, nodes: readonly string[] = []): Facts =>
  nodes.length === 0
    ? facts
    : withCilium(facts, { agents: facts.kube.cilium.agents.filter(({ node }) => nodes.includes(node)) })

/** A pod with former values is about to be replaced. The first agent with the present ones shows that helm has applied them. */
function podsNeeded({ pods, cilium }: Facts['kube'], needsOperator: boolean): KubePod[] {
  const stage = stageOf(cilium.chart?.values ?? '')
  const present = cilium.agents.filter(({ annotations }) => annotations[stageAnnotation] === stage)
  const names = new Set(present.map(({ name }) => name))
  return pods.filter((pod) =>
    isOperator(pod)
      ? needsOperator && names.size > 0
      : isHelmJob(pod) || (pod.namespace === 'kube-system' && names.has(pod.name)),
  )
}

const isStarting = ({ namespace, labels, owner, ready, phase, restarts, node }: KubePod): boolean =>
  namespace === 'kube-system' &&
  node !== null &&
  restarts === 0 &&
  (owner === 'Job/helm-install-cilium'
    ? ['Pending', 'Running'].includes(phase)
    : labels['k8s-app'] === 'cilium' && !ready)

/**
 * A starting agent needs the CPU that the API spends on all facts. So for some seconds only its pod is asked for.
 * @returns false if the API did not answer
 */
async function whileStarting({ kube, clock }: World, { name }: KubePod, { signal }: TaskContext): Promise<boolean> {
  for (let asked = 0; asked < 20 && !signal.aborted; asked++) {
    await clock.sleep(250, signal)
    try {
      const now = await readSystemPod(kube, name)
      if (now === null || !isStarting(now)) break
    } catch (error) {
      if (error instanceof MigrateError) return false
      throw error
    }
  }
  return true
}

/**
 * The `nodes` of waitForAgents while Cilium is installed. None where the range is kept: policies are never off there, and `proved`
 * and the last verification read the maps.
 */
export const mapsToSettle = ({ inventory }: World, nodes?: readonly string[]): readonly string[] | undefined =>
  inventory.cilium.move.kind === 'in-place' ? [] : nodes
