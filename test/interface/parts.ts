/** The interface that the manual and `--help` show, and the operations that journals name, one line for each part. As a program: adds new parts to held.txt. */

import { globSync, readFileSync, writeFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import type { Command } from 'commander'
import { z } from 'zod'
import manifest from '../../package.json' with { type: 'json' }
import { allFindings } from '../../packaging/reference/findings.ts'
import { jsonSchemas } from '../../packaging/reference/json-schemas.ts'
import { otherNames } from '../../packaging/reference/rules.ts'
import { runbooks } from '../../runbooks/runbooks.ts'
import { exitCodes, InputError } from '../../src/base/errors.ts'
import { rootCommand } from '../../src/cli/root-command.ts'
import { planSchema } from '../../src/engine/plan.ts'
import * as library from '../../src/index.ts'
import { inventorySchema } from '../../src/inventory/schema.ts'
import { tables } from '../../src/library/builtin.ts'
import { fromAnyState } from '../../src/library/for-engine.ts'
import { rules } from '../../src/library/rule-steps.ts'
import * as steps from '../../src/library/steps.ts'
import { idAmong } from '../../src/moves/stages/earlier-releases/former-ids.ts'
import { eventKinds, eventLineSchema } from '../../src/report/json-renderer.ts'
import { unpack } from '../stored/samples.ts'
import { someFacts, someInventory } from '../support/some-facts.ts'

const root = fileURLToPath(new URL('../..', import.meta.url))
const heldFile = new URL('./held.txt', import.meta.url)
export const held = (): string[] => readFileSync(heldFile, 'utf8').split('\n').filter(Boolean)

function commandParts(command: Command, name: string): string[] {
  const options = command.options.flatMap(({ short, long, argChoices = [] }) => [
    ...[short, long].flatMap((flag) => flag ?? []),
    ...argChoices.map((choice) => `${long} ${choice}`),
  ])
  return [
    `command ${name}`,
    ...command.registeredArguments.map((_argument, at) => `command ${name} argument ${at + 1}`),
    ...options.map((option) => `command ${name} ${option}`),
    ...command.commands.flatMap((child) => commandParts(child, `${name} ${child.name()}`)),
  ]
}

type Schema = z.core.JSONSchema.JSONSchema

/** The paths of all keys, and the values that each may have, if they are listed. */
function schemaKeys(schema: unknown, path = ''): string[] {
  if (typeof schema !== 'object' || schema === null) return []
  const { properties = {}, items, additionalProperties, anyOf = [], oneOf = [], enum: values = [] } = schema as Schema
  return [
    ...values.map((value) => `${path}=${value}`),
    ...Object.entries(properties).flatMap(([key, one]) => [`${path}.${key}`, ...schemaKeys(one, `${path}.${key}`)]),
    ...schemaKeys(items, `${path}[]`),
    ...schemaKeys(additionalProperties, `${path}.*`),
    ...[...anyOf, ...oneOf].flatMap((one) => schemaKeys(one, path)),
  ]
}
const keysOf = (schema: z.ZodType) => schemaKeys(z.toJSONSchema(schema, { io: 'input', unrepresentable: 'any' }))

function valueKeys(value: unknown, path = ''): string[] {
  if (Array.isArray(value)) return value.flatMap((one) => valueKeys(one, `${path}[]`))
  if (typeof value !== 'object' || value === null) return []
  return Object.entries(value).flatMap(([key, one]) => [`${path}.${key}`, ...valueKeys(one, `${path}.${key}`)])
}

const allParams = [
  {},
  { order: 'flannel-first' },
  { policies: 'open' },
  { policies: 'closed' },
  { to: 'native' },
  { to: 'tunnel' },
]

const manual = ['reference/steps', 'reference/stages']
  .map((page) => readFileSync(`${root}/docs/${page}.md`, 'utf8'))
  .join('')

function stepParts(name: string): string[] {
  const cilium = { ...someInventory.cilium, auditPolicies: true }
  const wanted = name === 'your-cilium' && { wanted: { file: 'values.yaml', values: {}, lines: {}, release: {} } }
  const runbook = fromAnyState(runbooks[name], { ...someInventory, cilium: { ...cilium, ...wanted } })
  return allParams.flatMap((params) => {
    try {
      const steps = runbook.phases(runbook.parseParams(params), someFacts()).flatMap((phase) => phase.steps)
      // The manual names a stage, and not each of its steps. A wave's number depends on the cluster.
      const shown = steps.map(({ id }) => id.replace(/-\d+$/, '')).filter((id) => manual.includes(`\`${id}\``))
      const ids = steps.map(({ id }) => id)
      const former = [
        'sysctls-way-back',
        'agents-way-back',
        'services-1',
        'served-1',
        'agents',
        'strategy',
        'clients-served',
      ]
      if (name !== 'your-cilium')
        shown.push(...former.filter((id) => idAmong(ids, id) !== id).map((id) => id.replace('-1', '')))
      return [
        ...shown.map((id) => `step ${name} ${id}`),
        ...steps.flatMap((step) => (step.kind === 'change' ? `operation ${step.operation.name}` : [])),
      ]
    } catch (error) {
      // The runbook does not take these parameters.
      if (error instanceof InputError) return []
      throw error
    }
  })
}

const builtinParts = (): string[] =>
  tables
    .flatMap(Object.entries)
    .flatMap(([id, { options }]) => [
      `builtin ${id}`,
      ...(options ? keysOf(options) : []).map((key) => `builtin ${id} ${key}`),
    ])

/** Inventories hold these names. */
const harmParts = (): string[] =>
  [...rules.map(({ accepts = {} }) => accepts), otherNames].flatMap(Object.keys).map((name) => `harm ${name}`)

/** Short answers have no schema, and most need a cluster. Their keys stand in one line of the source. */
function shortAnswers(): string[] {
  const source = globSync('src/cli/*.ts', { cwd: root }).map((file) => readFileSync(`${root}/${file}`, 'utf8'))
  const answer = /(?:printedJson\(|printResult\([^,]+,\s*)\{\s*kind: '([\w-]+)',([^}]*)/g
  return [...source.join('').matchAll(answer)].flatMap(([, kind, rest = '']) =>
    [...`,${rest}`.matchAll(/,\s*(\w+)(?=\s*[:,]|\s*$)/g)].map(([, key]) => `json ${kind} .${key}`),
  )
}

async function printedParts(): Promise<string[]> {
  using sample = unpack('0.1.0-e328a44')
  const commands = {
    status: ['status', '--state-dir', sample.path('killed')],
    compare: ['plan', '--compare', '--facts', sample.path('facts.json')],
    error: ['resume', '--yes'],
  }
  const parts: string[] = []
  for (const [name, args] of Object.entries(commands)) {
    const { stdout } = await sample.migrate(...args, '--json')
    parts.push(...valueKeys(JSON.parse(stdout)).map((key) => `json ${name} ${key}`))
  }
  return parts
}

/** Types exist only in the source. */
function exportParts(entry: string, file: string, values: object): string[] {
  const source = readFileSync(`${root}/${file}`, 'utf8')
  const others = [...source.matchAll(/^export \* from '\.\/(.*)'/gm)].map(([, path]) =>
    readFileSync(`${root}/src/${path}`, 'utf8'),
  )
  const lists = [...[source, ...others].join('').matchAll(/^export (type )?\{([^}]*)\}/gm)]
  const types = lists.flatMap(([, isType, names]) =>
    names.split(',').flatMap((name) => (isType ? name.trim() || [] : (/type (\w+)/.exec(name)?.[1] ?? []))),
  )
  return [
    ...Object.keys(values).map((name) => `export ${entry} ${name}`),
    ...types.map((name) => `export ${entry} type ${name}`),
  ]
}

export const libraryParts = (): string[] => [
  ...Object.keys(manifest.exports).map((entry) => `entry ${entry}`),
  ...exportParts('cni-migrate', 'src/index.ts', library),
  ...Object.keys(library.openCluster('inventory.yaml')).map((method) => `export cni-migrate Cluster.${method}`),
  ...Object.keys(library.runbooks['stuck-pods']).map((key) => `export cni-migrate Runbook.${key}`),
]

export async function parts(): Promise<string[]> {
  return [
    ...Object.keys(manifest.bin).map((name) => `program ${name}`),
    ...commandParts(await rootCommand(['fleet', 'lab', 'rehearse']), 'migrate'),
    ...libraryParts(),
    ...Object.entries(exitCodes).map(([name, code]) => `exit ${code} ${name}`),
    ...keysOf(inventorySchema).map((key) => `inventory ${key}`),
    ...Object.keys(runbooks).flatMap(stepParts),
    ...Object.keys(steps).map((name) => `export cni-migrate/steps ${name}`),
    ...builtinParts(),
    ...jsonSchemas().flatMap(([file, text]) =>
      schemaKeys(JSON.parse(text)).map((key) => `json ${file.replace('.json', '')} ${key}`),
    ),
    ...keysOf(planSchema).map((key) => `json plan ${key}`),
    ...eventKinds.flatMap((kind) => keysOf(eventLineSchema(kind)).map((key) => `json ${kind} ${key}`)),
    ...allFindings.map(({ id }) => `finding ${id}`),
    ...harmParts(),
    ...shortAnswers(),
    ...(await printedParts()),
  ]
}

if (import.meta.main) writeFileSync(heldFile, `${[...new Set([...held(), ...(await parts())])].sort().join('\n')}\n`)
