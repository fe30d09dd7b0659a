/**
 * Loads a person's runbook. Node.js gets the very texts that were checked and digested, never the files. The types are stripped
 * here, because Node.js refuses that under node_modules. `cni-migrate` is always this program, so the file needs no
 * node_modules of its own.
 */
import { realpathSync } from 'node:fs'
import nodeModule, { type LoadHookSync, type ResolveHookSync } from 'node:module'
import { basename, dirname, relative, resolve } from 'node:path'
import { fileURLToPath, pathToFileURL } from 'node:url'
import { isDeepStrictEqual } from 'node:util'
import { constants, runInThisContext } from 'node:vm'
import { runbooks } from '../../runbooks/runbooks.ts'
import { createRedactor } from '../access/ssh/secrets.ts'
import { InputError, MigrateError, messageOf, unlessThrown } from '../base/errors.ts'
import { readWritten } from '../base/files/read.ts'
import { textOf } from '../base/files/text.ts'
import { sha256 } from '../engine/json.ts'
import type { SourceFile } from '../engine/model.ts'
import { refuseOthers } from '../engine/own-file.ts'
import * as authoring from '../library/authoring.ts'
import { mistake, ownQuery, placeOf } from '../library/place.ts'
import { isRunbook, type Runbook } from '../library/runbook.ts'
import * as steps from '../library/steps.ts'

/** The text of a runbook and of what it imports locally. */
export interface RunbookTexts {
  /** Absolute path of the runbook. */
  file: string
  /** By path, relative to the runbook's folder. */
  texts: Record<string, string>
}

export interface RunbookFile extends RunbookTexts {
  runbook: Runbook
}

/** The runbook first, then its imports by name. */
export function sourceOf({ file, texts }: RunbookTexts): SourceFile[] {
  const imported = Object.keys(texts).filter((path) => path !== basename(file))
  return [basename(file), ...imported.toSorted()].map((path) => ({ path, sha256: sha256(texts[path] ?? '') }))
}

/** Whether every file still has this text, and passes the owner check. */
export const isUnchanged = ({ file, texts }: RunbookTexts): boolean =>
  Object.entries(texts).every(([path, text]) => unlessThrown(() => readText(resolve(dirname(file), path))) === text)

/** @throws InputError with file and line, when the runbook is wrong or others can change it */
export async function loadRunbookFile(path: string): Promise<RunbookFile> {
  let file: string
  try {
    file = realpathSync(path)
  } catch (cause) {
    const next = 'Name an existing file with --runbook FILE, or with the key runbook in the inventory'
    throw new InputError(`the runbook ${path} cannot be read: ${messageOf(cause)}`, { next }, cause)
  }
  return await loadOnce(file, isUnchanged, readText)
}

/** Loads a runbook from a copy of its texts. Its files may have changed, or be gone. */
export const loadRunbookTexts = ({ file, texts }: RunbookTexts): Promise<RunbookFile> =>
  loadOnce(
    file,
    (known) => isDeepStrictEqual(known.texts, texts),
    (path) => {
      const text = texts[relative(dirname(file), path)]
      if (text === undefined) throw new Error("the run's copy of the runbook lacks this file")
      return text
    },
  )

const readText = (path: string): string => textOf(readWritten(path, refuseOthers), path)

/** Node.js never forgets a module, and one program may plan for hundreds of clusters. */
const loaded = new Map<string, RunbookFile>()
/** Hooks belong to the whole process, so one file is loaded at a time. */
let turn: Promise<unknown> = Promise.resolve()

function loadOnce(file: string, fits: (known: RunbookFile) => boolean, read: Loading['read']): Promise<RunbookFile> {
  const result = turn.then(async () => {
    const known = loaded.get(file)
    const found = known !== undefined && fits(known) ? known : await load(file, read)
    loaded.set(file, found)
    return found
  })
  turn = result.catch(() => undefined)
  return result
}

interface Loading extends RunbookTexts {
  query: string
  read(path: string): string
}

const maxFiles = 100
const correctIt = 'Correct the runbook. Nothing was changed'
let loading: Loading | null = null
let loads = 0

async function load(file: string, read: Loading['read']): Promise<RunbookFile> {
  if (loads === 0) {
    Reflect.set(globalThis, Symbol.for(librariesKey), libraries)
    // It stays, to refuse local files that a step imports later.
    nodeModule.registerHooks({ resolve: resolveImport })
  }
  const now: Loading = { file, read, texts: {}, query: `${ownQuery}${++loads}` }
  const hooks = nodeModule.registerHooks({ load: loadModule })
  loading = now
  try {
    const { default: runbook } = await importNatively(admit(now, file, undefined))
    if (isRunbook(runbook)) return { file, texts: now.texts, runbook }
    throw mistake(file, 'its default export is not a runbook', 'End the file with: export default defineRunbook({ … })')
  } catch (error) {
    if (error instanceof MigrateError) throw error
    throw mistake(placeOf(error) ?? file, createRedactor().mask(messageOf(error)), correctIt)
  } finally {
    loading = null
    hooks.deregister()
  }
}

