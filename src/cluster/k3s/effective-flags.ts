import { isMap, isNode, isSeq, parseDocument, visit } from 'yaml'
import { FailedError } from '../../base/errors.ts'
import { visible } from '../../base/visible.ts'
import { memoized } from '../../base/yaml-text.ts'
import { compared, fullName, passingOn, supported, takesValue, unsupported, useOf, variableFor } from './known-flags.ts'

/*
 * Drop-ins end in .yaml or .yml, sort byte by byte, and are read also without config.yaml. --config and K3S_CONFIG_FILE
 * move both. A key that ends in + adds to a list. Source: K3s pkg/configfilearg/parser.go.
 */

/** A word of a command line, and the file that it is in. */
export interface Word {
  text: string
  from: string
}

/** A variable, or a flag among the arguments. */
type Setting = Given & { name: string }

export interface FlagSources {
  role: 'server' | 'agent'
  /** What comes after `server` or `agent` in ExecStart. */
  args: readonly Word[]
  /** config.yaml first, then its drop-ins in the order of their names. */
  files: readonly { path: string; text: string }[]
  /** Variables in the order in which systemd sets them: the last one wins. */
  env: readonly Setting[]
}

/** A value, and the path of the file that sets it, or `default`. */
export interface Given {
  value: string
  from: string
}

export interface Flags {
  /** The judged flags in force (known-flags.ts). */
  flags: Record<string, Given>
  /** Flags that are set, and are neither judged nor harmless. */
  others: { name: string; from: string }[]
  /** Those of the `compared` flags that are set. */
  settings: Record<string, string>
  /** The entries of those `passingOn` flags that are set. */
  passedOn: Record<string, string[]>
  /** The add-ons that a server's `disable` names. Absent: none. */
  disabled?: Given[]
  /** What `node-label` gives. Absent: none. */
  nodeLabels?: Record<string, string>
}

/**
 * The value of each flag, and the file that wins for it. The strongest first: arguments, drop-ins, config.yaml,
 * environment, default. An agent has a server-only flag only when a file sets it.
 */
