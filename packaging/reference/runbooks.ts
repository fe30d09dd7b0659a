/** src/cli/runbooks.json. The help and wrong options are answered from it, because the runbooks are slow to load. */
import { runbooks } from '../../runbooks/runbooks.ts'
import { type OptionSpec, optionSpecsOf } from '../../src/cli/option-specs.ts'
import type { Runbook } from '../../src/library/runbook.ts'

export const describedRunbooks = (): { name: string; description: string; options: OptionSpec[] }[] =>
  (Object.values(runbooks) as Runbook[]).map((runbook) => {
    const { name, description } = runbook
    return { name, description, options: optionSpecsOf(runbook) }
  })
