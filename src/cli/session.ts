import { randomUUID } from 'node:crypto'
import { userInfo } from 'node:os'
import { setTimeout as sleep } from 'node:timers/promises'
import type { KubeApi } from '../access/kube/api.ts'
import { openKube, readOnlyKube } from '../access/kube/client.ts'
import { CommandLog } from '../access/ssh/logging.ts'
import type { Nodes } from '../access/ssh/node.ts'
import { openNodes } from '../access/ssh/nodes.ts'
import { createRedactor } from '../access/ssh/secrets.ts'
import { connectTcp } from '../access/tcp.ts'
import { visible } from '../base/visible.ts'
import { readOperator } from '../cluster/collect/operator.ts'
import { parseFacts } from '../cluster/collect/schema.ts'
import type { Facts } from '../cluster/facts/facts.ts'
import { fileBackups } from '../cluster/steps/backups.ts'
import type { World } from '../cluster/steps/world.ts'
import { type LockOptions, localLock, mayBeAlive, thisProcess } from '../engine/lock.ts'
import type { Clock, FactsReader } from '../engine/model.ts'
import type { Emit, Interrupts, Operator } from '../engine/operator.ts'
import type { PlanFile } from '../engine/plan-file.ts'
import { openRunStore, type RunFiles } from '../engine/run-store.ts'
import type { RunContext } from '../engine/session.ts'
import { outageProbe } from '../evidence/outages/outage-probe.ts'
import type { Inventory } from '../inventory/schema.ts'
import { clusterReader, lockPlaces, openRun } from '../run/open-run.ts'
import { refuseOtherInventory } from '../run/plan-check.ts'
import { probeFolder } from './files.ts'
import { promptSecrets, type Terminal } from './terminal.ts'

/** Connections to a cluster. Each is made when it is first used. */
export interface Cluster extends AsyncDisposable {
  readonly nodes: Nodes
  readonly kube: KubeApi
  readonly reader: FactsReader<Facts>
}

export const systemClock: Clock = {
  nowMs: () => Date.now(),
  sleep: (ms, signal) => sleep(ms, undefined, signal === undefined ? {} : { signal }),
}

/** Refuses every command and API request that would change something. */
export function openForReading(inventory: Inventory, terminal: Terminal): Cluster {
  return open(inventory, terminal, 'read')
}

/** For watching: the probe runs on the nodes as transient units. The API is only read. */
export function openForProbing(inventory: Inventory, terminal: Terminal): Cluster {
  return open(inventory, terminal, 'probe')
}

/** For a controlled test, which suspends CronJobs and sets a timer on the servers. */
export function openForTest(inventory: Inventory, terminal: Terminal): Cluster {
  return open(inventory, terminal, 'change')
}

function open(
  inventory: Inventory,
  terminal: Terminal,
  purpose: 'read' | 'probe' | 'change',
  run: RunFiles | null = null,
): Cluster {
  const redactor = createRedactor()
  const nodes = openNodes(inventory, {
    secrets: promptSecrets(terminal),
    redactor,
    mode: purpose === 'read' ? 'read' : 'write',
    ...(run === null ? {} : { log: new CommandLog(run.logDir, redactor) }),
    note: (message) => process.stderr.write(`note: ${visible(message)}\n`),
  })
  // The lifeboat first: it is changed last.
  const names = inventory.nodes.filter(({ role }) => role === 'server').map(({ name }) => name)
  const { lifeboat } = inventory
  const servers = [lifeboat, ...names.filter((name) => name !== lifeboat)].map((name) => nodes.get(name))
  const api = openKube(servers)
  const kube = purpose === 'change' ? api : readOnlyKube(api)
  const reader = clusterReader(
    { inventory, nodes, kube, clock: systemClock },
    connectTcp,
    inventory.cilium.install === 'helm' ? readOperator : undefined,
  )
  return {
    nodes,
    kube,
    reader: purpose === 'probe' ? reader : notingTests(reader),
    async [Symbol.asyncDispose]() {
      await kube.close()
      await nodes.close()
    },
  }
}

/** Reports, once, what a killed controlled test left suspended. */
function notingTests(reader: FactsReader<Facts>): FactsReader<Facts> {
  let hasNoted = false
  return {
    problem: reader.problem,
    async read(families, targets, previous) {
      const facts = await reader.read(families, targets, previous)
      if (!hasNoted) hasNoted = noteLeftByTests(facts)
      return facts
    },
  }
}

/** Names the CronJobs that a controlled test has suspended. @returns whether there are any */
export function noteLeftByTests({ kube }: Facts): boolean {
  const left = kube.cronJobs.filter(({ byTest }) => byTest).map(({ namespace, name }) => `${namespace}/${name}`)
  if (left.length === 0) return false
  process.stderr.write(
    `note: a controlled test suspended these CronJobs: ${visible(left.join(', '))}. If no test is running, resume them: migrate diagnose --restore\n`,
  )
  return true
}

/** The locks of a controlled test: the same as those of a run, so the two exclude each other. */
export async function locksForTest(inventory: Inventory, cluster: Cluster, name: string): Promise<LockOptions> {
  const { local, ...options } = await lockOptions(inventory, name)
  return { ...options, places: lockPlaces({ inventory, ...cluster }, local, false) }
}

async function lockOptions({ cluster: { name }, stateDir }: Inventory, runId: string) {
  const { lockFile, runs } = await openRunStore(stateDir, name)
  const ended = (await runs()).filter(({ state }) => state.finished !== null)
  const owner = {
    nonce: randomUUID(),
    runId,
    cluster: name,
    user: userInfo().username,
    ...(await thisProcess()),
    since: new Date(systemClock.nowMs()).toISOString(),
  }
  return {
    local: localLock(lockFile),
    owner,
    endedRuns: new Set(ended.map((run) => run.runId)),
    mayBeAlive: (holder: typeof owner) => mayBeAlive(holder, owner),
  }
}

/** How the person or program outside takes part in a run. */
interface Driving {
  emit: Emit
  operator: Operator
  interrupts: Interrupts
  /** `--break-lock` */
  breakNonce?: string
}

interface ConnectedRun extends AsyncDisposable {
  readonly context: RunContext<Facts, World>
}

/**
 * Opens a run with real connections and files.
 * @throws InputError when the plan was made for another cluster or inventory
 */
export async function connectRun(
  inventory: Inventory,
  terminal: Terminal,
  run: RunFiles,
  { plan, facts }: PlanFile,
  { breakNonce, ...driving }: Driving,
): Promise<ConnectedRun> {
  refuseOtherInventory(plan, inventory)
  const fix = 'Use the version of migrate that made the plan, or make a new plan: migrate plan'
  const initialFacts = parseFacts(facts, `the facts of plan ${plan.id}`, fix)
  const cluster = open(inventory, terminal, 'change', run)
  const { nodes, kube, reader } = cluster
  const context = openRun({
    ...driving,
    inventory,
    plan,
    initialFacts,
    nodes,
    kube,
    reader,
    clock: systemClock,
    runId: run.runId,
    journal: run.journal,
    records: run.records,
    backups: fileBackups(run.backupsDir),
    probe: outageProbe({
      nodes,
      clock: systemClock,
      folder: () => probeFolder(run),
      externalTargets: inventory.probes.externalTargets,
    }),
    locks: { ...(await lockOptions(inventory, run.runId)), ...(breakNonce === undefined ? {} : { breakNonce }) },
  })
  return { context, [Symbol.asyncDispose]: () => cluster[Symbol.asyncDispose]() }
}
