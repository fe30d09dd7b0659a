import type { AttemptClass } from '../../src/traffic/probes/attempts.ts'
import { pair } from '../../src/traffic/probes/pairs.ts'
import type { Tried } from '../../src/traffic/probes/probe-state.ts'

/** A pair with the outcomes of its attempts. @param allowed whether policies allow it */
export const tried = (
  from: string,
  to: string,
  allowed: boolean,
  outcomes: AttemptClass[],
  allowedBefore = allowed,
): Tried => ({ ...pair(from, to, 8080), fromNode: 's1', toNode: 's2', allowed, allowedBefore, outcomes })
