/** Checks one upstream project: docs/releasing.md#a-new-release-of-cilium-or-k3s */
import semver from 'semver'
import { InputError } from '../../src/base/errors.ts'
import type { TracedTrait } from '../../src/base/releases.ts'
import { parseYaml } from '../../src/base/yaml-text.ts'
import { minorOf } from '../../src/cluster/cilium/release-table.ts'
import { differences, type Values } from '../../src/cluster/values/paths.ts'
import { valueAt } from '../../src/cluster/values/value-checks.ts'
import { type Commit, git, type History, isStable, newestOfEachMinor, type Release, readHistory } from './history.ts'
import { fixesNotBackported, lineOf, possibleFixes, seriesProblems, traitProblems } from './traits.ts'

/** Upstream files that our code depends on. */
export interface Dependency {
  paths: readonly string[]
  /** For files that change in every release: only these lines count, and they are shown. */
  lines?: RegExp
  /** The one path is a chart's values.yaml. Changed defaults and new keys that are on are shown, except for these. */
  defaultsBut?: RegExp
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
  /** The code on whose behaviour a move depends, as paths for git. Fixes there are listed. */
  code: readonly string[]
}

export interface Outcome {
  /** Where we say something else than the tags. */
  problems: string[]
  /** What has changed since the tested tag, for a person to read. */
  changes: string[]
  /** The fixes that the tested and the newest release lack. */
  fixes: string[]
  /** The tags that were compared with the tested one. */
  compared: string[]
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

function changedDefaults(clone: string, from: string, to: string, path: string, ignored: RegExp): string[] {
  const [before = {}, after = {}] = [from, to].map((tag): Values => parseYaml(git(clone, 'show', `${tag}:${path}`)))
  return differences(before, after).flatMap((key) => {
    const [old, now] = [before, after].map((values) => JSON.stringify(valueAt(values, key)))
    const matters = old === undefined ? now === 'true' : now !== undefined
    return matters && !ignored.test(key) ? `${key}: ${old ?? 'absent'} -> ${now}` : []
  })
}

function changed(clone: string, from: string, to: string, { paths, lines, defaultsBut, ours }: Dependency): string[] {
  const shown = (found: string[]) =>
    found.length === 0 ? [] : [`${paths.join(', ')}: ${ours}`, ...found.map(indented)]
  if (defaultsBut) return shown(paths.flatMap((path) => changedDefaults(clone, from, to, path, defaultsBut)))
  const diff = (format: string) => linesOf(git(clone, 'diff', '--no-renames', format, from, to, '--', ...paths))
  if (lines === undefined)
    return diff('--numstat').map((line) => `${line.replace(/^(\S+)\t(\S+)\t(.*)/, '$3 (+$1 -$2)')}: ${ours}`)
  const found = diff('--unified=0').filter((line) => /^[-+](?![-+]{2} )/.test(line) && lines.test(line))
  return shown(found.map((line) => line.replace(/\s+/g, ' ')))
}

/** Within a series, every commit is a fix. A later series has features too, so its commits must say what they repair. */
function lackedFixes(clone: string, history: History, tested: Release, code: readonly string[]): string[] {
  function between(from: Release, to: Release): Commit[] {
    const paths = [...code, ':!*_test.go', ':!*/tests/*', ':!*/testdata/*']
    const hashes = new Set(
      linesOf(git(clone, 'log', '--no-merges', '--format=%H', `${from.tag}..${to.tag}`, '--', ...paths)),
    )
    return history.commits.filter(({ hash }) => hashes.has(hash))
  }
  const listed = (from: Release, to: Release, fixes: Commit[]) =>
    fixes.length === 0 ? [] : [`${from.tag} lacks, of ${to.tag}:`, ...fixes.map(lineOf).map(indented)]
  const { releases } = history
  const patched = releases.findLast(({ version }) => minorOf(version) === minorOf(tested.version)) ?? tested
  const [stable = tested, next = tested] = [releases.findLast(isStable), releases.at(-1)]
  return [
    ...listed(tested, patched, between(tested, patched)),
    ...listed(stable, next, fixesNotBackported(history, between(stable, next), stable)),
  ]
}

/** @param sources our code, by path */
export function check(
  clone: string,
  { name, table, traits, newest, oldest, tested, dependencies, code }: Project,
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
      ...[...dependencies.flatMap(({ paths }) => paths), ...code]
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
    fixes: lackedFixes(clone, history, last, code),
    compared: later.map(({ tag }) => tag),
  }
}
