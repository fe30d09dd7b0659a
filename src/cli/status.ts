import type { Command } from 'commander'
import { statusOf } from '../api/status.ts'
import { InputError, MigrateError, messageOf } from '../base/errors.ts'
import { printedJson, visible } from '../base/visible.ts'
import { openRunStore, type RunStore } from '../engine/run-store.ts'
import type { OpenedInventory } from '../inventory/load.ts'
import type { Inventory } from '../inventory/schema.ts'
import { firstFew } from '../model/steps/finding.ts'
import { isWatched } from '../moves/checkpoints.ts'
import { lastFlowsText } from '../report/flows-text.ts'
import { journalLine } from '../report/journal-text.ts'
import { leftOpenText } from '../report/left-open.ts'
import { leftText } from '../report/left-text.ts'
import { type NodesShown, nodesText } from '../report/node-table.ts'
import { isShown } from '../report/run-history.ts'
import { statusText } from '../report/status-text.ts'
import { systemClock } from '../run/connections.ts'
import { lastFlows } from '../run/flows.ts'
import { glance, leftNow, wasInterrupted } from '../run/left-now.ts'
import { heldLock } from '../run/locks.ts'
import { readNodes } from '../run/nodes-now.ts'
import { type OpenRollback, openRollback, readRollback } from '../run/rollback-unfinished.ts'
import { type CommonOptions, commonOptions, inventoryOfRuns } from './call.ts'
import { printLast } from './failure.ts'
import { growing } from './following.ts'
import { openForReading } from './session.ts'
import { printNote } from './terminal.ts'

interface StatusFlags {
  follow?: true
  nodes?: true
  verbose?: true
}

export async function status(flags: StatusFlags, command: Command): Promise<void> {
  const { follow, verbose = false } = flags
  const options = commonOptions(command)
  const { json, terminal } = options
  if (follow && json)
    throw new InputError('--follow prints text, not JSON', { next: 'Leave out --json: migrate status --follow' })
  const inventory = inventoryOfRuns(options, false)
  const store = await openRunStore(inventory.stateDir, inventory.cluster.name)
  if (follow) await followNewest(store)
  const runs = await store.runs().catch(async (error: unknown) => {
    // A damaged journal is no reason to hide the nodes.
    if (!flags.nodes || json) throw error
    throw printLast(error, nodesText(await allNodes(inventory, null, options), terminal))
  })
  const lock = await heldLock(store)
  const { name } = inventory.cluster
  const watched = runs.find(({ state }) => isWatched(state))
  const flows = watched === undefined ? null : lastFlows(watched)
  // A run that is still at work takes its changes back itself.
  const isBroken =
    lock?.mayBeAlive === false && runs.some(({ runId, state }) => runId === lock.owner.runId && wasInterrupted(state))
  const now = isBroken ? await leftNow(inventory) : null
  if (now?.unread.length)
    printNote(
      `could not read ${firstFew(now.unread)}, so the list of what the interrupted run has left behind may be incomplete`,
    )
  const open = await openRollback(store).catch(noting("the run's plan"))
  const shown = flags.nodes ? await allNodes(inventory, open, options) : open && (await rollbackNow(inventory, open))
  const nodes = shown?.now && { nodes: shown.nodes }
  const value = { ...statusOf(name, runs, lock?.owner ?? null), ...(flows && { flows }), ...now, ...nodes }
  if (json) return void process.stdout.write(printedJson(value))
  const parts = [
    ...leftText(now?.left ?? [], terminal).map((line) => `${line}\n`),
    statusText(name, runs, lock, terminal.width, { isRollbackShown: open !== null && Boolean(nodes), verbose }),
    watched ? lastFlowsText(flows, terminal.width) : '',
    await leftOpen(store, terminal.width),
    shown ? nodesText(shown, terminal) : '',
  ]
  process.stdout.write(parts.join(''))
}

/** `status` must answer also if the run's plan is damaged, or a node wants a password. */
const noting =
  (what: string) =>
  (error: unknown): null => {
    if (!(error instanceof MigrateError)) throw error
    printNote(`could not read ${what}: ${error.message}`)
    return null
  }

const withoutChart = (opened: OpenedInventory): Inventory => opened.with({ chart: { repo: '' } })

async function rollbackNow(opened: OpenedInventory, open: OpenRollback): Promise<NodesShown> {
  const inventory = withoutChart(opened)
  const read = glance(inventory, (cluster) => readRollback({ ...cluster, inventory, clock: systemClock }, open))
  return (await read.catch(noting('the state of the nodes'))) ?? { command: open.command, now: null, nodes: [] }
}

/** The person has asked for the nodes. So this may ask for a password, and says why a node does not answer. */
async function allNodes(
  opened: OpenedInventory,
  open: OpenRollback | null,
  { terminal }: CommonOptions,
): Promise<NodesShown> {
  const inventory = withoutChart(opened)
  await using cluster = openForReading(inventory, terminal)
  const access = { inventory, nodes: cluster.nodes, kube: cluster.kube, clock: systemClock }
  const read = await (open ? readRollback(access, open) : readNodes(access))
  for (const [name, why] of [...read.silent].slice(0, 3)) printNote(why.startsWith(name) ? why : `${name}: ${why}`)
  return read
}

async function leftOpen(store: RunStore, width: number): Promise<string> {
  const run = await store.newestUnfinished()
  if (run === null) return ''
  const text = await (await store.openRun(run.runId)).plan().then(
    ({ plan }) => leftOpenText(plan, run.state, width),
    (error: unknown) => `migrate cannot tell whether the cluster is safe in this state: ${visible(messageOf(error))}\n`,
  )
  return text && `\n${text}`
}

/** Prints what the newest run does, from its start, until its command ends. */
async function followNewest(store: RunStore): Promise<void> {
  const [newest] = await store.runs()
  if (newest === undefined) throw new InputError('there is no run to follow', { next: 'To start one: migrate run' })
  const run = await store.openRun(newest.runId)
  const { plan } = await run.plan()
  process.stderr.write(
    `Showing the progress of run ${newest.runId}. Ctrl-C ends this display, and does not stop the run\n`,
  )
  let told = 0
  for await (const entries of growing(store, run)) {
    const lines = entries
      .slice(told)
      .filter(isShown(plan))
      .flatMap((entry) => journalLine(plan, entry) ?? [])
    told = entries.length
    if (lines.length > 0) process.stdout.write(`${lines.join('\n')}\n`)
  }
}
