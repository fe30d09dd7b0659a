import { z } from 'zod'
import { inYaml } from '../../src/inventory/problems.ts'
import { inventorySchema } from '../../src/inventory/schema.ts'
import { table } from './markdown.ts'

/** The parts of a JSON Schema that the tables use. */
interface KeySchema {
  type?: string
  description?: string
  default?: unknown
  examples?: readonly unknown[]
  properties?: Record<string, KeySchema>
  required?: readonly string[]
  items?: KeySchema
}

const jsonSchema = () => z.toJSONSchema(inventorySchema, { io: 'input' })

/** inventory/schema.json. Editors use it to complete and check an inventory. */
export const jsonSchemaText = (): string =>
  `${JSON.stringify({ title: 'Inventory of migrate', ...jsonSchema() }, null, 2)}\n`

export const keyTables = (): string => sectionsOf('', jsonSchema() as KeySchema).join('\n')

/**
 * A table of the keys at `path`, then a section for each key that has keys itself.
 * @param common its keys are left out
 */
function sectionsOf(path: string, schema: KeySchema, common?: KeySchema): string[] {
  const keys = Object.entries(schema.properties ?? {}).filter(([key]) => common?.properties?.[key] === undefined)
  const rows = keys.map(([key, of]) => {
    const name = innerOf(of) === null ? `\`${key}\`` : `[\`${key}\`](#${anchor(pathOf(path, key, of))})`
    const [meaning = '', otherwise = ''] = (of.description ?? '').split(' Default: ')
    const isRequired = schema.required?.includes(key) === true
    return [name, meaning, isRequired ? '**required**' : defaultOf(of, otherwise), exampleOf(key, of)]
  })
  const sections = keys.flatMap(([key, of]) => {
    const inner = innerOf(of)
    if (inner === null) return []
    const own = pathOf(path, key, of)
    // A node's own SSH settings have all keys of the common ones, and one more.
    const shared = own === 'nodes[].ssh' ? (jsonSchema().properties?.ssh as KeySchema) : undefined
    const also = shared === undefined ? [] : ['All keys of [`ssh`](#ssh), and:\n']
    return [`### \`${own}\`\n`, ...also, ...sectionsOf(own, inner, shared)]
  })
  return [table(['key', 'meaning', 'default', 'example'], rows), ...sections]
}

/** The schema that has the keys below this one: of a map, or of the maps in a list. */
const innerOf = (of: KeySchema): KeySchema | null =>
  [of, of.items].find((inner) => inner?.properties !== undefined) ?? null

const pathOf = (path: string, key: string, of: KeySchema): string =>
  `${path === '' ? '' : `${path}.`}${key}${of.type === 'array' ? '[]' : ''}`

/** GitHub's anchor of a heading. */
const anchor = (path: string): string => path.replaceAll(/[^\w]/g, '').toLowerCase()

function defaultOf(of: KeySchema, otherwise: string): string {
  if (otherwise !== '') return otherwise.replace(/\.$/, '')
  if (innerOf(of) !== null) return ''
  const isEmpty = typeof of.default === 'object' && Object.keys(Object(of.default)).length === 0
  return isEmpty ? 'none' : `\`${inYaml(of.default)}\``
}

/** The schema's example. A key with a few fixed values has them in its description. */
function exampleOf(key: string, of: KeySchema): string {
  const [example] = of.examples ?? []
  return example === undefined ? '' : `\`${key}: ${inYaml(example)}\``
}
