import { z } from 'zod'
import { inPlaceRunbook } from '../../src/inventory/runbook-name.ts'
import { tables } from '../../src/library/builtin.ts'
import { stagesOf, waves } from '../../src/library/steps.ts'
import type { Declaration, StepBody, StepTable } from '../../src/model/steps/declare.ts'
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

/** An option without the wrappers that `.default()`, `.optional()` and `.transform()` put around it, outermost first. */
function layersOf(schema: z.core.$ZodType): z.core.$ZodType[] {
  if (schema instanceof z.ZodDefault || schema instanceof z.ZodOptional) return [schema, ...layersOf(schema.unwrap())]
  return schema instanceof z.ZodPipe ? [schema, ...layersOf(schema.in)] : [schema]
}

/** The values that an option takes, with its default marked. Empty if they can't be listed. */
function valuesOf(layers: readonly z.core.$ZodType[]): string {
  const usual = layers.find((one) => one instanceof z.ZodDefault)?.def.defaultValue
  const inner = layers.at(-1)
  const values = inner instanceof z.ZodEnum ? inner.options : inner instanceof z.ZodBoolean ? [true, false] : []
  return values.map((value) => `${code(String(value))}${value === usual ? ' (default)' : ''}`).join(', ')
}

/**
 * A row for each option. Steps share a row if the option has the same meaning and values in them.
 * @throws Error for an option whose declaration has no `.describe()`
 */
export function optionTable(steps: readonly [string, Declaration][]): string {
  const uses = steps.flatMap(([id, declaration]) =>
    optionsOf(declaration).map(([name, schema]) => {
      const layers = layersOf(schema)
      const meaning = layers.map((one) => z.globalRegistry.get(one)?.description).find(Boolean)
      if (!meaning) throw new Error(`the option ${name} of the step ${id} has no explanation: add .describe('…') to it`)
      return { id, name, meaning, values: valuesOf(layers) }
    }),
  )
  const rows = [...Map.groupBy(uses, ({ name }) => name)]
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .flatMap(([name, ofName]) => {
      const variants = [...Map.groupBy(ofName, ({ meaning, values }) => `${meaning} ${values}`).values()]
      return variants.flatMap((same, at) =>
        same
          .slice(0, 1)
          .map(({ meaning, values }) => [
            variants.length === 1 ? code(name) : `${code(name)} of ${same.map(({ id }) => code(id)).join(', ')}`,
            values,
            at > 0 && meaning === ofName[0]?.meaning
              ? `The same as the first ${code(name)}, with fewer values.`
              : meaning,
          ]),
      )
    })
  return table(['option', 'values', 'meaning'], rows)
}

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
  const all = tables.flatMap((one: StepTable) => Object.entries(one)).filter(([, one]) => bodyOf(one).title !== '')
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
    '## Options of steps\n',
    optionTable(all),
  ].join('\n')
}