export function effectiveFlags(sources: FlagSources): Flags {
  const given = new Map<string, Given[]>()
  const add = (name: string, one: Given) => {
    if (!takesValue(name) && !isTruth(one.value))
      throw new FailedError(`${one.from}: ${name} must be true or false, but is ${visible(one.value) || 'empty'}`, {
        next: 'correct that value: K3s cannot start with it either',
      })
    given.set(name, [...(given.get(name) ?? []), one])
  }
  for (const [name, values] of fromFiles(sources.files)) for (const value of values) add(fullName(name), value)
  for (const { name, ...one } of fromArgs(sources.args)) add(name, one)
  const variableOf = (env: string | undefined) => sources.env.findLast((one) => one.name === env)
  const ofServer = (name: string) => (sources.role === 'server' ? (given.get(name) ?? []) : [])

  const flags: Record<string, Given> = {}
  for (const [name, flag] of Object.entries(supported)) {
    const variable = variableOf(variableFor(name, sources.role))
    const found =
      effective(name, given.get(name) ?? []) ??
      (variable?.value ? { value: variable.value, from: variable.from } : null)
    const preset = sources.role === 'server' || flag.agent ? flag.default : null
    // An empty text is like none, but not where K3s needs one: without a CNI's name, for example, it does not start.
    const isNone = found?.value === '' && (flag.default === null || name === 'data-dir')
    if (found && !isNone) flags[name] = found
    else if (preset !== null) flags[name] = { value: preset, from: 'default' }
  }
  const disabled = ofServer('disable').flatMap(({ value, from }) =>
    value.split(',').flatMap((one) => (one.trim() === '' ? [] : { value: one.trim(), from })),
  )
  // A run edits only one entry of this list. It has the key with which a drop-in adds it.
  const serviceLb = disabled.find(({ value }) => value === 'servicelb')
  if (serviceLb) flags['disable+'] = serviceLb
  // What K3s passes on to the API server takes the place of its own flag.
  for (const { value, from } of ofServer('kube-apiserver-arg')) {
    const [, range] = /^(?:--)?service-node-port-range\+?=(.+)$/.exec(value) ?? []
    if (range !== undefined) flags['service-node-port-range'] = { value: range, from }
  }
  // The image of the helm Job has a flag of its own, and an argument of the helm controller that wins over it.
  const jobImages = (given.get('helm-controller-arg') ?? []).flatMap(({ value, from }) => {
    const [, image] = /^(?:--)?default-job-image=(.+)$/.exec(value) ?? []
    return image === undefined ? [] : { value: image, from }
  })
  const jobImage = jobImages.at(-1) ?? given.get('helm-job-image')?.at(-1)
  if (jobImage?.value && sources.role === 'server') flags['helm-job-image'] = jobImage
  // Of these lists, only what takes the program's lease away. Other entries may be secret.
  for (const [program, names] of Object.entries(argumentsOf)) {
    const found = withoutLease(program, names.flatMap(ofServer))
    if (found) flags[`${program}-arg+`] = found
  }
  const others = [...given].flatMap(([name, values]) => {
    const last = values.at(-1)
    const isSet = last !== undefined && (takesValue(name) ? last.value !== '' : truth(last.value) === 'true')
    return isSet && ['unsupported', 'unknown'].includes(useOf(name)) ? [{ name, from: last.from }] : []
  })
  const byVariable = Object.entries(unsupported).flatMap(([name, { env }]) => {
    const variable = given.has(name) ? undefined : variableOf(env)
    return variable?.value ? [{ name, from: variable.from }] : []
  })
  const settings = compared.flatMap((name): [string, string][] => {
    const variable = variableOf(variableFor(name, sources.role))
    const values = (given.get(name) ?? (variable ? [variable] : [])).map(({ value }) => value)
    const value = /^node-(external-ip|\w+-dns)$/.test(name) ? values.join(',') : (values.at(-1) ?? '')
    if (takesValue(name)) return value === '' ? [] : [[name, value]]
    return truth(value) === 'true' ? [[name, 'true']] : []
  })
  const passedOn = passingOn.flatMap((name) => {
    const entries = (given.get(name) ?? []).flatMap(({ value }) => value.trim() || [])
    return entries.length === 0 ? [] : [[name, entries] as const]
  })
  const labels = (given.get('node-label') ?? [])
    .flatMap(({ value }) => value.replaceAll('"', '').split(','))
    .map((one) => one.trim().split('='))
    .flatMap(([key, value = '']) => (key ? [[key, value] as const] : []))
  return {
    flags,
    settings: Object.fromEntries(settings),
    passedOn: Object.fromEntries(passedOn),
    others: [...others, ...byVariable],
    ...(disabled.length > 0 && { disabled }),
    ...(labels.length > 0 && { nodeLabels: Object.fromEntries(labels) }),
  }
}

/** The flags that pass arguments on to the programs that hold a lease. */
const argumentsOf = {
  'kube-controller-manager': ['kube-controller-arg', 'kube-controller-manager-arg'],
  'kube-scheduler': ['kube-scheduler-arg'],
}

/** The argument by which a program has no lease under its own name in kube-system. */
function withoutLease(program: string, args: readonly Given[]): Given | undefined {
  const last = (name: string) => args.findLast(({ value }) => new RegExp(`^-*${name}(=|$)`).test(value))
  const unlike = (name: string, usual: string) => (last(name)?.value.endsWith(`=${usual}`) ? undefined : last(name))
  const election = last('leader-elect')
  if (election && /=[0fF]/.test(election.value)) return election
  return unlike('leader-elect-resource-name', program) ?? unlike('leader-elect-resource-namespace', 'kube-system')
}

/** The value in force: all values of a list, joined by commas, and otherwise the last value. */
function effective(name: string, given: readonly Given[]): Given | null {
  const last = given.at(-1)
  if (!last) return null
  if (supported[name]?.kind === 'boolean') return { ...last, value: truth(last.value) }
  return supported[name]?.kind === 'list' ? { ...last, value: given.map((one) => one.value).join(',') } : last
}

/** As Go reads it. */
export const isTruth = (value: string): boolean => /^([01tTfF]|TRUE|true|True|FALSE|false|False)$/.test(value)
const truth = (value: string) => (/^[1tT]/.test(value) ? 'true' : 'false')

