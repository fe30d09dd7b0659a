/** What the record of the slow tests says, for the README, the page on the product's status, and the plan. */
import semver from 'semver'
import type { Proof } from '../../src/cluster/cilium/tested.ts'
import { nameOfPart, type StoryName, stories } from '../../test/core/stories.ts'
import { type Builds, buildName, buildsName } from '../../test/slow/builds.ts'
import { slowTests } from '../../test/slow/catalog.ts'
import {
  type Entry,
  failureOnAnyPair,
  isOfMinor,
  isUncommitted,
  lastOnEachPair,
  type RunOnBuilds,
  runsOf,
} from '../../test/slow/record.ts'
import { proofOn } from './gate.ts'
import { code, table } from './markdown.ts'

type Recorded = Readonly<Record<string, Entry | undefined>>

const minorOf = (version: string): string => `${semver.major(version)}.${semver.minor(version)}`
const minutes = (ms: number): string => (ms / 60_000).toFixed(1)
const isWholePass = (run: RunOnBuilds): boolean => run.result === 'passed' && !isUncommitted(run) && !run.skipped

interface Told {
  story: StoryName
  builds: Builds
  failed: string[]
  /** The parts without a whole pass on the product code that the core last ran on. */
  due: string[]
  /** All its parts have passed on one product code. */
  isWhole: boolean
  tookMs: number
}

/** Each story, on each pair of builds on which this minor release has run any part of the core. */
function storiesTold(record: Recorded, version: string): Told[] {
  const runs = slowTests
    .filter((test) => test.kind === 'core')
    .flatMap(({ name }) => lastOnEachPair(record[name], version).map((run) => ({ name, ...run })))
  return [...Map.groupBy(runs, ({ builds }) => buildsName(builds)).values()].flatMap((same) => {
    const newest = same.reduce((a, b) => ((b.startedAt ?? '') > (a.startedAt ?? '') ? b : a))
    return (Object.keys(stories) as StoryName[]).map((story) => {
      const parts = stories[story].parts.map((part) => ({
        name: part.name,
        run: same.find(({ name }) => name === nameOfPart(story, part)),
      }))
      const namesOf = (some: typeof parts) => some.map(({ name }) => name)
      return {
        story,
        builds: newest.builds,
        failed: namesOf(parts.filter(({ run }) => run?.result === 'failed')),
        due: namesOf(parts.filter(({ run }) => !run || !isWholePass(run) || run.code !== newest.code)),
        isWhole: parts.every(({ run }) => run && isWholePass(run) && run.code === parts[0]?.run?.code),
        tookMs: parts.reduce((sum, { run }) => sum + (run?.tookMs ?? 0), 0),
      }
    })
  })
}

export function coreTable(record: Recorded, version: string): string {
  const told = storiesTold(record, version)
  if (told.length === 0) return `\`migrate\` ${minorOf(version)} has not run the core.\n`
  const resultOf = ({ failed, due, isWhole }: Told): string => {
    if (failed.length > 0) return `**failed** in ${failed.map(code).join(', ')}`
    if (!isWhole) return `lacks a pass of ${due.map(code).join(', ')}`
    return due.length > 0 ? 'passed only before the last change of the code' : 'passed'
  }
  const rows = told.map((one) => [
    stories[one.story].title,
    buildName(one.builds.k3s),
    buildName(one.builds.cilium),
    resultOf(one),
    one.isWhole ? minutes(one.tookMs) : '',
  ])
  return table([`the core, with \`migrate\` ${minorOf(version)}`, 'K3s', 'Cilium', 'result', 'minutes'], rows)
}

const resultOf = (entry: Entry | undefined): Entry['result'] =>
  entry && failureOnAnyPair(entry) ? 'failed' : (entry?.result ?? 'not run')

const others = slowTests.filter((test) => test.kind !== 'core')

/** The slow tests beside the core, by whether this minor release has passed them. */
export function otherTests(record: Recorded, version: string): string {
  const headings = {
    now: 'These have passed on this release:',
    failed: 'These **failed** when they last ran:',
    'not run': 'These have no recorded run:',
    earlier: 'These have passed only on an earlier release:',
  }
  const groups = Object.groupBy(others, ({ name }) => {
    const entry = record[name]
    const result = resultOf(entry)
    if (result !== 'passed') return result
    return entry && isOfMinor(version, entry) && !isUncommitted(entry) ? 'now' : 'earlier'
  })
  const row = ({ name, risk }: (typeof others)[number]): string[] => {
    const entry = record[name]
    return [code(name), risk, entry && entry.result !== 'not run' ? minorOf(entry.release) : '']
  }
  return Object.entries(headings)
    .flatMap(([group, heading]) => {
      const some = groups[group as keyof typeof headings]
      return some ? [`${heading}\n`, table(['test', 'the risk that it covers', 'release'], some.map(row))] : []
    })
    .join('\n')
}

export function slowTestTable(record: Recorded): string {
  const head = ['test', 'last result', 'release of `migrate`', 'minutes', 'recorded runs', 'of these, failed', 'remark']
  const rows = slowTests.map(({ name }) => {
    const entry = record[name]
    const [result, runs] = [resultOf(entry), runsOf(entry)]
    return [
      code(name),
      result === 'failed' ? '**failed**' : result,
      ...(entry && result !== 'not run' ? [entry.release, minutes(entry.tookMs)] : ['', '']),
      String(runs.length),
      String(runs.filter((run) => run.result === 'failed').length),
      entry?.remark ?? entry?.reason ?? (entry && failureOnAnyPair(entry)?.reason) ?? '',
    ]
  })
  const allMs = slowTests.reduce((sum, { name }) => sum + (record[name]?.tookMs ?? 0), 0)
  return `${table(head, rows)}\nTheir last runs took ${(allMs / 3_600_000).toFixed(1)} hours in all. That leaves out the tests that have not run.\n`
}

export const storyTables = (): string[] =>
  Object.entries(stories).map(([story, { title, limitMinutes, parts }]) => {
    const rows = parts.map(({ name, from, shows }) => [code(name), from ?? 'no cluster', shows])
    return `${code(`core/${story}`)} is ${title}. It may take ${limitMinutes} minutes on two idle cores.\n\n${table(['part', 'begins from', 'what it shows'], rows)}`
  })

/** The first story moves three servers with VXLAN and IPv4, runs these stages, and rolls back. */
export const coreProofs = (record: Recorded, version: string): Proof[] =>
  storiesTold(record, version)
    .filter(({ story, due }) => story === 'in-place' && due.length === 0)
    .map(({ builds }) => ({
      ...proofOn(builds),
      servers: 3,
      network: [],
      stages: ['move', 'services', 'settings', 'hubble', 'envoy'],
      forms: [],
    }))
