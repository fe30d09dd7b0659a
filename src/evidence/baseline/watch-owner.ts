import { z } from 'zod'
import type { Node } from '../../access/ssh/node.ts'
import { mustRun, mustWrite, script, scriptWithInput } from '../../access/ssh/run.ts'
import { runFolder, stateFolder } from '../../access/ssh/state-folder.ts'
import { unlessThrown } from '../../base/errors.ts'
import { shellFile } from '../../base/shell-file.ts'
import { mayBeAlive, thisProcess } from '../../engine/local-lock.ts'
import { forgetProbe, stopProbe } from '../../traffic/probes/continuous.ts'

const claimScript = shellFile(import.meta.url, './claim-watch.sh')
const disclaimScript = shellFile(import.meta.url, './disclaim-watch.sh')
const listScript = shellFile(import.meta.url, './list-watches.sh')

const timeoutMs = 20_000

/** The process that watches a cluster. It is written to each node that probes for it. */
const ownerSchema = z.object({
  host: z.string(),
  bootId: z.string(),
  pid: z.int(),
  startTicks: z.int().exactOptional(),
  since: z.string(),
  /** Its units on the nodes have ended by then. */
  untilMs: z.number(),
})
export type WatchOwner = z.infer<typeof ownerSchema>

/** This process as an owner. */
export async function thisOwner(nowMs: number, untilMs: number): Promise<WatchOwner> {
  return { ...(await thisProcess()), since: new Date(nowMs).toISOString(), untilMs }
}

/** Takes the place of a run's id on the nodes. The prefix tells watches from runs. */
export const watchName = (nowMs: number, pid: number) =>
  `evidence-${new Date(nowMs).toISOString().replaceAll(/[-:.]/g, '')}-${pid}`
const isWatch = (name: string) => /^evidence-[0-9A-Za-z-]{1,60}$/.test(name)

/** Writes the owner to a node, before anything else of the watch is there. */
export async function claimWatch(node: Node, watch: string, owner: WatchOwner): Promise<void> {
  const command = scriptWithInput('claim-watch', claimScript, [runFolder(watch)], JSON.stringify(owner))
  await mustRun(node, { ...command, mode: 'write', timeoutMs })
}

/** Removes everything of a watch whose probe has stopped, with its results. */
export async function removeWatch(node: Node, watch: string): Promise<void> {
  await forgetProbe(node, watch)
  await mustWrite(node, script('disclaim-watch', disclaimScript, [runFolder(watch)]), timeoutMs)
}

/** Removes the watches of processes that were killed, and returns their names. Watches that may still run stay. */
export async function removeAbandoned(node: Node, self: WatchOwner, nowMs: number): Promise<string[]> {
  const command = script('list-watches', listScript, [stateFolder])
  const { stdout } = await mustRun(node, { ...command, mode: 'read', timeoutMs })
  const abandoned = stdout.split('\n').flatMap((line) => {
    const [name = '', text = ''] = line.split('\t')
    if (!isWatch(name)) return []
    const owner = ownerOf(Buffer.from(text, 'base64').toString('utf8'))
    return owner && owner.untilMs > nowMs && mayBeAlive(owner, self) ? [] : [name]
  })
  for (const name of abandoned) {
    await stopProbe(node, name)
    await removeWatch(node, name)
  }
  return abandoned
}

/** null: there is no owner, or it was only partly written. */
const ownerOf = (text: string): WatchOwner | null => unlessThrown(() => ownerSchema.parse(JSON.parse(text))) ?? null
