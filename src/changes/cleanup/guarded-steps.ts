import type { ChangeBody } from '../../model/steps/step.ts'
import { guarded } from '../guard/guarded.ts'
import { purgedTables } from './purge.ts'

export const guardedRules = <Step extends ChangeBody>(step: Step, tablesOf = purgedTables): Step =>
  guarded(step, {
    scope: (change) => ({ agent: false, tables: tablesOf(change) }),
    does: "checks whether it is cut off. If it is cut off, a timer on the node restores the iptables tables that the step changed, their ipsets, and the node's interfaces, addresses and routes",
  })

export const guardedLinks = <Step extends ChangeBody>(step: Step): Step =>
  guarded(step, {
    scope: () => ({ agent: false, tables: [] }),
    does: 'checks whether it is cut off. If it is cut off, a timer on the node restores its interfaces, addresses and routes',
  })
