/** The last result of each slow test, and how its earlier runs ended. */
import { readFileSync, renameSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import semver from 'semver'
import { z } from 'zod'
import { type Builds, buildsName, buildsSchema } from './builds.ts'

export const recordFile = join(import.meta.dirname, 'record.json')

const runSchema = z.strictObject({
  result: z.enum(['passed', 'failed']),
  /** What failed, or why the machine could not run the test. */
  reason: z.string().exactOptional(),
  /** The titles of the cases that a passed file left out. */
  skipped: z.array(z.string()).exactOptional(),
  commit: z.string().regex(/^[0-9a-f]{8,40}(-dirty)?$/),
  release: z.string(),
  /** Only a part of the core has it: the digest of the product's code. */
  code: z.string().exactOptional(),
  /** A drill has none, and neither has a run before 0.30. */
  builds: buildsSchema.exactOptional(),
  startedAt: z.iso.datetime().exactOptional(),
  tookMs: z.int().exactOptional(),
})
export type PastRun = z.infer<typeof runSchema>

const entrySchema = runSchema.extend({
  result: z.enum(['passed', 'failed', 'not run']),
  startedAt: z.iso.datetime(),
  tookMs: z.int(),
  /** What is known about a failure, or why it can't be tried again. It excuses nothing. */
  remark: z.string().exactOptional(),
  /** The oldest first. The manual counts runs and failures from these. */
  earlier: z.array(runSchema).exactOptional(),
})
export type Entry = z.infer<typeof entrySchema>
export type Outcome = Pick<Entry, 'result' | 'reason' | 'skipped'>

export const readRecord = (file: string): Record<string, Entry> =>
  z.record(z.string(), entrySchema).parse(JSON.parse(readFileSync(file, 'utf8')))

/** Every recorded run of a test, the oldest first. */
export function runsOf(entry: Entry | undefined): PastRun[] {
  if (entry === undefined) return []
  const { result, remark: _remark, earlier = [], ...run } = entry
  return result === 'not run' ? earlier : [...earlier, { result, ...run }]
}

export type RunOnBuilds = PastRun & { builds: Builds }

export const isOfMinor = (version: string, { release }: { release: string }): boolean =>
  semver.satisfies(release, `${semver.major(version)}.${semver.minor(version)}.x`)

/** The last run on each pair of builds, in the minor release of `version`. A run on one pair says nothing of another. */
export function lastOnEachPair(entry: Entry | undefined, version: string): RunOnBuilds[] {
  const runs = runsOf(entry).filter((run): run is RunOnBuilds => run.builds !== undefined && isOfMinor(version, run))
  return [...new Map(runs.map((run) => [buildsName(run.builds), run])).values()]
}

/** In the minor release of the test's last run. */
export const failureOnAnyPair = (entry: Entry): RunOnBuilds | undefined =>
  lastOnEachPair(entry, entry.release).find(({ result }) => result === 'failed')

export const isUncommitted = ({ commit }: Pick<PastRun, 'commit'>): boolean => commit.endsWith('-dirty')

/** Only a run of the test ends a failure. Why it did not run again is added to the failure's remark. */
function entryAfter(last: Entry | undefined, entry: Entry): Entry {
  const earlier = runsOf(last)
  if (last?.result !== 'failed' || entry.result !== 'not run')
    return { ...entry, ...(earlier.length > 0 && { earlier }) }
  const again = `Not run again: ${entry.reason}`
  const known = last.remark?.replace(/(^|\. )Not run again: .*/s, '')
  return { ...last, remark: known ? `${known}. ${again}` : again }
}

/** Records one test's result. It reads the file again, because another runner may have written since this one began. */
export function writeEntry(file: string, name: string, entry: Entry): void {
  const record = readRecord(file)
  record[name] = entryAfter(record[name], entry)
  const entries = Object.entries(record).sort(([a], [b]) => (a < b ? -1 : 1))
  const draft = `${file}.${process.pid}`
  writeFileSync(draft, `${JSON.stringify(Object.fromEntries(entries), null, 2)}\n`)
  renameSync(draft, file)
}

/** Which passes count: those of `commits`, or without them those of this release. A part of the core must also have this `code`. */
export interface Wanted {
  release: string
  code?: string
  commits?: readonly string[]
}

/** Says why a test must run again, or returns undefined if it has a pass that counts. */
export function whyDue(entry: Entry | undefined, { release, code, commits }: Wanted): string | undefined {
  if (entry === undefined) return 'never run'
  if (entry.result !== 'passed') return `${entry.result}: ${entry.reason}${entry.remark ? ` (${entry.remark})` : ''}`
  const failure = failureOnAnyPair(entry)
  if (failure !== undefined) return `failed on ${buildsName(failure.builds)}: ${failure.reason}`
  if (isUncommitted(entry)) return 'passed with changes that were not committed'
  if (entry.code !== undefined && entry.code !== code) return 'passed on other product code'
  if (commits !== undefined)
    return commits.some((one) => one.startsWith(entry.commit)) ? undefined : 'passed, but not since the given commit'
  return semver.lt(entry.release, release) ? `passed in ${entry.release}, which is older than ${release}` : undefined
}
