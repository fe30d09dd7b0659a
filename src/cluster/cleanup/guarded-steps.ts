import { guarded } from '../guard/guarded.ts'
import type { ChangeBody } from '../steps/step.ts'
import { purgedTables } from './purge.ts'

export const guardedRules = <Step extends ChangeBody>(step: Step): Step =>
  guarded(step, {
    scope: (change) => ({ agent: false, tables: purgedTables(change) }),
    does: 'looks whether it is cut off. If so, it restores the tables that rules were removed from, with their ipsets, and its own interfaces, addresses and routes',
  })

export const guardedLinks = <Step extends ChangeBody>(step: Step): Step =>
  guarded(step, {
    scope: () => ({ agent: false, tables: [] }),
    does: 'looks whether it is cut off. If so, it restores its own interfaces, addresses and routes',
  })
