/** A run can outlast an update of migrate. What it left running on nodes is renewed before anything relies on it. */

import { messageOf } from '../../base/errors.ts'
import { toolVersion } from '../../base/version.ts'
import { allEnded } from '../all-ended.ts'
import { CLUSTER, type Target } from '../model.ts'
import type { Session } from '../session.ts'
import { notUndone } from '../state.ts'
import { endOnTrouble, note, runTask } from '../task.ts'
import { undoerOf } from './steps.ts'

const timeoutMs = 60_000

/** For each step and target with a change in force that has a renewal. */
const renewals = ({ context, steps, state }: Session) =>
  [...state().steps.values()].flatMap(({ stepId, tasks }) => {
    const renewal = undoerOf(context.plan, steps, stepId)?.operation.renewal
    return [...tasks.values()].flatMap((task) => {
      const intent = context.goneTargets?.includes(task.target) ? undefined : notUndone(task).at(-1)
      return renewal && intent ? [{ stepId, target: task.target, change: intent.change, renewal }] : []
    })
  })

export async function retire(session: Session): Promise<void> {
  const { context } = session
  const retired = await context.retire?.()
  const stepId = context.plan.steps[0]?.stepId ?? ''
  if (retired) await note(session, { stepId, target: CLUSTER }, retired.key, retired.message)
}

/**
 * Renews on these targets, which must be locked.
 * @param ifFailed nothing may block a rollback, so a rollback only notes a failure
 */
export async function renew(
  session: Session,
  isWanted: (target: Target) => boolean,
  ifFailed: 'end' | 'note',
): Promise<void> {
  const wanted = renewals(session).filter(({ target }) => isWanted(target))
  const ends = await allEnded(
    wanted.map(async (one) => {
      const { stepId, target, change, renewal } = one
      const trouble = await runTask(session, { stepId, target, timeoutMs }, async (task) => {
        if (!(await renewal.run(session.context.world, target, change))) return
        const message = `${target}: replaced ${renewal.of} with the version from migrate ${toolVersion()}`
        await task.note(`renewed ${stepId} ${target} ${session.context.clock.nowMs()}`, message)
      })
      return { ...one, trouble }
    }),
  )
  for (const { stepId, target, renewal, trouble } of ends) {
    if (trouble === null) continue
    const what = `renewing ${renewal.of}`
    if (ifFailed === 'end' || trouble.kind === 'abandoned')
      await endOnTrouble(session, stepId, what, [{ target, trouble }])
    else {
      const key = `not renewed ${stepId} ${target} ${session.context.clock.nowMs()}`
      await note(session, { stepId, target }, key, `${target}: ${what} failed: ${messageOf(trouble.error)}`)
    }
  }
}
