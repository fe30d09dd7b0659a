import { setTimeout as sleep } from 'node:timers/promises'
import type { KubeApi } from '../access/kube/api.ts'
import { openKube, readOnlyKube } from '../access/kube/client.ts'
import { openNodes } from '../access/nodes.ts'
import { CommandLog } from '../access/ssh/logging.ts'
import type { Awaited, Nodes } from '../access/ssh/node.ts'
import { awaitedText } from '../access/ssh/run.ts'
import { createRedactor, type Secrets } from '../access/ssh/secrets.ts'
import { tryTcp } from '../access/tcp.ts'
import { foundValuesOf } from '../changes/release/real-values.ts'
import { readOperator } from '../collect/operator.ts'
import { parseFacts } from '../collect/schema.ts'
import type { Emit } from '../engine/events.ts'
import { journalFile } from '../engine/journal.ts'
import type { LockOptions } from '../engine/lock.ts'
import type { Clock, FactsReader } from '../engine/model.ts'
import type { Interrupts, Operator } from '../engine/operator.ts'
import type { PlanFile } from '../engine/plan-file.ts'
import { openRunStore, type RunFiles } from '../engine/run-store.ts'
import { storedBaseline } from '../evidence/baseline/baselines.ts'
import { storedFlows } from '../evidence/baseline/flows.ts'
import { outageProbe } from '../evidence/outages/outage-probe.ts'
import type { Inventory } from '../inventory/schema.ts'
import type { Facts } from '../model/facts/facts.ts'
import { fileBackups } from '../model/steps/backups.ts'
import { keepFlows } from './flows.ts'
import { helmsOf, lostChartOf } from './kept-download.ts'
import { lockOptions, useLocks } from './locks.ts'
import { type ClusterAccess, type Context, clusterReader, lockPlaces, openRun } from './open-run.ts'
import { refuseOtherInventory } from './plan-check.ts'
import { probeFolder } from './probe-folder.ts'
import type { RunbookFile } from './runbook-file.ts'

/** The person or program outside. */
export interface Person {
  secrets: Secrets
  /** Gets what is worth knowing, and no error. It may quote a node. */
  note(message: string): void
}

/** Connections to a cluster. Each is made when it is first used. */
export interface Connections extends AsyncDisposable {
  readonly nodes: Nodes
  readonly kube: KubeApi
  readonly reader: FactsReader<Facts>
  /** No command is likely to follow, so closing also removes the nodes' program. */
  leaveNothing(): void
}

export const systemClock: Clock = {
  nowMs: () => Date.now(),
  sleep: (ms, signal) => sleep(ms, undefined, signal === undefined ? {} : { signal }),
}

/** @param purpose `read` refuses every command and API request that would change something. `probe` refuses only the latter */
export function connect(
  inventory: Inventory,
  { secrets, note }: Person,
  purpose: 'read' | 'probe' | 'change',
  run: (Pick<RunFiles, 'logDir'> & Pick<ClusterAccess, 'foundValues'> & { emit: Emit }) | null = null,
): Connections {
  const redactor = createRedactor()
  const tell = (awaited: Awaited) =>
    run === null ? note(awaitedText(awaited)) : run.emit({ kind: 'node-awaited', ...awaited })
  const listed = { ...inventory, nodes: [...inventory.nodes, ...(inventory.added ?? [])] }
  const opened = openNodes(listed, {
    secrets,
    redactor,
    mode: purpose === 'read' ? 'read' : 'write',
    ...(run === null ? {} : { log: new CommandLog(run.logDir, redactor) }),
    note,
    // Those who watch have commands that are meant to take long, and show their own progress.
    onAwaited: run !== null || purpose === 'read' ? tell : undefined,
    onUpload: tell,
  })
  const nodes = { ...opened, names: inventory.nodes.map(({ name }) => name) }
  // The lifeboat first: it is changed last.
  const names = inventory.nodes.filter(({ role }) => role === 'server').map(({ name }) => name)
  const { lifeboat } = inventory
  const servers = [lifeboat, ...names.filter((name) => name !== lifeboat)].map((name) => nodes.get(name))
  const api = openKube(servers)
  const kube = purpose === 'change' ? api : readOnlyKube(api)
  let stored: ReturnType<typeof storedFlows> | undefined
  const reader = clusterReader(
    {
      inventory,
      nodes,
      kube,
      clock: systemClock,
      storedFlows: () => (stored ??= storedFlows(inventory)),
      storedBaseline: () => storedBaseline(inventory),
      ...(run?.foundValues && { foundValues: run.foundValues }),
    },
    tryTcp,
    inventory.cilium.install === 'helm' ? readOperator : undefined,
  )
  let program: 'stays' | 'goes' = 'stays'
  return {
    nodes,
    kube,
    reader: purpose === 'probe' ? reader : notingTests(reader, note),
    leaveNothing() {
      program = 'goes'
    },
    async [Symbol.asyncDispose]() {
      await kube.close()
      await nodes.close(program)
    },
  }
}

