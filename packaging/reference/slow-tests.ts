/** What the record of the slow tests says, for the README and the page on the product's status. */
import semver from 'semver'
import { slowTests } from '../../test/slow/catalog.ts'
import { type Entry, readRecord, recordFile } from '../../test/slow/record.ts'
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

function passes(results: readonly SlowResult[]): string {
  const releases = semver.sort(results.flatMap(({ entry }) => (entry?.result === 'passed' ? entry.release : [])))
  const span = [...new Set([releases[0], releases.at(-1)])].join(' to ')
  return `${releases.length} of ${results.length} slow tests passed when they last ran${span && `, with \`migrate\` ${span}`}.`
}

export function slowTestSentence(results: readonly SlowResult[]): string {
  const named = (label: string, result: Entry['result']): string[] => {
    const names = results.filter((one) => resultOf(one) === result).map(({ name }) => code(name))
    return names.length === 0 ? [] : [`${label} ${names.join(', ')}.`]
  }
  return `${[passes(results), ...named('**Failed:**', 'failed'), ...named('Not run:', 'not run')].join(' ')}\n`
}

export function slowTestTable(results: readonly SlowResult[]): string {
  const rows = results
    .filter((one) => resultOf(one) !== 'passed')
    .map(({ name, entry }) => [
      code(name),
      entry?.result === 'failed' ? `**failed** with ${entry.release}` : 'not run',
      entry?.remark ?? entry?.reason ?? '',
    ])
  return [`${passes(results)}\n`, ...(rows.length === 0 ? [] : [table(['test', 'result', 'why'], rows)])].join('\n')
}
