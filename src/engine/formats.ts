/** The versions of what is stored, and what happens to a file of another release. docs/extending.md#stored-formats */
import semver from 'semver'
import { InputError } from '../base/errors.ts'
import { toolVersion } from '../base/version.ts'

/** The format in which this release writes each kind of file. It reads these and all before them. */
export const formats = { inventory: 1, facts: 1, baseline: 1, plan: 1, journal: 2 } as const

const compare = (release: unknown): number =>
  typeof release === 'string' && semver.valid(release) !== null ? semver.compare(release, toolVersion()) : 0
export const isEarlierRelease = (release: unknown): boolean => compare(release) < 0
export const isLaterRelease = (release: unknown): boolean => compare(release) > 0

/** @param release absent: the file does not say */
export function ofLaterRelease(what: string, release?: unknown): InputError {
  const [by, needed] = isLaterRelease(release)
    ? [`migrate ${release}`, `${release} or later`]
    : ['a later release of migrate', 'the newest release']
  return new InputError(`${what} was written by ${by}, and this is migrate ${toolVersion()}. Nothing was changed`, {
    next: `Update migrate to ${needed}, then try again`,
  })
}

/** Call it before the schema: that would blame the file for keys it does not know. @throws InputError */
export function refuseLaterFormat(kind: keyof typeof formats, what: string, content: unknown): void {
  const { format, toolVersion: release } = Object(content) as { format?: unknown; toolVersion?: unknown }
  if (typeof format === 'number' && format > formats[kind]) throw ofLaterRelease(`${what} (format ${format})`, release)
}

/** Files that people mistake for each other: keys that only one has, and what to do with it. */
const kinds = {
  plan: { keys: ['digest', 'plan'], is: 'a plan', use: 'To read it: migrate plan --show' },
  facts: { keys: ['nodes', 'readAt'], is: 'a facts file', use: 'To plan from it: migrate plan --facts' },
  baseline: { keys: ['clusterId', 'series'], is: 'a baseline', use: 'To compare with it: migrate verify --baseline' },
} as const

/**
 * Call it before the schema: that would list the keys that are missing, and not say that this is the wrong file.
 * @param next how to get the right one
 * @throws InputError
 */
export function refuseOtherKind(kind: keyof typeof kinds, path: string, content: unknown, next: string): void {
  const has = (key: string) => Object.hasOwn(Object(content), key)
  const wanted = kinds[kind]
  if (wanted.keys.some(has)) return
  const other = Object.values(kinds).find(({ keys }) => keys.every(has))
  if (other !== undefined)
    throw new InputError(`${path} is ${other.is}, not ${wanted.is}`, { next: `${other.use} ${path}. ${next}` })
  if (['steps', 'runbook'].every(has))
    throw new InputError(`${path} is the output of migrate plan --json, not ${wanted.is}`, { next })
  throw new InputError(`${path} is not ${wanted.is}: it has no key "${wanted.keys[0]}"`, { next })
}
