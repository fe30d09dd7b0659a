/** A clone builds the nodes' program before a run changes anything. No task's time limit has room for that. */
import { architectureOf } from '../access/program/builds.ts'
import { MigrateError } from '../base/errors.ts'
import type { Facts } from '../cluster/facts/facts.ts'
import type { World } from '../cluster/steps/world.ts'
import { isEarlierRelease } from '../engine/formats.ts'
import type { Plan } from '../engine/model.ts'
import type { RunContext } from '../engine/session.ts'

type Context = Pick<RunContext<Facts, World>, 'initialFacts' | 'world'>

export async function buildFor({ steps }: Plan, { initialFacts, world }: Context): Promise<void> {
  if (!steps.some(({ operation, tasks }) => operation?.startsWith('handover.') && tasks.length > 0)) return
  for (const { kernel } of Object.values(initialFacts.nodes)) {
    const architecture = architectureOf(kernel?.arch ?? '')
    if (architecture !== undefined) await world.builds(architecture)
  }
}

/** A switch back must not wait for a program that the nodes have. A step that does need it fails with the same error. */
export async function buildForWayBack(plan: Plan, context: Context): Promise<void> {
  if (!isEarlierRelease(plan.toolVersion)) return
  await buildFor(plan, context).catch((error: unknown) => {
    if (!(error instanceof MigrateError)) throw error
  })
}
