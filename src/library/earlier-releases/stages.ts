/** Up to 0.20.10, a stage's `isTested` was called `isProved`. People's runbooks get both. */
import { singleStage as ownSingleStage } from '../../moves/stages/single.ts'
import type { Stage as OwnStage } from '../../moves/stages/stage.ts'
import { stagesOf as ownStagesOf } from '../../moves/stages/stages.ts'

export interface Stage extends OwnStage {
  /** @deprecated The same as `isTested`. */
  isProved: boolean
}

const withFormerName = (stage: OwnStage): Stage => ({ ...stage, isProved: stage.isTested })

/** The stages that are left, in their order. */
export const stagesOf = (...given: Parameters<typeof ownStagesOf>): Stage[] => ownStagesOf(...given).map(withFormerName)

/** The stage that makes one change to the installed release, and keeps its other values. */
export const singleStage = (...given: Parameters<typeof ownSingleStage>): Stage =>
  withFormerName(ownSingleStage(...given))
