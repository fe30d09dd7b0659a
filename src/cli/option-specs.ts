import { z } from 'zod'
import { flagOf } from '../library/options.ts'
import { partsOf, type Runbook } from '../library/runbook.ts'

/** What the command line must know of a runbook's option. The runbook's schema judges the value. */
export interface OptionSpec {
  key: string
  flag: string
  /** As JSON Schema names it; of a list, that of its items. */
  type: string
  isList: boolean
  choices: string[]
  description: string
}

type Schema = z.core.JSONSchema.JSONSchema

export function optionSpecsOf(runbook: Runbook): OptionSpec[] {
  const { properties = {} } = z.toJSONSchema(partsOf(runbook).options, { io: 'output', unrepresentable: 'any' })
  return Object.entries(properties).map(([key, property]) => {
    const { description = '', default: preset, ...schema } = property as Schema
    const isList = schema.type === 'array'
    const { type = 'string', enum: choices = [] } = isList ? ((schema.items ?? {}) as Schema) : schema
    const text = preset === undefined ? description : `${description} (default: ${String(preset)})`.trim()
    return { key, flag: flagOf(key), type: String(type), isList, choices: choices.map(String), description: text }
  })
}