function fromArgs(words: readonly Word[]): Setting[] {
  const given: Setting[] = []
  for (let at = 0; at < words.length; at++) {
    const word = words[at]
    const [, written, value] = /^--?([A-Za-z][A-Za-z0-9-]*)(?:=(.*))?$/s.exec(word?.text ?? '') ?? []
    if (word === undefined || written === undefined) continue
    const name = fullName(written)
    const next = words[at + 1]?.text
    // Of a flag that is not known here, a word that is no flag is the value.
    const isValueNext = value === undefined && takesValue(name) && (useOf(name) !== 'unknown' || !next?.startsWith('-'))
    given.push({ name, value: value ?? (isValueNext ? (next ?? '') : 'true'), from: word.from })
    if (isValueNext) at++
  }
  return given
}

/**
 * The words as systemd gives them to K3s: `$NAME` alone becomes the words of its value, `${NAME}` its text. A variable that is
 * not set is empty.
 */
export function expandVariables(words: readonly Word[], env: readonly Setting[]): Word[] {
  const variableNamed = (name: string) => env.findLast((one) => one.name === name)
  return words.flatMap((word) => {
    const [, alone] = /^\$([A-Za-z_][A-Za-z0-9_]*)$/.exec(word.text) ?? []
    if (alone !== undefined) {
      const variable = variableNamed(alone)
      const parts = (variable?.value ?? '').split(/\s+/).filter((part) => part !== '')
      return parts.map((text) => ({ text, from: fromVariable(alone) }))
    }
    const text = word.text.replaceAll(
      /\$\{([A-Za-z_][A-Za-z0-9_]*)\}/g,
      (_, name: string) => variableNamed(name)?.value ?? '',
    )
    const [, name] = /\$\{([A-Za-z_][A-Za-z0-9_]*)\}/.exec(word.text) ?? []
    return [{ text, from: name === undefined ? word.from : fromVariable(name) }]
  })
}

const fromVariable = (name: string) => `the variable ${name}`
/** Flags in variables cannot be edited: their file is not a list of flags. */
export const isFromVariable = (from: string): boolean => from.startsWith('the variable ')

/**
 * The last file with a key wins. A key that ends in `+` adds its values to those of earlier files. A long and a short name are
 * two keys.
 */
function fromFiles(files: FlagSources['files']): Map<string, Given[]> {
  const given = new Map<string, Given[]>()
  for (const { path, text } of files) {
    for (const [written, texts] of entriesOf(text, path)) {
      const name = written.replace(/\+$/, '')
      const values = (texts ?? ['']).map((value) => ({ value, from: path }))
      const former = written.endsWith('+') ? given.get(name) : undefined
      given.set(name, former === undefined ? values : [...former, ...(texts === null ? [] : values)])
    }
  }
  return given
}

const textsOf = (value: unknown): string[] | null =>
  value === null ? null : [value].flat().map((one) => String(one ?? ''))

/** The keys of a file with their values. A key can be there twice: then the order counts. */
const entriesOf = memoized((text, path): [string, string[] | null][] => {
  // As K3s reads it: `yes` and `on` are true.
  const document = parseDocument(text, { uniqueKeys: false, version: '1.1' })
  const { contents, errors } = document
  if (errors[0] !== undefined)
    throw new FailedError(`${path} is not YAML: ${errors[0].message.split('\n')[0]}`, {
      next: 'correct that file: K3s cannot start with it either',
    })
  // The time for resolving them grows with the square of their number.
  visit(document, {
    Alias: (_key, { source }) => {
      throw new FailedError(`${path}: *${source} is an alias, which migrate does not read`, {
        next: 'write out the value that the alias stands for',
      })
    },
  })
  if (contents === null || document.toJS() === null) return []
  if (!isMap(contents))
    throw new FailedError(`${path}: expected keys with values, got ${isSeq(contents) ? 'a list' : 'a text'}`)
  return contents.items.map(({ key, value }) => [String(key), textsOf(isNode(value) ? value.toJS(document) : value)])
})
