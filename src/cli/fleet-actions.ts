import { writeFile } from 'node:fs/promises'
import { hostname } from 'node:os'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Command } from 'commander'
import { asCalled } from '../base/called.ts'
import { exitCodes, FailedError, InputError, MigrateError } from '../base/errors.ts'
import { printedJson, visible, visibleLines } from '../base/visible.ts'
import { processInterrupts, StoppedError } from '../engine/operator.ts'
import { type Database, openDatabase, problemOf } from '../fleet/database.ts'
import { type FleetFile, namePattern, readFleetFile } from '../fleet/file.ts'
import * as orders from '../fleet/orders.ts'
import { fleetPage } from '../fleet/page.ts'
import { progressText, readProgress } from '../fleet/progress.ts'
import { type FleetStatus, readStatus } from '../fleet/status.ts'
import { clustersText, groupLines, namesText, planText, statusText } from '../fleet/text.ts'
import { runWorker } from '../fleet/worker.ts'
import { agrees } from '../report/prompts.ts'
import { paragraph } from '../report/table.ts'
import { commonOptions, requireAnswers } from './call.ts'
import { failureOf, failureText } from './failure.ts'
import { writeNamed } from './files.ts'
import { printNote, promptAsk } from './terminal.ts'

interface Flags {
  fleet: string
  label?: Record<string, string>
  wave?: number
  all?: true
  yes?: true
  wait?: boolean
}

const everything: orders.Choice = { names: [], labels: {} }
const fileOf = (self: Command): FleetFile => readFleetFile(self.opts<Flags>().fleet)
const listingOf = (file: FleetFile): orders.Listing => ({ clusters: file.clusters(), settings: file.settings })
const widthOf = (self: Command): number => commonOptions(self).terminal.width

/** null: no cluster was named in any way. */
function choiceOf(self: Command): orders.Choice | null {
  const { label, wave, all } = self.opts<Flags>()
  if (self.args.length === 0 && label === undefined && wave === undefined) return all ? everything : null
  return { names: self.args, labels: label ?? {}, wave }
}

function print(self: Command, value: object, text: () => string): void {
  process.stdout.write(commonOptions(self).json ? printedJson(value) : text())
}

const sentence = (self: Command, text: string): string => `${paragraph(visible(text), widthOf(self)).join('\n')}\n`
const timed = (line: string): string => `${new Date().toISOString().slice(11, 19)} ${asCalled(visible(line))}\n`

/** A database that is lost in the middle of a command is no bug of ours. */
async function withDatabase(file: FleetFile, work: (database: Database) => Promise<void>): Promise<void> {
  await using database = await openDatabase(file)
  await work(database).catch((error: unknown) => {
    if (error instanceof MigrateError || error instanceof TypeError) throw error
    const next = 'When the database answers again, check whether your request was saved: migrate fleet status'
    throw new FailedError(`the database failed: ${problemOf(error)}`, { next }, error)
  })
}

async function confirm(self: Command, question: string): Promise<void> {
  if (self.opts<Flags>().yes) return
  requireAnswers({}, commonOptions(self), ['fleet', ...(self.parent?.args ?? [])].join(' '))
  if (!(await agrees(promptAsk(), question, { stop: 'No', go: 'Yes' })))
    throw new StoppedError('nothing was changed', { next: 'migrate fleet status' })
}

/** Prints a line when something has changed. The workers do the work, so nothing is lost when this ends. */
async function follow(database: Database, planning?: { hasEnded(): Promise<boolean> }): Promise<void> {
  printNote(
    `Ctrl-C ends only this display, and the workers continue${planning ? '' : '. To stop the fleet: migrate fleet pause'}`,
  )
  let [last, lastMs] = ['', 0]
  for (;;) {
    let line: string
    try {
      const progress = await readProgress(database)
      if (await (planning?.hasEnded() ?? (progress.state !== 'running' && progress.busy === 0))) return
      line = planning && progress.plans === 0 ? last : progressText(progress, planning !== undefined)
    } catch (error) {
      line = `waiting for the database: ${problemOf(error)}`
    }
    if (line !== last && Date.now() - lastMs >= (planning ? 10_000 : 2000)) {
      process.stderr.write(timed(line))
      ;[last, lastMs] = [line, Date.now()]
    }
    await sleep(500)
  }
}

async function followToEnd(
  self: Command,
  database: Database,
  exitCodeOf: (status: FleetStatus) => number,
): Promise<void> {
  const waits = self.opts<Flags>().wait
  if (waits) await follow(database)
  const status = await readStatus(database, everything)
  print(self, status, () => statusText(status, widthOf(self), false))
  if (waits) process.exitCode = exitCodeOf(status)
}

const exitCodeOfRun = ({ state, counts }: FleetStatus): number =>
  state === 'paused' ? exitCodes.stopped : state === 'stopped' ? exitCodes.failed : counts.held ? exitCodes.blocked : 0

export async function worker(self: Command): Promise<void> {
  const { fleet, name = hostname(), ...flags } = self.opts<Flags & { name?: string; concurrency: number }>()
  if (!namePattern.test(name))
    throw new InputError(`"${visible(name)}" is not a valid name for a worker`, {
      next: 'Use letters, digits and "-": --name NAME',
    })
  const { stop, abort } = processInterrupts(process)
  const say = (message: string): void => print(self, { kind: 'fleet-log', message }, () => timed(message))
  // Workflows that wait never end, and stay pending for the next start.
  await runWorker({ ...flags, file: fleet, name, stop, abort, say }).catch((error: unknown) => {
    const failure = failureOf(error)
    process.stderr.write(failureText(failure))
    process.exit(failure.exitCode)
  })
  // After the command has returned: main.js takes an earlier exit for one that hung.
  setImmediate(() => process.exit())
}

