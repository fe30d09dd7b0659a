import { existsSync, readFileSync, type Stats, statSync } from 'node:fs'
import { chmod, readdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { InputError, messageOf } from '../base/errors.ts'
import { ignoreInGit, makeFolder, writeDurably } from './durable-file.ts'
import { journalFile, readJournal } from './journal.ts'
import { sha256 } from './json.ts'
import { amongOthers } from './next-commands.ts'
import { refuseOthers } from './own-file.ts'
import { type PlanFile, readPlanFile, writePlanFile } from './plan-file.ts'
import type { RecordFiles } from './session.ts'
import { foldState, type RunState } from './state.ts'

export interface RunSummary {
  runId: string
  dir: string
  state: RunState
}

/** `.migrate/<cluster>/`: folders 0700, files 0600. It is refused when other users can write to it. */
export type RunStore = Awaited<ReturnType<typeof openRunStore>>

/** One run's folder: `runs/<id>/`. */
export type RunFiles = Awaited<ReturnType<typeof runFiles>>

/** Has the time of the journal's last record. */
const markIn = (dir: string): string => join(dir, 'superseded')

const isMarked = (dir: string, { changedAt }: RunState): boolean =>
  existsSync(markIn(dir)) && readFileSync(markIn(dir), 'utf8').trim() === changedAt

/** Opens `<stateDir>/<cluster>/`, and creates it when it is missing. */
export async function openRunStore(stateDir: string, cluster: string) {
  const root = join(stateDir, checkName('cluster', cluster))
  const runsDir = join(root, 'runs')
  const plansDir = join(root, 'plans')
  await checkedFolder(stateDir)
  for (const folder of [root, runsDir, plansDir]) await ownFolder(folder)
  await ignoreInGit(root)

  /** @throws InputError with the ids of all runs, when there is no such run */
  const openRun = async (runId: string): Promise<RunFiles> => {
    const dir = join(runsDir, checkName('run', runId))
    if (!existsSync(dir)) {
      const known = (await readdir(runsDir)).toSorted()
      const next = known.length === 0 ? 'There are no runs yet. To start one: migrate run' : `Runs: ${known.join(', ')}`
      throw new InputError(`run ${runId} is not in ${runsDir}`, { next })
    }
    return runFiles(runId, dir)
  }

  /** Runs that have started, the newest first. */
  const runs = async (): Promise<readonly RunSummary[]> => {
    const found: RunSummary[] = []
    for (const runId of await readdir(runsDir)) {
      const { dir, journal } = await openRun(runId)
      const state = foldState(await readJournal(journal))
      if (state.runId !== null) found.push({ runId, dir, state: { ...state, isSuperseded: isMarked(dir, state) } })
    }
    // A run whose lock was broken by another run must not be resumed or rolled back after it.
    const broken = new Set(found.flatMap(({ runId, state }) => [...state.brokenRuns].filter((id) => id !== runId)))
    for (const run of found) {
      if (broken.has(run.runId) && run.state.finished === null)
        run.state = { ...run.state, isTakenOver: true, next: [] }
    }
    const startedAt = ({ state }: RunSummary): string => state.startedAt ?? ''
    return amongOthers(found.toSorted((a, b) => startedAt(b).localeCompare(startedAt(a))))
  }

  return {
    root,
    lockFile: join(root, 'lock'),
    /** Writes `plans/<plan id>.json` and returns its path. */
    async savePlan(content: PlanFile) {
      const path = join(plansDir, `${checkName('plan', content.plan.id)}.json`)
      await writePlanFile(path, content)
      return path
    },
    /** @throws InputError when the run exists */
    async createRun(runId: string, content: PlanFile) {
      const dir = join(runsDir, checkName('run', runId))
      if (existsSync(dir)) throw new InputError(`run ${runId} already exists: ${dir}`)
      await makeFolder(dir)
      const files = await runFiles(runId, dir)
      await writePlanFile(join(dir, 'plan.json'), content)
      return files
    },
    openRun,
    runs,
    /** The newest run that can be resumed. */
    newestUnfinished: async () => (await runs()).find(({ state }) => state.next.includes('resume')) ?? null,
    /** Sets `isSuperseded` until the run's journal grows. A call that is refused leaves no run that would show it. */
    supersede: ({ dir, state }: RunSummary) => writeDurably(markIn(dir), `${state.changedAt}\n`),
  }
}

async function runFiles(runId: string, dir: string) {
  const backupsDir = join(dir, 'backups')
  const logDir = join(dir, 'log')
  const recordsDir = join(dir, 'records')
  for (const folder of [dir, backupsDir, logDir, recordsDir]) await ownFolder(folder)
  return {
    runId,
    dir,
    /** With a folder for each node. */
    backupsDir,
    logDir,
    journal: journalFile(join(dir, 'journal.jsonl')),
    records: recordFiles(dir),
    /** The plan that this run executes. */
    plan: () => readPlanFile(join(dir, 'plan.json')),
  }
}

function recordFiles(dir: string): RecordFiles {
  const restore = 'The run needs this file. Restore it from a copy'
  return {
    async save(name, content) {
      const file = join('records', `${checkName('record', name)}.json`)
      const text = `${JSON.stringify(content)}\n`
      await writeDurably(join(dir, file), text)
      return { file, sha256: sha256(text) }
    },
    async load(file, digest) {
      const path = join(dir, file)
      const text = await readFile(path, 'utf8').catch((cause: unknown) => {
        throw new InputError(`${path} cannot be read: ${messageOf(cause)}`, { next: restore }, cause)
      })
      if (sha256(text) !== digest) {
        throw new InputError(`${path} was changed after it was written`, { next: restore })
      }
      return JSON.parse(text) as unknown
    },
  }
}

/**
 * Creates the folder, or checks that only the operator can write to it. Each call of the library looks at several, and
 * a look on another thread costs many times the CPU.
 */
async function checkedFolder(path: string): Promise<Stats> {
  if (!existsSync(path) || !statSync(path).isDirectory()) await makeFolder(path)
  const found = statSync(path)
  refuseOthers(path, found)
  return found
}

/** Also makes it 0700. */
async function ownFolder(path: string): Promise<void> {
  const { mode } = await checkedFolder(path)
  if ((mode & 0o077) !== 0) await chmod(path, 0o700)
}

/** Names become parts of paths, so they must not contain slashes or be special. */
function checkName(what: string, name: string): string {
  if (/^[A-Za-z0-9][\w.-]{0,127}$/.test(name)) return name
  throw new InputError(`${what} "${name}": expected letters, digits, ".", "_" and "-", with a letter or digit first`)
}
