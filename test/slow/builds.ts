/** Which builds of K3s and Cilium a test ran on, and what they may be called. Pure. */
import { z } from 'zod'
import { InputError } from '../../src/base/errors.ts'

const source = z.enum(['source', 'changed source'])
const commit = z.string().regex(/^[0-9a-f]{7,40}$/)

/** A build between tags has no number: what it calls itself is that of a release with other code. */
export const buildSchema = z.union([
  z.strictObject({ tag: z.string(), from: z.literal('release') }),
  z.strictObject({ tag: z.string(), commit, from: source }),
  z.strictObject({ tag: z.null(), series: z.string(), commit: commit.exactOptional(), from: source }),
])
export type Build = z.infer<typeof buildSchema>

export const buildsSchema = z.strictObject({ k3s: buildSchema, cilium: buildSchema })
export type Builds = z.infer<typeof buildsSchema>

const numberOf = (tag: string): string => tag.replace(/^v|\+k3s\d+$/g, '')

/** `1.37.4`, or only `1.37` for a build that is of no tag. */
export const versionOf = (build: Build): string => (build.tag === null ? build.series : numberOf(build.tag))

/** `1.37.4 built from its tag, with changes` */
export function buildName(build: Build): string {
  if (build.from === 'release') return `${versionOf(build)} as released`
  const changes = build.from === 'changed source' ? ', with changes' : ''
  if (build.tag !== null) return `${versionOf(build)} built from its tag${changes}`
  const which = build.commit === undefined ? 'an untagged commit' : `the untagged commit ${build.commit}`
  return `${build.series} built from ${which}${changes}`
}

export const buildsName = ({ k3s, cilium }: Builds): string =>
  `K3s ${buildName(k3s)}${k3s.from === 'changed source' ? ',' : ''} and Cilium ${buildName(cilium)}`

/** What a program or a chart says of itself. Whoever builds it chooses that. */
export interface Claim {
  version: string
  commit?: string | undefined
}

export function k3sClaim(printed: string): Claim {
  const [, version, commit] = /^k3s version (v\d+\.\d+\S*)(?: \(([0-9a-f]{7,40})\))?/m.exec(printed) ?? []
  if (version === undefined) throw new InputError(`k3s --version names no version: ${printed.trim()}`)
  return { version, commit }
}

/**
 * The build of local files. They can't show whether their source was changed, so their maker must say that.
 * @param described the word `release`, or what `git describe --tags --long --dirty` printed for their source
 * @param variable where `described` comes from
 * @throws InputError when it is missing, or the build contradicts it
 */
export function localBuild(claim: Claim, described: string | undefined, variable: string): Build {
  const refusal = (problem: string) =>
    new InputError(`no test ran: ${variable} ${problem}`, {
      next: `Set it to what this prints in the build's source: git describe --tags --long --dirty --exclude '*-rc*'. For released files, set it to: release`,
    })
  if (described === 'release') return releasedBuild(claim)
  const [, tag, distance, commit, dirty] = /^(\S+)-(\d+)-g([0-9a-f]{7,40})(-dirty)?$/.exec(described ?? '') ?? []
  if (tag === undefined || commit === undefined) throw refusal('must say from which source the local files were built')
  if (claim.commit !== undefined && !commit.startsWith(claim.commit) && !claim.commit.startsWith(commit))
    throw refusal(`names the commit ${commit}, but the build is of ${claim.commit}`)
  const origin = { commit: commit.slice(0, 8), from: dirty ? 'changed source' : 'source' } as const
  if (distance !== '0') return { tag: null, series: numberOf(claim.version).split('.', 2).join('.'), ...origin }
  if (numberOf(tag) !== numberOf(claim.version))
    throw refusal(`names the tag ${tag}, but the build calls itself ${claim.version}`)
  return { tag: withV(tag), ...origin }
}

/** Cilium tags each release with and without it, and its chart has none. */
const withV = (version: string): string => version.replace(/^v?/, 'v')

export const releasedBuild = ({ version }: Claim): Build => ({ tag: withV(version), from: 'release' })