/** The single executable has no `import()` of its own. */
const importNatively = (url: string): Promise<{ default?: unknown }> =>
  withoutWarning(() =>
    runInThisContext(`import(${JSON.stringify(url)})`, {
      importModuleDynamically: constants.USE_MAIN_CONTEXT_DEFAULT_LOADER,
    }),
  )

/** Node.js calls two functions experimental that are used here. The person can do nothing about that. */
function withoutWarning<Result>(work: () => Result): Result {
  const { emitWarning } = process
  process.emitWarning = () => {}
  try {
    return work()
  } finally {
    process.emitWarning = emitWarning
  }
}

/** Reads a local file, once. @returns the URL under which it is loaded */
function admit(now: Loading, path: string, place: string | undefined): string {
  if (!/\.(m?[jt]s|json)$/.test(path))
    throw mistake(place, `${path} is not a .ts, .js or .json file`, 'Name the file with its ending: ./steps.ts')
  if (Object.keys(now.texts).length > maxFiles)
    throw mistake(
      place,
      `a runbook may import at most ${maxFiles} local files`,
      'Move the imported files into an npm package',
    )
  try {
    now.texts[relative(dirname(now.file), path)] ??= now.read(path)
  } catch (error) {
    if (error instanceof MigrateError) throw error
    throw mistake(place, `${path} cannot be read: ${messageOf(error)}`, correctIt)
  }
  return `${pathToFileURL(path).href}${now.query}`
}

const librariesKey = 'cni-migrate.libraries'
const libraries = new Map<string, object>([
  ['cni-migrate', { ...authoring, runbooks }],
  ['cni-migrate/steps', steps],
])
const libraryScheme = 'running:'

const resolveImport: ResolveHookSync = (specifier, context, next) => {
  const { parentURL = '' } = context
  // The file may be gone, so Node.js must not look for it.
  if (loading !== null && specifier.endsWith(loading.query)) return { url: specifier, shortCircuit: true }
  if (!parentURL.includes(ownQuery)) return next(specifier, context)
  if (libraries.has(specifier)) return { url: `${libraryScheme}${specifier}`, shortCircuit: true }
  const place = placeOfImport(parentURL, specifier)
  let url: string
  if (/^(\.{0,2}\/|file:)/.test(specifier)) url = new URL(specifier, parentURL).href
  else {
    try {
      const found = next(specifier, context)
      if (!found.url.startsWith('file:') || found.url.includes('/node_modules/')) return found
      url = found.url
    } catch (error) {
      const reason = messageOf(error).replace(/ imported from .*/s, '')
      throw mistake(place, reason, `Install that package beside the runbook. For zod: import { z } from 'cni-migrate'`)
    }
  }
  if (loading === null || !parentURL.endsWith(loading.query))
    throw mistake(
      place,
      `${specifier} is imported after the runbook has loaded, so the plan cannot record its checksum`,
      'Import that module at the top of the file',
    )
  return { url: admit(loading, fileURLToPath(url), place), shortCircuit: true }
}

function placeOfImport(parentURL: string, specifier: string): string {
  const path = fileURLToPath(parentURL)
  const text = loading?.texts[relative(dirname(loading.file), path)] ?? ''
  const line = text.split('\n').findIndex((one) => one.includes(`'${specifier}'`) || one.includes(`"${specifier}"`))
  return line === -1 ? path : `${path}:${line + 1}`
}

const loadModule: LoadHookSync = (url, context, next) => {
  if (url.startsWith(libraryScheme)) {
    const name = url.slice(libraryScheme.length)
    const names = Object.keys(libraries.get(name) ?? {}).join(', ')
    const source = `export const { ${names} } = globalThis[Symbol.for('${librariesKey}')].get('${name}')`
    return { format: 'module', source, shortCircuit: true }
  }
  if (loading === null || !url.endsWith(loading.query)) return next(url, context)
  const path = fileURLToPath(url)
  const text = loading.texts[relative(dirname(loading.file), path)] ?? ''
  if (path.endsWith('.json')) return { format: 'json', source: text, shortCircuit: true }
  return { format: 'module', source: withoutTypes(path, text), shortCircuit: true }
}

/** Blanks stand where the types were, so every line keeps its number. */
function withoutTypes(path: string, text: string): string {
  try {
    return withoutWarning(() => nodeModule.stripTypeScriptTypes(text))
  } catch (error) {
    const line = /^.*:(\d+)\n/.exec(error instanceof Error ? (error.stack ?? '') : '')?.[1]
    throw mistake(line === undefined ? path : `${path}:${line}`, messageOf(error).split('\n')[0] ?? '', correctIt)
  }
}
