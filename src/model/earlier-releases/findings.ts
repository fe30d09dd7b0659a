import type { Plan } from '../../engine/model.ts'
import { otherId } from '../steps/finding.ts'

/** Up to 0.7.0, findings were stored without ids. Only for printing: digests cover a plan as it was stored. */
export const withFindingIds = (plan: Plan): Plan => ({
  ...plan,
  findings: plan.findings.map((finding) => ({ id: otherId, ...finding })),
})
