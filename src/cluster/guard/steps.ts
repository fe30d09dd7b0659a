import { purgedTables } from '../netfilter/purge.ts'
import type { Change } from '../steps/step.ts'
import { guarded } from './guarded.ts'

export const guardedRules = (step: Change): Change =>
  guarded(step, {
    scope: (change) => ({ agent: false, tables: purgedTables(change) }),
    does: 'restores the tables that rules were removed from, with their sets, and its own links, addresses and routes',
  })

export const guardedLinks = (step: Change): Change =>
  guarded(step, {
    scope: () => ({ agent: false, tables: [] }),
    does: 'restores its own links, addresses and routes',
  })
