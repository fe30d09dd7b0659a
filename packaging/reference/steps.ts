import { z } from 'zod'
import type { Declaration, StepBody, StepTable } from '../../src/cluster/steps/declare.ts'
import { inPlaceRunbook } from '../../src/inventory/runbook-name.ts'
import { tables } from '../../src/library/builtin.ts'
import { stagesOf, waves } from '../../src/library/steps.ts'
import { runbookOf } from '../../src/run/chosen-runbook.ts'
import { facts, inventory } from './home.ts'
import { code, table } from './markdown.ts'

const wanted = { file: 'values.yaml', values: { kubeProxyReplacement: true }, lines: {}, release: {} }
const context = { facts, inventory: { ...inventory, cilium: { ...inventory.cilium, wanted } } }
const samples: Record<string, unknown> = { wave: waves(context)[0], stage: stagesOf(context)[1] }

const optionsOf = (declaration: Declaration): [string, z.ZodType][] =>
  'options' in declaration && declaration.options instanceof z.ZodObject
    ? Object.entries(declaration.options.shape)
    : []

const isRequired = (schema: z.ZodType): boolean => !schema.safeParse(undefined).success

/** A title can depend on the options, so each required one gets a sample. */
function bodyOf(declaration: Declaration): StepBody {
  if (typeof declaration === 'function') return declaration(context)
  if (!('options' in declaration)) return declaration
  const required = optionsOf(declaration)
    .filter(([, schema]) => isRequired(schema))
    .map(([key, schema]) => [key, schema instanceof z.ZodEnum ? schema.options[0] : samples[key]])
  return declaration.body({ ...declaration.options.parse(Object.fromEntries(required)), ...context } as never)
}

/** With `isMerged`, steps that have the same title share a row. */
function rowsOf(steps: readonly [string, Declaration][], isMerged: boolean): string[][] {
  const rows = steps.map(([id, declaration]) => {
    const options = optionsOf(declaration).map(([key, schema]) => (isRequired(schema) ? `**${key}**` : key))
    const step = options.length === 0 ? code(id) : `${code(id)} (${options.join(', ')})`
    return { step, title: bodyOf(declaration).title }
  })
  if (!isMerged) return rows.map(({ step, title }) => [step, title])
  return [...Map.groupBy(rows, ({ title }) => title)].map(([title, same]) => [
    same.map(({ step }) => step).join(', '),
    title,
  ])
}

/** Every built-in step once: those of the default move in its order, then the others by subject. */
export function stepTables(): string {
  const phases = runbookOf(inPlaceRunbook, inventory).phases({}, facts)
  const order = phases.flatMap(({ steps }) => steps.map(({ id }) => id))
  const all = tables.flatMap((one: StepTable) => Object.entries(one))
  const head = ['step (options)', 'what it does or checks']
  return [
    '## The move in place\n',
    table(
      head,
      rowsOf(
        order.flatMap((id) => all.filter(([one]) => one === id)),
        false,
      ),
    ),
    '## Steps of the other runbooks\n',
    table(
      head,
      rowsOf(
        all.filter(([id]) => !order.includes(id)),
        true,
      ),
    ),
  ].join('\n')
}
