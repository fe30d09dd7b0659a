/** A clone builds the nodes' program before a run changes anything. No task's time limit has room for that. */

import { architectureOf, openBuilds } from '../access/program/builds.ts'
import { nullIfFailed } from '../base/errors.ts'
import { isEarlierRelease } from '../engine/formats.ts'
import type { Plan } from '../engine/model.ts'
import type { Facts } from '../model/facts/facts.ts'

type Say = (line: string) => void

export async function buildFor({ nodes }: Facts, say: Say): Promise<void> {
  const builds = openBuilds(say)
  for (const { kernel } of Object.values(nodes)) {
    const architecture = architectureOf(kernel?.arch ?? '')
    if (architecture !== undefined) await builds(architecture)
  }
}

/** A switch back must not wait for a program that the nodes have. A step that does need it fails with the same error. */
export async function buildForRollback(plan: Plan, facts: Facts, say: Say): Promise<void> {
  if (isEarlierRelease(plan.toolVersion)) await buildForTakeOver(facts, say)
}

/** The nodes may have an earlier release's program. */
export async function buildForTakeOver(facts: Facts, say: Say): Promise<void> {
  await buildFor(facts, say).catch(nullIfFailed)
}
