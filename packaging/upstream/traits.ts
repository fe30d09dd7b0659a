/** Compares what a table says of releases with their tags. Pure. */
import semver from 'semver'
import type { TracedTrait } from '../../src/base/releases.ts'
import { type Commit, type History, isStable, newestOfEachMinor, type Release } from './history.ts'

export const lineOf = ({ hash, subject }: Commit): string => `${hash.slice(0, 11)} ${subject}`

/** Cilium and `git cherry-pick -x` each have their own words for it. */
const originOf = ({ body }: Commit): string | undefined =>
  /(?:\[ ?upstream commit|cherry picked from commit) ([0-9a-f]{7,40})/i.exec(body)?.[1]

/** The commits that these hashes name, and those that are the same change on another branch. */
function withBackports({ commits }: History, hashes: readonly string[]): { named: Commit[]; unnamed: Commit[] } {
  const named = commits.filter(({ hash }) => hashes.some((one) => hash.startsWith(one)))
  const origins = [...hashes, ...named.flatMap((one) => originOf(one) ?? [])].map((hash) => hash.slice(0, 7))
  const isSame = (commit: Commit) =>
    named.some(({ subject }) => subject === commit.subject) ||
    origins.some(
      (origin) =>
        commit.hash.startsWith(origin) || (commit.body.includes(origin) && originOf(commit)?.startsWith(origin)),
    )
  return { named, unnamed: commits.filter((one) => isSame(one) && !named.includes(one)) }
}

const containing = (commits: readonly Commit[]): bigint => commits.reduce((all, { releases }) => all | releases, 0n)

/** `1.19.7 to 1.19.12, 1.20.0` */
function spans(releases: readonly Release[]): string {
  const found: [first: string, last: string][] = []
  for (const { version } of releases) {
    const span = found.at(-1)
    if (span && [span[1], semver.inc(span[1], 'patch')].includes(version)) span[1] = version
    else found.push([version, version])
  }
  return found.map(([first, last]) => (first === last ? first : `${first} to ${last}`)).join(', ')
}

/** Empty: the range is that of the tags, and no backport is missing. */
export function traitProblems(history: History, trait: TracedTrait): string[] {
  const { from, until = [] } = trait.commits
  const [begun, ended] = [withBackports(history, from ?? []), withBackports(history, until)]
  const [since, gone] = [
    from ? containing([...begun.named, ...begun.unnamed]) : -1n,
    containing([...ended.named, ...ended.unnamed]),
  ]
  // A range can't tell +k3s1 from +k3s2, so the later one counts.
  const byVersion = new Map(history.releases.map((one) => [one.version, one]))
  const wrong = [...byVersion.values()].filter(({ version, bit }) => trait(version) !== Boolean(since & ~gone & bit))
  const { lacks = [], has = [] } = Object.groupBy(wrong, ({ version }) => (trait(version) ? 'lacks' : 'has'))
  const known = [...begun.named, ...ended.named]
  // The commit on the main branch is in no release until the next minor one, so one backport is enough.
  const lost = [from ?? [], until].filter(
    (list) => list.length > 0 && !known.some(({ hash }) => list.some((one) => hash.startsWith(one))),
  )
  return [
    ...lost.map((list) => `no release contains ${list.join(' or ')}`),
    ...begun.unnamed.map((one) => `add to "from": ${lineOf(one)}`),
    ...ended.unnamed.map((one) => `add to "until": ${lineOf(one)}`),
    ...(has.length > 0 ? [`add to its range: ${spans(has)}`] : []),
    ...(lacks.length > 0 ? [`remove from its range: ${spans(lacks)}`] : []),
  ]
}

/** The starts of the hashes that its lines `Fixes:` name. */
const repairedBy = ({ body }: Commit): string[] =>
  [...body.matchAll(/^Fixes:? +([0-9a-f]{7})/gim)].map(([, start = '']) => start)

/** The commits that say that they repair one that brought this trait, and that the tested release lacks. They may end the trait. */
export function possibleFixes(
  { commits }: History,
  { commits: { from = [], until = [] } }: TracedTrait,
  tested: Release,
): Commit[] {
  const repairs = (commit: Commit) => repairedBy(commit).some((start) => from.some((one) => one.startsWith(start)))
  return commits.filter(
    (one) => !(one.releases & tested.bit) && !until.some((hash) => one.hash.startsWith(hash)) && repairs(one),
  )
}

/** Of the commits of a later series, those that say that they repair a commit of this release, which has no backport of them. */
export function fixesNotBackported({ commits }: History, later: readonly Commit[], { bit }: Release): Commit[] {
  const own = commits.filter(({ releases }) => releases & bit)
  const has = new Set(own.flatMap((one) => [one.hash, originOf(one) ?? []].flat()).map((hash) => hash.slice(0, 7)))
  const subjects = new Set(own.map(({ subject }) => subject))
  return later.filter(
    (one) =>
      !has.has(one.hash.slice(0, 7)) && !subjects.has(one.subject) && repairedBy(one).some((start) => has.has(start)),
  )
}

/** The table has the newest release of each series, and a pre-release only of a series that has no release yet. */
export function seriesProblems({ releases }: History, newest: readonly string[]): string[] {
  const oldest = newest.toSorted(semver.compare)[0] ?? '0.0.0'
  const stableLast = releases.toSorted((a, b) => Number(isStable(a)) - Number(isStable(b)))
  return [
    ...newest
      .filter((one) => !releases.some(({ version }) => version === one))
      .map((one) => `${one} has no current tag`),
    ...newestOfEachMinor(stableLast)
      .filter(({ version }) => semver.gt(version, oldest) && !newest.includes(version))
      .map(({ version }) => `add the release ${version}`),
  ]
}
