/** fleet.yaml: docs/reference/fleet.md#fleetyaml */
import { existsSync } from 'node:fs'
import { dirname, resolve } from 'node:path'
import { parseDuration } from '../base/duration.ts'
import { readNamed } from '../base/files/read.ts'
import { textOf } from '../base/files/text.ts'
import { parseYamlFile } from '../base/files/yaml.ts'
import { refuseOthers } from '../engine/own-file.ts'
import { MigrateError, openCluster, runbooks, z } from '../index.ts'
import { checkedBy, type Problem, problemsError } from '../inventory/problems.ts'
import { type Member, refusal, type Settings } from './model.ts'
import { openings, zoneOf } from './windows.ts'

const path = z.string().min(1).max(4096)
export const namePattern = /^[A-Za-z0-9][\w.-]{0,62}$/
const word = z.string().regex(namePattern, 'up to 63 letters, digits, ".", "_" and "-"')
const hoursMs = (hours: number): number => hours * 3_600_000
const length = (mostHours: number) =>
  z
    .string()
    .refine((text) => (parseDuration(text) ?? Number.NaN) <= hoursMs(mostHours), `a time from 0s to ${mostHours}h`)
    .meta({ examples: ['30m'] })

const schema = z.strictObject({
  name: word.meta({ examples: ['shops'] }),
  // Any text: an error must not quote it, because it may have a password.
  database: z.string().optional(),
  runbook: path.optional(),
  options: z.record(z.string(), z.json()).default({}),
  waves: z.strictObject({
    verifyFor: length(720),
    trial: length(720).default('0s'),
    largest: z.int().min(1).max(1000).default(16),
  }),
  stop: z
    .strictObject({
      failures: z
        .string()
        .regex(/^(100|\d\d?)%$/, 'a share from 0% to 100%')
        .default('10%')
        .meta({ examples: ['10%'] }),
      underWay: z.enum(['checkpoint', 'rollback']).default('checkpoint'),
    })
    .prefault({}),
  reconnectFor: length(24).default('10m'),
  sharedFolders: z.boolean().default(false),
  clusters: z
    .array(
      z.strictObject({
        inventory: path.meta({ examples: ['berlin/inventory.yaml'] }),
        labels: z.record(word, word).default({}),
        worker: word.optional(),
        timeZone: z
          .string()
          .refine((name) => zoneOf(name) !== '', 'a time zone')
          .optional()
          .meta({ examples: ['Europe/Berlin'] }),
        windows: z
          .array(
            z
              .string()
              .refine(
                (window) => openings(window) !== null,
                'days of the week, then a start time and a different end time',
              )
              .meta({ examples: ['Mon-Fri 22:00-05:00'] }),
          )
          .min(1)
          .max(50)
          .optional(),
      }),
    )
    .min(1)
    .max(20_000),
})

export type Listed = Pick<Member, 'name' | 'inventory' | 'labels' | 'hours' | 'home'>

export interface FleetFile {
  name: string
  folder: string
  databaseUrl: string
  /** For `Cluster.plan`. */
  planning: { runbook?: string; options: Record<string, unknown> }
  settings: Settings
  inventories: ReadonlySet<string>
  /** Reads every inventory. @throws MigrateError with the mistakes of all */
  clusters(): Listed[]
}

const urlVariable = 'MIGRATE_DATABASE_URL'
const expectedUrl = 'expected postgres://USER@HOST/DATABASE'

function isDatabaseUrl(text: string): boolean {
  const url = URL.parse(text)
  return url !== null && /^postgres(ql)?:$/.test(url.protocol) && url.username !== '' && url.pathname.length > 1
}

function databaseProblem(written: string | undefined, ofVariable: string | undefined): string | null {
  if (written === undefined) return ofVariable ? null : `missing; ${expectedUrl}, or the variable ${urlVariable}`
  if (!isDatabaseUrl(written)) return expectedUrl
  const { password, searchParams } = new URL(written)
  return password || searchParams.has('password')
    ? 'the URL contains a password; put the password into ~/.pgpass or PGPASSWORD'
    : null
}

/** @throws MigrateError with file, line and key of each mistake */
export function readFleetFile(file: string, ofVariable = process.env[urlVariable]): FleetFile {
  const next = `Fix ${file}. docs/fleet.md explains every key`
  const bytes = readNamed(file, refuseOthers, 'Name your fleet with -f FILE. docs/fleet.md has an example')
  const yaml = parseYamlFile(textOf(bytes, file), file, next)
  const refuse = (problems: readonly Problem[]): void => {
    if (problems.length > 0) throw problemsError(yaml, problems, next)
  }
  const data = checkedBy(schema, yaml, next)
  const { name, database, runbook, options, waves, stop, clusters, sharedFolders } = data
  const folder = dirname(resolve(file))
  const ofDatabase = databaseProblem(database, ofVariable)
  const isBuiltIn = runbook === undefined || Object.hasOwn(runbooks, runbook)
  const expectedRunbook = `expected a .ts or .js file that exists, or one of ${Object.keys(runbooks).join(', ')}`
  refuse([
    ...(ofDatabase === null ? [] : [{ path: ['database'], text: ofDatabase }]),
    ...(isBuiltIn || (/\.m?[jt]s$/.test(runbook) && existsSync(resolve(folder, runbook)))
      ? []
      : [{ path: ['runbook'], text: expectedRunbook }]),
    ...clusters.flatMap(({ windows, timeZone }, at) =>
      windows !== undefined && timeZone === undefined
        ? {
            path: ['clusters', at, 'timeZone'],
            text: 'missing; maintenance windows need a time zone, such as Europe/Berlin',
          }
        : [],
    ),
  ])
  if (ofVariable && !isDatabaseUrl(ofVariable))
    throw refusal(`${urlVariable}: ${expectedUrl}`, 'Correct or unset that environment variable')
  const ms = (text: string): number => parseDuration(text) ?? 0
  return {
    name,
    folder,
    databaseUrl: ofVariable || (database ?? ''),
    planning: { options, ...(runbook && { runbook: isBuiltIn ? runbook : resolve(folder, runbook) }) },
    settings: {
      largestWave: waves.largest,
      verifyForMs: ms(waves.verifyFor),
      trialMs: ms(waves.trial),
      failuresPercent: Number.parseInt(stop.failures, 10),
      underWay: stop.underWay,
      reconnectForMs: ms(data.reconnectFor),
      sharedFolders,
    },
    inventories: new Set(clusters.map(({ inventory }) => inventory)),
    clusters() {
      const problems: Problem[] = []
      const places = new Map<string, number>()
      const listed = clusters.flatMap(
        ({ inventory, labels, worker: home = null, timeZone = '', windows }, at): Listed[] => {
          const wrong = (text: string): number => problems.push({ path: ['clusters', at, 'inventory'], text })
          try {
            const { name } = openCluster(resolve(folder, inventory)).describe()
            if (places.has(name)) wrong(`clusters[${places.get(name)}] is called ${name} too; list each cluster once`)
            places.set(name, at)
            return [{ name, inventory, labels, home, hours: windows === undefined ? null : { timeZone, windows } }]
          } catch (error) {
            if (!(error instanceof MigrateError)) throw error
            for (const line of error.message.split('\n')) wrong(line.replace(`${folder}/`, ''))
            return []
          }
        },
      )
      refuse(problems)
      return listed
    },
  }
}
