/** What the record of the slow tests says, for the README, the page on the product's status, and the plan. */
import semver from 'semver'
import type { Proof } from '../../src/cluster/cilium/tested.ts'
import { buildName, buildsName } from '../../test/slow/builds.ts'
import { slowTests } from '../../test/slow/catalog.ts'
import {
  type Entry,
  failureOnAnyPair,
  isUncommitted,
  lastOnEachPair,
  type RunOnBuilds,
  readRecord,
  recordFile,
  runsOf,
} from '../../test/slow/record.ts'
import { proofOn } from './gate.ts'
import { code, table } from './markdown.ts'

export interface SlowResult {
  name: string
  /** undefined: it has never run. */
  entry: Entry | undefined
}

export function slowResults(): SlowResult[] {
  const record = readRecord(recordFile)
  return slowTests.map(({ name }) => ({ name, entry: record[name] }))
}

const resultOf = ({ entry }: SlowResult): Entry['result'] =>
  entry && failureOnAnyPair(entry) ? 'failed' : (entry?.result ?? 'not run')

const isOnStandIn = ({ name }: SlowResult): boolean => name.startsWith('drill/')

/** `0.20.1 to 0.23.3` */
function releaseSpan(releases: readonly string[]): string {
  const sorted = semver.sort([...releases])
  return [...new Set([sorted[0], sorted.at(-1)])].join(' to ')
}

function passes(where: string, results: readonly SlowResult[]): string {
  const releases = results.flatMap((one) => (one.entry && resultOf(one) === 'passed' ? one.entry.release : []))
  const span = releaseSpan(releases)
  return `${where}, ${releases.length} of ${results.length} slow tests passed when they last ran${span && `, with \`migrate\` ${span}`}.`
}

/** A pass on the stand-in says nothing about K3s and Cilium, so the two kinds are never added up. */
function byPlace(results: readonly SlowResult[]): [where: string, results: SlowResult[]][] {
  return [
    ['On K3s and Cilium', results.filter((one) => !isOnStandIn(one))],
    ['On a stand-in that only imitates K3s and Cilium', results.filter(isOnStandIn)],
  ]
}

const failuresOf = ({ entry }: SlowResult): number => runsOf(entry).filter(({ result }) => result === 'failed').length

export function slowTestTables(results: readonly SlowResult[]): string {
  const head = ['test', 'last result', 'release of `migrate`', 'recorded runs', 'of these, failed', 'remark']
  const row = (one: SlowResult): string[] => [
    code(one.name),
    resultOf(one) === 'failed' ? '**failed**' : resultOf(one),
    resultOf(one) === 'not run' ? '' : (one.entry?.release ?? ''),
    String(runsOf(one.entry).length),
    String(failuresOf(one)),
    one.entry?.remark ?? one.entry?.reason ?? (one.entry && failureOnAnyPair(one.entry)?.reason) ?? '',
  ]
  const passesLast = (a: SlowResult, b: SlowResult) =>
    Number(resultOf(a) === 'passed') - Number(resultOf(b) === 'passed')
  return byPlace(results)
    .flatMap(([where, some]) => [`${passes(where, some)}\n`, table(head, some.toSorted(passesLast).map(row))])
    .join('\n')
}

const isWholePass = (run: RunOnBuilds): boolean => run.result === 'passed' && !isUncommitted(run) && !run.skipped

/** Every test that the minor release of `version` has run on a real cluster, by its builds. */
export function ranOnBuilds(results: readonly SlowResult[], version: string): string {
  const minor = `\`migrate\` ${semver.major(version)}.${semver.minor(version)}`
  const runs = results.flatMap(({ name, entry }) => lastOnEachPair(entry, version).map((run) => ({ name, ...run })))
  if (runs.length === 0) return `No test of ${minor} on a real K3s is recorded.\n`
  const labelOf = (run: (typeof runs)[number]): string => {
    if (run.result === 'failed' || isWholePass(run)) return code(run.name)
    return `${code(run.name)} (${isUncommitted(run) ? 'with uncommitted changes' : 'with skipped cases'})`
  }
  const rows = [...Map.groupBy(runs, ({ builds }) => buildsName(builds)).values()].map((same) => [
    ...same.slice(0, 1).flatMap(({ builds }) => [buildName(builds.k3s), buildName(builds.cilium)]),
    ...['passed', 'failed'].map(
      (result) =>
        same
          .filter((run) => run.result === result)
          .map(labelOf)
          .join(', ') || 'none',
    ),
  ])
  return `These are all recorded tests of ${minor} on a real K3s, with the last result on each pair of builds:\n\n${table(['K3s', 'Cilium', 'passed', 'failed'], rows)}`
}

/** `real/round-trip` moves one server and one agent node with VXLAN and IPv4, and rolls back. It runs no later stage. */
export const roundTripProofs = (results: readonly SlowResult[], version: string): Proof[] =>
  lastOnEachPair(results.find(({ name }) => name === 'real/round-trip')?.entry, version)
    .filter(isWholePass)
    .map(({ builds }) => ({ ...proofOn(builds), servers: 1, network: [], stages: ['move'], forms: [] }))
