/** `npm run schema`: writes runbooks.json. The help and wrong options are answered from it, because the runbooks are slow to load. */
import { writeFileSync } from 'node:fs'
import { runbooks } from '../../runbooks/runbooks.ts'
import type { Runbook } from '../library/runbook.ts'
import { type OptionSpec, optionSpecsOf } from './option-specs.ts'

export const describedRunbooks = (): { name: string; description: string; options: OptionSpec[] }[] =>
  (Object.values(runbooks) as Runbook[]).map((runbook) => {
    const { name, description } = runbook
    return { name, description, options: optionSpecsOf(runbook) }
  })

if (import.meta.main)
  writeFileSync(new URL('runbooks.json', import.meta.url), `${JSON.stringify(describedRunbooks(), null, 2)}\n`)
