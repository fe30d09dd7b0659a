/** Up to 0.30.0, kube-proxy-replacement had the steps of its stage under these ids. Its runs and users' runbook files name them. */

import { values } from '../../../changes/release/release-change.ts'
import { type StepTable, wave, withOptions } from '../../../model/steps/declare.ts'
import { servedAsBefore } from '../kube-proxy-steps.ts'
import { singleStage } from '../preset.ts'
import { stageSteps } from '../steps.ts'

export const formerServicesSteps = {
  'sysctls-way-back': withOptions({ values }, (given) =>
    stageSteps['stage-sysctls-back'].body({ ...given, stage: singleStage(given, given.values) }),
  ),

  'services-values': (context) =>
    stageSteps['stage-values'].body({ ...context, stage: singleStage(context, 'services') }),

  services: withOptions({ wave }, (given) => {
    const body = stageSteps['stage-agents'].body({ ...given, stage: singleStage(given, 'services') })
    return { ...body, operation: { ...body.operation, name: 'cilium.agent-recreated' } }
  }),

  served: withOptions({ wave }, servedAsBefore),
} satisfies StepTable
