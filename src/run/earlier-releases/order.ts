import type { Plan } from '../../engine/model.ts'
import type { EngineRunbook } from '../../library/for-engine.ts'

/** Plans before 0.3.0 stored the order `flannel-first` as `seed`. */
export function readingFormerOrder(plan: Plan, runbook: EngineRunbook): EngineRunbook {
  if (Object(plan.params).order !== 'seed') return runbook
  const parseParams = (params: unknown) =>
    runbook.parseParams(Object(params).order === 'seed' ? { ...Object(params), order: 'flannel-first' } : params)
  return { ...runbook, parseParams }
}
