/** Checks one upstream project: docs/releasing.md#a-new-release-of-cilium-or-k3s */
import semver from 'semver'
import { InputError } from '../../src/base/errors.ts'
import type { TracedTrait } from '../../src/base/releases.ts'
import { git, newestOfEachMinor, readHistory } from './history.ts'
import { lineOf, possibleFixes, seriesProblems, traitProblems } from './traits.ts'

/** Upstream files that our code depends on. */
export interface Dependency {
  paths: readonly string[]
  /** For files that change in every release: only these lines count, and they are shown. */
  lines?: RegExp
  /** What to compare them with. */
  ours: string
}

export interface Project {
  name: string
  /** The file that has `traits` and `newest`. */
  table: string
  traits: Readonly<Record<string, TracedTrait>>
  /** The newest release of each series, if `migrate` advises releases of this project. */
  newest?: readonly string[]
  /** The first release that the traits must be right for. */
  oldest: string
  /** The tag on which the tests with a real cluster last passed. */
  tested: string
  dependencies: readonly Dependency[]
}

export interface Outcome {
  /** Where we say something else than the tags. */
  problems: string[]
  /** What has changed since the tested tag, for a person to read. */
  changes: string[]
}

const linesOf = (text: string): string[] => text.split('\n').filter(Boolean)
const indented = (line: string): string => `  ${line}`

/** The files of the tested release that our code names, usually in a comment. */
function cited(clone: string, tested: string, sources: Readonly<Record<string, string>>): Dependency[] {
  const files = new Set(linesOf(git(clone, 'ls-tree', '-r', '--name-only', tested)))
  const citations = Object.entries(sources).flatMap(([ours, text]) =>
    [...new Set(text.match(/\b(?:[\w-]+\/)+[\w-]+\.\w+/g))].flatMap((path) => (files.has(path) ? { path, ours } : [])),
  )
  return [...Map.groupBy(citations, ({ path }) => path)]
    .map(([path, some]) => ({ paths: [path], ours: some.map(({ ours }) => ours).join(', ') }))
    .toSorted((a, b) => String(a.paths).localeCompare(String(b.paths)))
}

function changed(clone: string, from: string, to: string, { paths, lines, ours }: Dependency): string[] {
  const diff = (format: string) => linesOf(git(clone, 'diff', '--no-renames', format, from, to, '--', ...paths))
  if (lines === undefined)
    return diff('--numstat').map((line) => `${line.replace(/^(\S+)\t(\S+)\t(.*)/, '$3 (+$1 -$2)')}: ${ours}`)
  const found = diff('--unified=0').filter((line) => /^[-+](?![-+]{2} )/.test(line) && lines.test(line))
  return found.length === 0
    ? []
    : [`${paths.join(', ')}: ${ours}`, ...found.map((line) => indented(line.replace(/\s+/g, ' ')))]
}

/** @param sources our code, by path */
export function check(
  clone: string,
  { name, table, traits, newest, oldest, tested, dependencies }: Project,
  sources: Readonly<Record<string, string>>,
): Outcome {
  const history = readHistory(clone, oldest)
  const last = history.releases.find(({ tag }) => tag === tested)
  if (last === undefined)
    throw new InputError(`${clone} has no tag ${tested}, so nothing of ${name} was checked`, {
      next: `name a full clone of ${name}, and run git fetch --tags in it`,
    })
  const entries = Object.entries(traits)
  const watched = [...dependencies, ...cited(clone, tested, sources)]
  const later = newestOfEachMinor(history.releases).filter(({ version }) => semver.gt(version, last.version))
  return {
    problems: [
      ...entries.flatMap(([key, trait]) => traitProblems(history, trait).map((text) => `${table}: ${key}: ${text}`)),
      ...(newest ? seriesProblems(history, newest) : []).map((text) => `${table}: series: ${text}`),
      // A file that has moved would never be listed as changed.
      ...dependencies
        .flatMap(({ paths }) => paths)
        .filter((path) => git(clone, 'ls-tree', tested, '--', path) === '')
        .map((path) => `packaging/upstream/projects.ts: ${tested} has no ${path}`),
    ],
    changes: [
      ...entries.flatMap(([key, trait]) =>
        possibleFixes(history, trait, last).map((one) => `may end ${key}: ${lineOf(one)}`),
      ),
      ...later.flatMap(({ tag }) => {
        const found = watched.flatMap((one) => changed(clone, tested, tag, one))
        return found.length === 0 ? [] : [`git diff ${tested} ${tag}`, ...found.map(indented)]
      }),
    ],
  }
}