export async function plan(self: Command): Promise<void> {
  const { show } = self.opts<{ show?: true | string }>()
  const file = fileOf(self)
  const listing = show === undefined ? listingOf(file) : null
  const choice = choiceOf(self) ?? everything
  await withDatabase(file, async (database) => {
    if (listing !== null) await follow(database, await orders.plan(database, listing, choice))
    const status = await readStatus(database, choice)
    const group = status.groups.find(({ id }) => id === show)
    if (typeof show === 'string' && group === undefined)
      throw new InputError(`there is no group ${visible(show)}`, {
        next: 'To see all groups: migrate fleet plan --show',
      })
    print(self, status, () => (group ? wholeGroup(self, group) : planText(status, widthOf(self))))
    if (listing !== null && status.counts.held) process.exitCode = exitCodes.blocked
  })
}

const wholeGroup = (self: Command, group: FleetStatus['groups'][number]): string =>
  `${visibleLines(groupLines(group, undefined, widthOf(self), true).join('\n'))}\n`

export const approve = (self: Command): Promise<void> =>
  withDatabase(fileOf(self), async (database) => {
    const [group = ''] = self.args
    const members = await orders.awaitingApproval(database, group, {
      names: [],
      labels: self.opts<Flags>().label ?? {},
    })
    const { groups, state } = await readStatus(database, { names: members.map(({ name }) => name), labels: {} })
    if (!commonOptions(self).json) for (const shown of groups) process.stdout.write(`${wholeGroup(self, shown)}\n`)
    await confirm(self, `Approve this plan for ${clustersText(members.length)}?`)
    const clusters = await orders.approve(database, group, members)
    const next =
      state === 'running'
        ? 'The next waves will move them'
        : `To move them: migrate fleet ${state === 'idle' ? 'run' : 'resume'}`
    print(self, { kind: 'fleet-approved', group, clusters }, () =>
      sentence(self, `Approved for ${clustersText(clusters)}. ${next}`),
    )
  })

async function setGoing(self: Command, order: (database: Database, listing: orders.Listing) => Promise<unknown>) {
  const file = fileOf(self)
  const listing = listingOf(file)
  await withDatabase(file, async (database) => {
    await order(database, listing)
    await followToEnd(self, database, exitCodeOfRun)
  })
}

export const run = (self: Command): Promise<void> => setGoing(self, orders.run)

export const pause = (self: Command): Promise<void> =>
  withDatabase(fileOf(self), async (database) => {
    const takenBack = await orders.pause(database)
    const isPaused = takenBack !== null
    const kept = takenBack?.length
      ? ` The pause cancelled the rollback of: ${namesText(takenBack)}. These clusters keep their changes, and migrate fleet resume would continue their move. To roll one back: migrate fleet rollback CLUSTER.`
      : ''
    const text = isPaused
      ? `Paused. Runs in progress stop at a checkpoint where nothing is down.${kept} To see the runs: migrate fleet status. To continue: migrate fleet resume`
      : 'The fleet is not running. Nothing was changed'
    print(self, { kind: 'fleet-paused', isPaused, notRolledBack: takenBack ?? [] }, () => sentence(self, text))
  })

export const resume = (self: Command): Promise<void> =>
  setGoing(self, (database, listing) => orders.resume(database, listing, choiceOf(self)))

export async function rollback(self: Command): Promise<void> {
  const choice = choiceOf(self)
  if (choice === null)
    throw new InputError('no cluster is named. Nothing was changed', {
      next: 'Name clusters, or use --label, --wave or --all',
    })
  await withDatabase(fileOf(self), async (database) => {
    const names = (await orders.chosen(database, choice)).filter(orders.canRollBack).map(({ name }) => name)
    if (names.length === 0)
      throw new InputError('the fleet has changed none of these clusters', {
        next: 'To see all clusters: migrate fleet status --all',
      })
    printNote(
      'a rollback can interrupt traffic. To see what it would interrupt on one cluster, run this on its worker: migrate rollback -i INVENTORY. That command asks before it changes anything',
    )
    await confirm(self, `Roll back ${namesText(names)} now, even outside their maintenance windows?`)
    const asked = new Set(await orders.rollBack(database, choice))
    await followToEnd(self, database, ({ clusters }) =>
      clusters.some(({ name, run }) => asked.has(name) && run?.hasChanges) ? exitCodes.failed : exitCodes.done,
    )
  })
}

export const status = (self: Command): Promise<void> =>
  withDatabase(fileOf(self), async (database) => {
    const choice = choiceOf(self)
    const found = await readStatus(database, choice ?? everything)
    const { html } = self.opts<{ html?: string }>()
    if (html !== undefined) await writeNamed(html, () => writeFile(html, fleetPage(found), { mode: 0o600 }))
    print(self, found, () => statusText(found, widthOf(self), choice !== null))
  })

export const takeover = (self: Command): Promise<void> =>
  withDatabase(fileOf(self), async (database) => {
    const [gone = ''] = self.args
    const { to, breakLocks = false } = self.opts<{ to: string; breakLocks?: boolean }>()
    const clusters = await orders.takeOver(database, gone, to, breakLocks)
    const locks = breakLocks
      ? 'The new worker breaks the locks of the lost one'
      : `A cluster stays locked while ${gone} may still work on it`
    print(self, { kind: 'fleet-taken-over', from: gone, to, clusters }, () =>
      sentence(
        self,
        `${to} takes over ${clustersText(clusters)} from ${gone}. ${locks}. To see the clusters: migrate fleet status`,
      ),
    )
  })
