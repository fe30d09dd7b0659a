import { test } from 'vitest'
import { expectKillsSurvived, ownSteps } from './in-place.ts'

// The switch is in in-place.sim.test.ts.
const steps = ownSteps.filter((stepId) => stepId !== 'switch')

test.each(steps)('killed at each fault point of %s and of its undo, it resumes and rolls back', expectKillsSurvived)
