import { runbooks } from '../../runbooks/runbooks.ts'
import { type OptionSpec, optionSpecsOf } from '../../src/cli/option-specs.ts'
import type { Runbook } from '../../src/library/runbook.ts'
import { runbookOf } from '../../src/run/chosen-runbook.ts'
import { inventory } from './home.ts'
import { code, table } from './markdown.ts'

/** src/cli/runbooks.json. The help and wrong options are answered from it, because the runbooks are slow to load. */
export const describedRunbooks = (): { name: string; description: string; options: OptionSpec[] }[] =>
  (Object.values(runbooks) as Runbook[]).map((runbook) => {
    const { name, description } = runbook
    return { name, description, options: optionSpecsOf(runbook) }
  })

export const runbookTable = (): string =>
  table(
    ['runbook', 'use it to', 'starts from'],
    describedRunbooks().map(({ name, description }) => [
      code(name),
      description,
      runbookOf(name, inventory).startsFrom?.map(code).join(', ') ?? 'any state',
    ]),
  )
