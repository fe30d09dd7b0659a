/** What the record of the slow tests says, for the page on the product's status. */
import semver from 'semver'
import { slowTests } from '../../test/slow/catalog.ts'
import { type Entry, readRecord, recordFile, runsOf } from '../../test/slow/record.ts'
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

const resultOf = ({ entry }: SlowResult): Entry['result'] => entry?.result ?? 'not run'

const isOnStandIn = ({ name }: SlowResult): boolean => name.startsWith('drill/')

/** `0.20.1 to 0.23.3` */
function releaseSpan(releases: readonly string[]): string {
  const sorted = semver.sort([...releases])
  return [...new Set([sorted[0], sorted.at(-1)])].join(' to ')
}

function passes(where: string, results: readonly SlowResult[]): string {
  const releases = results.flatMap(({ entry }) => (entry?.result === 'passed' ? entry.release : []))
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
    one.entry?.remark ?? one.entry?.reason ?? '',
  ]
  const passesLast = (a: SlowResult, b: SlowResult) =>
    Number(resultOf(a) === 'passed') - Number(resultOf(b) === 'passed')
  return byPlace(results)
    .flatMap(([where, some]) => [`${passes(where, some)}\n`, table(head, some.toSorted(passesLast).map(row))])
    .join('\n')
}
