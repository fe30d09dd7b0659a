/** A rollback with a goal works in rounds. `Rounds` looks and decides, and this file writes the journal and acts. */
import { BlockedError, FailedError, MigrateError } from '../base/errors.ts'
import { renew } from './earlier-releases/renewal.ts'
import { idInRun, laterRunOf } from './joined-runs.ts'
import { CLUSTER, type Target } from './model.ts'
import type { Action, Down, Rounds } from './rounds-model.ts'
import { lockTargets, type Session, stateOfAll, stopRun } from './session.ts'
import { endOnTrouble, note, type TaskTrouble } from './task.ts'
import { titleOf, undoWave, undoWaves } from './undo.ts'

/** A second Ctrl-C, a wrong host key and a bug are no reasons to continue without something. */
const isOfCluster = ({ trouble }: TaskTrouble): boolean =>
  trouble.kind !== 'abandoned' && trouble.error instanceof MigrateError && !(trouble.error instanceof BlockedError)

/** Does what is urgent, calls `prepare`, and then works until the goal is reached. @throws StoppedError, FailedError */
export async function inRounds(
  session: Session,
  rounds: Rounds,
  nextCommand: string,
  prepare: () => Promise<Down>,
): Promise<void> {
  const { clock, emit, interrupts, operator } = session.context
  let down: Down | undefined
  const reach = async (node: Target) => {
    if (!session.locks.unlocked.includes(node)) return
    await lockTargets(session, [node])
    await renew(session, (target) => target === node, 'note')
  }
  const next = async () => {
    down ??= await prepare()
    return await rounds.next(() => stateOfAll(session), reach, down)
  }
  const sessionOf = ({ stepId }: Action) =>
    session.later.find(({ context }) => context.runId === laterRunOf(stepId)) ?? session

  async function nextWave(action: Action) {
    const { stepId, targets, isInWaves } = action
    const waves = isInWaves ? undoWaves(sessionOf(action), idInRun(stepId), targets, { ...action, nextCommand }) : []
    for await (const wave of waves) return { ...action, ...wave }
    return { ...action, isLast: true }
  }
  async function act(action: Action & { isLast: boolean }): Promise<boolean> {
    const [{ stepId, patienceMs }, beganMs] = [action, clock.nowMs()]
    const recheck = async (target: Target) => {
      const now = await next()
      if (now.kind === 'act' && now.actions.some((one) => one.stepId === stepId && one.targets.includes(target))) return
      throw new FailedError('the cluster has changed meanwhile, so the rollback decides again')
    }
    const [own, id] = [sessionOf(action), idInRun(stepId)]
    const how = { stepId: id, wave: action, down: action.down, copesWithDown: true }
    const troubles = await undoWave(own, { ...how, ...(patienceMs && { patienceMs, recheck }) })
    if (!troubles.every(isOfCluster))
      await endOnTrouble(own, id, `undo of "${titleOf(own, id)}"`, troubles, nextCommand)
    rounds.tried(action, beganMs, new Map(troubles.map((one) => [one.target, Object(one.trouble).error])))
    return troubles.length === 0 && !interrupts.stop.aborted
  }

  const unacceptedSince = new Map<string, number>()
  let decision = rounds.urgent(session.locks.unlocked) ?? (await next())
  for (; decision.kind !== 'end'; decision = await next()) {
    const answer = decision.kind === 'ask' ? await operator.goOnWithout?.(decision.text) : true
    if (answer === undefined && decision.kind === 'ask' && decision.toAccept !== undefined) {
      const { what = '', withinMs = 0 } = decision.mayPass ?? {}
      const sinceMs = unacceptedSince.get(decision.text) ?? clock.nowMs()
      unacceptedSince.set(decision.text, sinceMs)
      if (clock.nowMs() - sinceMs < withinMs && !interrupts.stop.aborted) {
        emit({ kind: 'round-waiting', what })
        await clock.sleep(1_000)
        continue
      }
      const reason = `the rollback is not finished, because nobody has accepted this harm: ${decision.text}`
      await stopRun(session, reason, undefined, `${decision.toAccept}. Then run: ${nextCommand}`)
    }
    if (answer === false || interrupts.stop.aborted)
      await stopRun(session, 'the rollback stopped, as asked', undefined, nextCommand)
    if (decision.kind === 'act') {
      const actions = await Promise.all(decision.actions.map(nextWave))
      emit({
        kind: 'round-started',
        title: decision.title,
        steps: actions.map(({ stepId, targets }) => ({ stepId: idInRun(stepId), targets })),
      })
      for (const action of actions) if (!(await act(action))) break
    } else if (decision.kind === 'ask') {
      rounds.agreed(decision.text)
      await note(
        session,
        { stepId: idInRun(rounds.order[0] ?? ''), target: CLUSTER },
        `costs ${clock.nowMs()}`,
        decision.text,
      )
    } else {
      emit({ kind: 'round-waiting', what: decision.text })
      await clock.sleep(1_000)
    }
  }
  emit({ kind: 'nodes-seen', nodes: decision.nodes, changes: decision.changes })
  if (decision.left === null) return
  const { reason, isFailure, instead = [] } = decision.left
  const advice = [`${decision.left.next}: ${nextCommand}`, instead].flat().join('. ')
  if (isFailure) throw new FailedError(reason, { next: advice })
  await stopRun(session, reason, undefined, advice)
}
