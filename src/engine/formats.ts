/** The versions of what is stored, and what happens to a file of another release. CONTRIBUTING.md#stored-formats */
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
  return new InputError(`${what} was written by ${by}, and this is ${toolVersion()}. Nothing was changed`, {
    next: `Update migrate to ${needed}, then try again`,
  })
}

/** Call it before the schema: that would blame the file for keys it does not know. @throws InputError */
export function refuseLaterFormat(kind: keyof typeof formats, what: string, content: unknown): void {
  const { format, toolVersion: release } = Object(content) as { format?: unknown; toolVersion?: unknown }
  if (typeof format === 'number' && format > formats[kind]) throw ofLaterRelease(`${what} (format ${format})`, release)
}

/** A line of a journal in today's format. In format 1, a process did not say which format and release it wrote. */
export function migratedRecord(line: unknown): unknown {
  const { kind, format } = Object(line) as { kind?: unknown; format?: unknown }
  const isFormat1 = (kind === 'run-started' || kind === 'resumed') && format === undefined
  return isFormat1 ? { ...Object(line), format: 1, toolVersion: '0.1.0' } : line
}