/** Reports, once, what a killed controlled test left suspended. */
function notingTests(reader: FactsReader<Facts>, note: Person['note']): FactsReader<Facts> {
  let hasNoted = false
  return {
    problem: reader.problem,
    async read(families, targets, previous, records) {
      const facts = await reader.read(families, targets, previous, records)
      if (!hasNoted) hasNoted = noteLeftByTests(facts, note)
      return facts
    },
  }
}

/** Names the CronJobs that a controlled test has suspended. @returns whether there are any */
export function noteLeftByTests({ kube }: Facts, note: Person['note']): boolean {
  const left = kube.cronJobs.filter(({ byTest }) => byTest).map(({ namespace, name }) => `${namespace}/${name}`)
  if (left.length === 0) return false
  note(
    `migrate diagnose --suspend-cronjobs has suspended these CronJobs: ${left.join(', ')}. If no test is running, resume them: migrate diagnose --restore`,
  )
  return true
}

/** The locks of a controlled test: the same as those of a run, so the two exclude each other. */
export async function locksForTest(inventory: Inventory, cluster: Connections, name: string): Promise<LockOptions> {
  const { local, ...options } = await lockOptions(inventory, name)
  return { ...options, places: lockPlaces({ inventory, ...cluster }, local, false) }
}

/** How the person or program outside takes part in a run. */
export interface Driving {
  emit: Emit
  operator: Operator
  interrupts: Interrupts
  /** `--break-lock` */
  breakNonce?: string
}

interface ConnectedRun extends AsyncDisposable {
  readonly context: Context
}

export interface RunToConnect {
  inventory: Inventory
  run: RunFiles
  file: PlanFile
  own?: RunbookFile | undefined
  /** Of a run that has taken another over. */
  succession?: { succeeds?: string; idOnNodes?: string }
  /** The later runs that its rollback undoes too, the oldest first. */
  later?: readonly RunToConnect[]
  /** Whether `rollback --to flannel` could be offered, should its rollback fall short. */
  offersFlannel?: boolean
}

/**
 * Opens a run with real connections and files.
 * @throws InputError when the plan was made for another cluster or inventory
 */
export async function connectRun(job: RunToConnect, person: Person, outside: Driving): Promise<ConnectedRun> {
  const { inventory, run, own, later = [], offersFlannel } = job
  const { plan, facts } = job.file
  const { succeeds, idOnNodes } = job.succession ?? {}
  const { breakNonce, ...driving } = outside
  refuseOtherInventory(plan, inventory)
  const fix = 'Use the version of migrate that made the plan, or make a new plan: migrate plan'
  const initialFacts = parseFacts(facts, `the facts of plan ${plan.id}`, fix)
  const locks = await lockOptions(inventory, run.runId, succeeds)
  const store = await openRunStore(inventory.stateDir, inventory.cluster.name)
  const others: ConnectedRun[] = []
  for (const one of later) others.push(await connectRun(one, person, outside))
  const backups = fileBackups(run.backupsDir)
  const found = foundValuesOf(backups, inventory, initialFacts)
  const cluster = connect(inventory, person, 'change', { ...found, logDir: run.logDir, emit: driving.emit })
  const { nodes, kube } = cluster
  const context = openRun({
    ...driving,
    ...found,
    emit(event) {
      if (event.kind === 'run-finished' || (event.kind === 'rollback-finished' && event.to === null))
        cluster.leaveNothing()
      driving.emit(event)
    },
    inventory,
    plan,
    own,
    later: others.map((one) => one.context),
    offersFlannel,
    initialFacts,
    nodes,
    kube,
    reader: cluster.reader,
    journalToRead: () => journalFile(run.journal.name),
    keepFlows: (judged) => keepFlows(run, judged),
    clock: systemClock,
    runId: run.runId,
    ...(idOnNodes && { idOnNodes }),
    journal: run.journal,
    records: run.records,
    backups,
    lostChart: lostChartOf(backups, helmsOf(initialFacts, nodes)),
    probe: outageProbe({
      nodes,
      clock: systemClock,
      folder: () => probeFolder(run),
      externalTargets: inventory.probes.externalTargets,
    }),
    locks: { ...locks, ...(breakNonce === undefined ? {} : { breakNonce }) },
  })
  const used = useLocks(store, locks.owner.nonce)
  return {
    context,
    async [Symbol.asyncDispose]() {
      await using _last = used
      // It closes last, because it may remove the nodes' program.
      await using _cluster = cluster
      for (const one of others) await one[Symbol.asyncDispose]()
    },
  }
}
