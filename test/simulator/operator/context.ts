import { foundValuesOf } from '../../../src/changes/release/real-values.ts'
import type { EngineEvent } from '../../../src/engine/events.ts'
import type { Plan } from '../../../src/engine/model.ts'
import type { Operator } from '../../../src/engine/operator.ts'
import type { RunContext } from '../../../src/engine/session.ts'
import type { Inventory } from '../../../src/inventory/schema.ts'
import type { Facts } from '../../../src/model/facts/facts.ts'
import type { World } from '../../../src/model/steps/world.ts'
import { type ClusterAccess, clusterReader, openRun } from '../../../src/run/open-run.ts'
import type { RunbookFile } from '../../../src/run/runbook-file.ts'
import { attemptFromOutside, lanMachine, overLine } from '../cluster/reach.ts'
import type { Disk } from './disk.ts'
import { simulatedProbe } from './probe.ts'
import type { OperatorProcess } from './process.ts'
import { simulatedBackups, simulatedJournal, simulatedLock, simulatedRecords, traced } from './store.ts'

/** What a run is made of besides its world. */
export interface RunOf {
  inventory: Inventory
  plan: Plan
  facts: Facts
  runId: string
  own?: RunbookFile
}

/** Confirms every step, and accepts drift or stops at it. */
export const unattended = (drift: 'accept' | 'stop'): Operator => ({
  confirm: async () => 'go',
  drift: async () => drift,
})

/** What a baseline has recorded, on a cluster whose LAN has a machine. */
const flowsToLan = {
  cronJobs: {},
  flows: [
    {
      client: { kind: 'workload', name: 'other/client' },
      server: { kind: 'network', name: '10.77.0.0/24' },
      host: lanMachine.address,
      port: lanMachine.port,
      protocol: 'tcp',
      answered: true,
    },
  ],
}

export const accessOf = (process: OperatorProcess, inventory: Inventory): ClusterAccess => ({
  inventory,
  nodes: { ...process.nodes, names: inventory.nodes.map(({ name }) => name) },
  kube: process.kube,
  clock: process.clock,
  storedBaseline: async () => process.simulation.baseline,
  storedFlows: async () => process.simulation.state.lan && flowsToLan,
})

export const readerOf = (process: OperatorProcess, inventory: Inventory, ofRun = {}) =>
  clusterReader({ ...accessOf(process, inventory), ...ofRun }, async (address, port) =>
    overLine(process.simulation.state, attemptFromOutside(process.simulation.state, address, port)),
  )

/** A run of the product. Everything it acts on belongs to the simulated process. */
export function contextOf(
  process: OperatorProcess,
  { inventory, plan, facts, runId, own }: RunOf,
  disk: Disk,
  operator: Operator,
  emit: (event: EngineEvent) => void = () => undefined,
  others: { later?: RunContext<Facts, World>[]; offersFlannel?: boolean } = {},
): RunContext<Facts, World> {
  const access = accessOf(process, inventory)
  const host = `laptop-of-${process.operator}`
  const backups = simulatedBackups(process, disk)
  const found = foundValuesOf(backups, inventory, facts)
  const context = openRun({
    ...access,
    ...found,
    ...others,
    runId,
    plan,
    own,
    initialFacts: facts,
    journal: simulatedJournal(process, disk),
    journalToRead: () => simulatedJournal(process, disk),
    records: simulatedRecords(process, disk),
    reader: readerOf(process, inventory, found),
    backups,
    probe: simulatedProbe(process, disk, access.nodes.names),
    operator,
    interrupts: { stop: process.stop.signal, abort: process.abort.signal },
    locks: {
      local: simulatedLock(process, disk),
      owner: {
        nonce: `nonce-${process.id}`,
        runId,
        cluster: inventory.cluster.name,
        user: process.operator,
        host,
        pid: process.id,
        bootId: 'boot',
        since: new Date(process.clock.nowMs()).toISOString(),
      },
      // Processes of one operator follow each other here. Another operator's process is on a machine that cannot be asked.
      endedRuns: new Set(),
      mayBeAlive: (holder) => holder.host !== host,
    },
    emit,
  })
  const places = context.locks.places.map((place) => traced(process, place))
  return { ...context, locks: { ...context.locks, places } }
}
