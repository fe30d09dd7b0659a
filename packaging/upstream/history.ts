/** The releases of a clone, and the commits that lead to them. It changes nothing in the clone. */
import { execFileSync, spawnSync } from 'node:child_process'
import semver from 'semver'

export interface Commit {
  hash: string
  subject: string
  body: string
  /** The releases that contain it: one bit for each of `History.releases`. */
  releases: bigint
}

export interface Release {
  tag: string
  version: string
  bit: bigint
}

export interface History {
  /** The oldest first. */
  releases: Release[]
  commits: Commit[]
}

export const git = (clone: string, ...args: string[]): string =>
  execFileSync('git', ['-C', clone, ...args], { encoding: 'utf8', maxBuffer: 1024 ** 3, stdio: 'pipe' })

export const isStable = ({ version }: Pick<Release, 'version'>): boolean => semver.prerelease(version) === null

/** As a text, K3s' `rc10` would come before `rc9`. */
const withNumber = (tag: string): string => tag.replace(/-rc(?=\d)/, '-rc.')

/**
 * One walk over all commits, because `git tag --contains` takes seconds for each commit in a fresh clone of Cilium.
 * @param oldest earlier releases are left out, like each pre-release that is not the newest tag of its series
 */
export function readHistory(clone: string, oldest: string): History {
  // A folder that is no clone has no tags either.
  if (spawnSync('git', ['-C', clone, 'rev-parse']).status !== 0) return { releases: [], commits: [] }
  // Of an annotated tag, the commit is its second name.
  const all = git(clone, 'for-each-ref', '--format=%(refname:strip=2) %(objectname) %(*objectname)', 'refs/tags')
    .split('\n')
    .flatMap((line) => {
      const [, tag, version, hash] =
        /^(v(\d+\.\d+\.\d+(?:-(?:pre|rc)\.?\d+)?)(?:\+k3s\d+)?) (?:\w+ )?(\w+) ?$/.exec(line) ?? []
      return tag && version && hash && semver.gte(version, oldest) ? { tag, version, hash } : []
    })
    .toSorted((a, b) => semver.compareBuild(withNumber(a.tag), withNumber(b.tag)))
  const newest = newestOfEachMinor(all)
  const tags = all.filter((one) => isStable(one) || newest.includes(one))
  if (tags.length === 0) return { releases: [], commits: [] }

  const bits = new Map<string, bigint>()
  const add = (hash: string, more: bigint) => bits.set(hash, (bits.get(hash) ?? 0n) | more)
  const releases = tags.map(({ tag, version, hash }, at) => {
    const bit = 1n << BigInt(at)
    add(hash, bit)
    return { tag, version, bit }
  })
  // In this order, a commit comes after all of its children.
  const log = git(clone, 'log', '-z', '--topo-order', '--format=%H %P%n%s%n%b', ...bits.keys(), '--')
  const commits = log
    .split('\0')
    .filter(Boolean)
    .map((text) => {
      const [names = '', subject = ''] = text.split('\n', 2)
      const [hash = '', ...parents] = names.trim().split(' ')
      const own = bits.get(hash) ?? 0n
      for (const parent of parents) add(parent, own)
      return { hash, subject, body: text.slice(names.length + subject.length + 2), releases: own }
    })
  return { releases, commits }
}

/** The newest release of each minor version, the oldest first. */
export const newestOfEachMinor = <One extends Pick<Release, 'version'>>(releases: readonly One[]): One[] => [
  ...new Map(releases.map((one) => [`${semver.major(one.version)}.${semver.minor(one.version)}`, one])).values(),
]
