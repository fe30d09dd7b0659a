import { existsSync, mkdirSync, writeFileSync } from 'node:fs'
import { basename, dirname, resolve } from 'node:path'
import type { Command } from 'commander'
import { mustRun } from '../access/ssh/run.ts'
import { stateFolder } from '../access/ssh/state-folder.ts'
import { exitCodes, MigrateError } from '../base/errors.ts'
import { visible, visibleLines } from '../base/visible.ts'
import { bestRelease } from '../cluster/cilium/releases.ts'
import { deletionOf } from '../inventory/dead-nodes.ts'
import { findCluster } from '../inventory/init/cluster.ts'
import { checkedText, draftInventory } from '../inventory/init/draft.ts'
import { readSource } from '../inventory/init/source.ts'
import type { Inventory } from '../inventory/schema.ts'
import { paragraph, table } from '../report/table.ts'
import { moveStanding } from '../report/take-over-text.ts'
import { findMove } from '../rollback/take-over/find-move.ts'
import { commonOptions, inventoryOf, printResult } from './call.ts'
import { openForReading } from './session.ts'
import { promptSecrets, type Terminal } from './terminal.ts'

export async function init(from: string, _flags: object, self: Command): Promise<void> {
  const options = commonOptions(self)
  const { json, terminal, inventoryFile } = options

  const source = readSource(from)
  const note = (message: string) => process.stderr.write(`note: ${visibleLines(message)}\n`)
  const { nodes, hosts } = await findCluster(source, { secrets: promptSecrets(terminal), note })
  for (const host of hosts) if (host.note !== undefined) note(host.note)

  const isNew = !existsSync(inventoryFile)
  const draft = (lacksBtf: boolean) =>
    checkedText(
      draftInventory(clusterName(inventoryFile), nodes, hosts, (cluster) => bestRelease({ ...cluster, lacksBtf })),
      nodes,
    )
  if (isNew) write(inventoryFile, draft(false))
  const inventory = inventoryOf(options, true)
  const absent = nodes.filter(({ name }) => !inventory.nodes.some((node) => node.name === name))
  const { tried, lacksBtf, standing } = await tryAll(inventory, terminal)
  // Kubernetes does not know that of a kernel, and the nodes can be asked only with an inventory.
  if (isNew && lacksBtf) writeFileSync(inventoryFile, draft(true))
  printResult(
    json,
    { kind: 'inventory', file: inventory.file, isNew, nodes: tried, ...(standing && { move: standing }) },
    () => resultText(inventoryFile, isNew, tried, standing, terminal),
  )
  for (const { name } of absent) note(`the cluster has the node ${name}, which is missing from ${inventoryFile}`)
  for (const node of nodes.filter(({ ready }) => !ready))
    note(`${node.name} is not Ready. If it is gone for good: ${deletionOf(node, nodes)}`)
  if (tried.some(({ problem }) => problem !== null)) process.exitCode = exitCodes.failed
}

/** The folder's name, as people call their cluster. */
function clusterName(file: string): string {
  const folder = basename(dirname(resolve(file)))
  return /^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$/.test(folder) ? folder : 'k3s'
}

function write(file: string, text: string): void {
  mkdirSync(dirname(resolve(file)), { recursive: true })
  writeFileSync(file, text, { flag: 'wx', mode: 0o644 })
}

interface Tried {
  name: string
  role: string
  address: string
  /** null: ssh works, and gives root. */
  problem: { message: string; next?: string } | null
}

/** `standing`: of a move in place that is under way. */
async function tryAll(
  inventory: Inventory,
  terminal: Terminal,
): Promise<{ tried: Tried[]; lacksBtf: boolean; standing: string | null }> {
  await using cluster = openForReading(inventory, terminal)
  const argv = [
    'sh',
    '-c',
    '[ -e /sys/kernel/btf/vmlinux ] || echo no-btf; [ ! -d "$0" ] || echo used',
    stateFolder,
  ] as const
  let [lacksBtf, isUsed] = [false, false]
  const tried = await Promise.all(
    inventory.nodes.map(async ({ name, role, address }) => {
      try {
        const { stdout } = await mustRun(cluster.nodes.get(name), { argv, mode: 'read', timeoutMs: 30_000 })
        lacksBtf ||= stdout.includes('no-btf')
        isUsed ||= stdout.includes('used')
        return { name, role, address, problem: null }
      } catch (error) {
        if (!(error instanceof MigrateError)) throw error
        const { next } = error.context
        return { name, role, address, problem: { message: error.message, ...(next === undefined ? {} : { next }) } }
      }
    }),
  )
  const move = isUsed && tried.every(({ problem }) => problem === null) ? await findMove(cluster) : null
  return { tried, lacksBtf, standing: move && moveStanding(move) }
}

function resultText(
  file: string,
  isNew: boolean,
  tried: readonly Tried[],
  standing: string | null,
  terminal: Terminal,
): string[] {
  const rows = tried.map(({ name, role, address, problem }) =>
    [name, role, address, problem === null ? 'ssh works' : 'ssh fails'].map(visible),
  )
  const problems = tried.flatMap(({ problem }) => problem ?? [])
  return [
    ...table(rows, terminal.width),
    '',
    ...problems.flatMap(({ message, next }) => [
      visible(message),
      ...(next === undefined ? [] : [`  next: ${visible(next)}`]),
      '',
    ]),
    isNew ? `Wrote ${file}.` : `${file} existed already. It was not changed.`,
    ...(problems.length > 0
      ? ['When SSH works on every node, run this command again.']
      : standing === null
        ? ['To check whether the cluster is ready for a migration: migrate preflight']
        : [
            ...paragraph(visible(`A move is ${standing}.`), terminal.width),
            'To continue the move from this machine: migrate resume (or: migrate rollback)',
          ]),
  ]
}
