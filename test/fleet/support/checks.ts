/** What must hold of a fleet at rest, whatever has happened to it. Read from the clusters and their journals. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { parseHTML } from 'linkedom'
import { expect } from 'vitest'
import type { FleetStatus } from '../../../src/fleet/status.ts'
import { openCluster } from '../../../src/index.ts'
import { tokenText } from '../../simulator/cluster/make.ts'
import type { SimulatedFleet } from './fleet.ts'
import { historyOf, marksOf } from './history.ts'

export const changesOf = (fleet: SimulatedFleet, name: string) =>
  historyOf(fleet.inventoryOf(name)).flatMap(({ change, atMs }) => (change ? { ...change, atMs } : []))

/** Each change came from the process that had the node's lock, and no two runs took turns. */
export function expectOneAtATime(fleet: SimulatedFleet, name: string): void {
  const changes = changesOf(fleet, name)
  expect(
    changes.filter(({ pid, lockPid }) => pid !== lockPid),
    name,
  ).toEqual([])
  const turns = changes.map(({ connection }) => connection).filter((one, at, all) => one !== all[at - 1])
  expect(turns, name).toEqual([...new Set(turns)])
}

export async function expectTruth(fleet: SimulatedFleet): Promise<FleetStatus> {
  const { stdout, stderr } = await fleet.fleet('status', '--json', '--html', 'fleet.html')
  expect(stderr).toBe('')
  const status: FleetStatus = JSON.parse(stdout)
  const { document } = parseHTML(readFileSync(join(fleet.folder, 'fleet.html'), 'utf8'))
  const rows = new Map(
    [...document.querySelectorAll('#clusters tbody tr')].map((row) => [row.firstChild?.textContent, row]),
  )
  expect(rows.size).toBe(status.clusters.length)
  for (const { name, state, reason, run, planId } of status.clusters) {
    const inventory = fleet.inventoryOf(name)
    const { runs } = await openCluster(inventory).status()
    const own = runs.filter((one) => one.planId === planId)
    expect(own.length, `${name} has one run of its plan at most`).toBeLessThanOrEqual(1)
    const [journal] = own
    const { runId, checkpoints, stands, hasChanges, changedAt } = journal ?? {}
    const summary = journal
      ? { id: runId, checkpoint: checkpoints?.at(-1) ?? null, stands, hasChanges, changedAt }
      : null
    expect(run, name).toEqual(summary)
    expect(state === 'moved', name).toBe(journal?.finished === 'done')
    const marks = marksOf(inventory)
    const nodes = readFileSync(inventory, 'utf8').match(/role:/g)?.length ?? 0
    if (state === 'moved') expect(marks.length, name).toBe(3 * nodes)
    if (state === 'rolled-back' || !hasChanges) expect(marks, name).toEqual([])
    if (state === 'held') expect(rows.get(name)?.textContent, name).toContain(reason ?? 'a reason')
    expect(rows.get(name)?.getAttribute('data-state'), name).toBe(state)
    expectOneAtATime(fleet, name)
  }
  return status
}

/** The backups have the token, and the database has nothing of them. */
export async function expectNoSecret(fleet: SimulatedFleet, name: string): Promise<void> {
  const [run] = (await openCluster(fleet.inventoryOf(name)).status()).runs
  const config = readFileSync(join(run?.dir ?? '', 'backups/s1/files/etc/rancher/k3s/config.yaml'), 'utf8')
  expect(config).toContain(tokenText)
  const dump = await fleet.postgres.dump()
  expect(dump).toContain(run?.runId)
  for (const text of ['s3cret-token', 'write-kubeconfig-mode', 'KUBE-ROUTER']) expect(dump).not.toContain(text)
}

export async function planAndApprove(fleet: SimulatedFleet): Promise<void> {
  expect(await fleet.fleet('plan')).toMatchObject({ code: 0 })
  for (const { id, unapproved } of (await fleet.status()).groups)
    if (unapproved > 0) expect(await fleet.fleet('approve', id, '--yes')).toMatchObject({ code: 0 })
}
