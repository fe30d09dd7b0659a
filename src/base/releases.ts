/** Properties that only some releases of another program have. */
import semver from 'semver'

/** Whether a release has a property. A pre-release counts as its release, and a text that is no version has no property. */
export interface Trait {
  (version: string): boolean
  /** The earliest release that has it, for messages: 1.20 or 1.19.8. */
  first: string
}

/** @param range as semver reads it */
export const releases = (range: string): Trait =>
  Object.assign((version: string) => semver.satisfies(semver.coerce(version) ?? '', range), {
    first: String(semver.minVersion(range)).replace(/\.0$/, ''),
  })

/** Each list has a commit and its backports. */
export interface Commits {
  /** A release has the property only if it contains one of these. Absent: the oldest releases have it. */
  from?: readonly string[]
  /** A release that contains one of these has lost it. */
  until?: readonly string[]
}

export interface TracedTrait extends Trait {
  commits: Commits
}

/** A trait whose range is that of the tags with these commits. `npm run upstream` checks that: docs/releasing.md */
export const traced = (range: string, commits: Commits): TracedTrait => Object.assign(releases(range), { commits })
