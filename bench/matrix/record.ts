import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { mustRun } from '../../src/base/program.ts'
import type { Lab } from '../../src/lab/lab.ts'
import { ipv6Of } from '../../src/lab/layout.ts'
import { type Aim, aimOf, lookupOf, roleOf, routeMarks } from './aim.ts'
import { idOf } from './cells.ts'
import { nodesOf, readCluster } from './cluster.ts'
import { type Exchange, exchange } from './exchange.ts'
import { cellsOf, outcomeOf, type Recording } from './outcome.ts'

/** Among two pods, a Service without affinity would seem to stick once in 2,048 cells. */
const stickyConnections = 12
/** Only kernels answer the cells, and TCP repeats a SYN after a second. CoreDNS may have to wait for a core. */
const waitMs = { cells: 2_000, names: 5_000 }
/** The kernel's own range: Cilium's masquerading treats lower ports differently. */
const sourcePorts = { first: 32_768, count: 28_232 }

/**
 * Each exchange gets a source port that the last recordings did not use. Otherwise it could follow their entries in
 * conntrack, or in Cilium's tables, and not the rules of today.
 */
function withFreshPorts(lab: Lab, aims: readonly Aim[]): Exchange[] {
  const file = join(lab.stateDir, 'matrix-ports-used')
  const before = existsSync(file) ? Number(readFileSync(file, 'utf8')) : 0
  const used = { TCP: before, UDP: before, ICMP: before, DNS: before }
  const exchanges = aims.map((aim) => ({
    ...aim,
    sourcePort: sourcePorts.first + (used[aim.protocol]++ % sourcePorts.count),
  }))
  writeFileSync(file, String(Math.max(...Object.values(used))))
  return exchanges
}

/** Meanwhile the client outside routes marked packets through a node, as a LAN does that has a route to the cluster. */
async function withRoutes<Value>(lab: Lab, work: () => Promise<Value>): Promise<Value> {
  const ip = async (verb: 'add' | 'delete') => {
    await inFamily(verb, '-4', String)
    if (lab.isDualStack) await inFamily(verb, '-6', ipv6Of)
  }
  const inFamily = (verb: string, family: string, own: (address: string) => string) => {
    const lines = nodesOf(lab).flatMap(([role, { address }]) => [
      `rule ${verb} fwmark ${routeMarks[role]} lookup ${routeMarks[role]}`,
      `route replace default via ${own(address)} table ${routeMarks[role]}`,
    ])
    return mustRun(['ip', '-n', lab.operatorNamespace, family, '-batch', '-'], { stdin: `${lines.join('\n')}\n` })
  }
  await ip('add')
  try {
    return await work()
  } finally {
    await ip('delete')
  }
}

/** Tries every cell once, on a lab that has the workload of workload.ts. */
export async function record(lab: Lab, { ipv6 = false } = {}): Promise<Recording> {
  const { places, addresses, cluster, tunnelPort } = await readCluster(lab, ipv6)
  const cells = cellsOf(cluster)
  const send = (aims: readonly Aim[], ms: number) =>
    withRoutes(lab, () => exchange(places, withFreshPorts(lab, aims), ms))

  const lookups = new Map(
    cells.flatMap((cell) => lookupOf(cell, addresses) ?? []).map((aim) => [JSON.stringify(aim), aim]),
  )
  const answers = await send([...lookups.values()], waitMs.names)
  const found = new Map([...lookups.keys()].map((key, at) => [key, answers[at]?.found]))

  const tries = cells.map((cell) => {
    const [aim, lookup] = [aimOf(cell, addresses), lookupOf(cell, addresses)]
    const isNamed = lookup === undefined || found.get(JSON.stringify(lookup)) === aim.address
    const count = cell.affinity === 'none' ? 1 : stickyConnections
    return { cell, aims: Array<Aim>(isNamed ? count : 0).fill(aim) }
  })
  // A pod's connections to itself come last, and alone: with Cilium 1.20 the next packet skips policies, whichever cell it is of.
  const batches = [false, true].map((isLast) => tries.filter(({ cell }) => (cell.from === 'the pod itself') === isLast))
  const sent = batches.flat().flatMap(({ aims }) => aims)
  const first: Awaited<ReturnType<typeof send>> = []
  for (const batch of batches)
    first.push(
      ...(await send(
        batch.flatMap(({ aims }) => aims),
        waitMs.cells,
      )),
    )
  // Masquerading chooses the port by chance, and Cilium's rules leave answers to this one untranslated (docs/reference/traffic.md).
  const isUnlucky = (at: number) => first[at]?.sourcePort === tunnelPort && sent[at]?.protocol === 'UDP'
  const unlucky = sent.filter((_, at) => isUnlucky(at))
  const again = unlucky.length === 0 ? [] : await send(unlucky, waitMs.cells)
  const results = first.flatMap((result, at) => (isUnlucky(at) ? again.splice(0, 1) : result))
  const outcomes = batches
    .flat()
    .map(({ cell, aims }) => [
      idOf(cell),
      outcomeOf(results.splice(0, aims.length), (address) => roleOf(address, cell, addresses)),
    ])
  return { cluster, cells: Object.fromEntries(outcomes) }
}
