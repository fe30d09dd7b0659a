/**
 * What a node was before the move, as far as a rollback needs it and the node no longer shows it. Each node keeps its own, so that any
 * machine can take the move over. What an agent says here is applied to that agent alone.
 */
import { z } from 'zod'
import { readFile, removeFile, writeFileAtomic } from '../../access/ssh/files.ts'
import type { Node } from '../../access/ssh/node.ts'
import { stateFolder } from '../../access/ssh/state-folder.ts'
import { FailedError, unlessThrown } from '../../base/errors.ts'
import { parseJson } from '../../base/nesting.ts'
import { purgeOf } from '../../changes/cleanup/purge.ts'
import { backendNames } from '../../cluster/flannel/network.ts'
import { hasImage } from '../../cluster/pods/images-present.ts'
import type { Operation, TaskContext } from '../../engine/model.ts'
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'
import { pathSchema, runIdSchema } from '../../model/facts/names.ts'
import type { World } from '../../model/steps/world.ts'
import { moveStartSchema } from '../drift/move-start.ts'

export const originFile = `${stateFolder}/origin.json`
const mostBytes = 1_000_000

const flag = (value: z.ZodType<string>) =>
  z.object({ value, from: z.union([z.literal('default'), pathSchema]) }).exactOptional()

/** Not strict: a later release may keep more. */
const originSchema = z.object({
  format: z.literal(1),
  sysctls: z.record(z.string().regex(/^[\w.-]{1,100}$/), z.string().regex(/^[\w\t ,.-]{0,4096}$/)),
  /** In the folders of CNI configurations and plugins. */
  cniFiles: z.array(z.string()),
  /** Of those that the move needs. */
  lackedImages: z.array(z.string().regex(/^\w[\w./:@-]{0,500}$/)),
  cni: z.object({ confDir: pathSchema, binDir: pathSchema }),
  /** Only servers have them. */
  flags: z.object({
    'flannel-backend': flag(z.enum([...backendNames, 'none'])),
    'disable-network-policy': flag(z.enum(['true', 'false'])),
  }),
  hadKubeRouter: z.boolean(),
  /** Only servers have it, and none on which an earlier release began the move. */
  moveStart: moveStartSchema.exactOptional(),
  /** A rollback has written the file again, after the move had deleted it. */
  isRollingBack: z.literal(true).exactOptional(),
})
export type Origin = z.infer<typeof originSchema>

/** These come and go with pods. */
export const isOfPod = (path: string): boolean => path.startsWith('/var/lib/cni/')

/** @param node before the move */
export function originOf(node: NodeFacts, images: readonly string[]): Origin {
  const { 'flannel-backend': backend, 'disable-network-policy': policies } = node.k3s.flags
  return {
    format: 1,
    sysctls: node.kernel?.sysctls ?? {},
    cniFiles: Object.keys(node.cni.files).filter((path) => !isOfPod(path)),
    lackedImages: images.filter((image) => !hasImage(node.images, image)),
    cni: node.k3s.cni,
    flags: {
      ...(backend && { 'flannel-backend': backend }),
      ...(policies && { 'disable-network-policy': policies }),
    },
    hadKubeRouter: purgeOf(node, 'kube-router') !== null,
  }
}

/** A record that `readOrigin` would refuse must not stop a take-over. Without one, its rollback says what it can't check. */
export function withMoveStart(origin: Origin, start: unknown): Origin {
  const { data: moveStart } = moveStartSchema.safeParse(start)
  const fits = moveStart !== undefined && Buffer.byteLength(JSON.stringify(moveStart)) < mostBytes / 2
  return fits ? { ...origin, moveStart } : origin
}

const keptSchema = originSchema.extend({
  /** By which nodes know the run's guards and probes. */
  runId: runIdSchema.optional().catch(undefined),
  /** On a server, from a rollback: the origins of the other nodes, for one that misses that rollback and so gets none. */
  others: z.record(z.string(), originSchema).optional().catch(undefined),
})
export type KeptOrigin = z.infer<typeof keptSchema>

/** null: the node has none. @throws FailedError for one that migrate did not write */
export async function readOrigin(node: Node): Promise<KeptOrigin | null> {
  const file = await readFile(node, originFile)
  if (file === null) return null
  const refusal = (why: string) =>
    new FailedError(`${node.name}: ${originFile} was not written by migrate: ${why}. Nothing was changed`, {
      host: node.name,
      next: `Find out who has changed that file. To continue the move without that file, delete it on ${node.name}: docs/recovery.md#from-another-machine`,
    })
  if (file.bytes.length > mostBytes) throw refusal('it is too large')
  const value = unlessThrown(() => parseJson(Buffer.from(file.bytes).toString()))
  if (value === undefined) throw refusal('it is not JSON')
  const { data, error } = keptSchema.safeParse(value)
  if (data !== undefined) return data
  throw refusal(`${error.issues[0]?.path.slice(0, 2).join('.').slice(0, 80)} has an invalid value`)
}

async function keep({ nodes }: World, target: string, origin: KeptOrigin, { runId }: TaskContext): Promise<void> {
  const expectedSha256Before = (await readFile(nodes.get(target), originFile))?.sha256 ?? null
  const bytes = Buffer.from(`${JSON.stringify({ ...origin, runId })}\n`)
  await writeFileAtomic(nodes.get(target), originFile, bytes, { mode: 0o600, uid: 0, gid: 0, expectedSha256Before })
}

async function remove({ nodes }: World, target: string): Promise<void> {
  const file = await readFile(nodes.get(target), originFile)
  if (file !== null) await removeFile(nodes.get(target), originFile, file.sha256)
}

/** The node checks the digest of what it writes and removes. */
const common = {
  reads: [],
  diff: (_facts: Facts, _target: string, origin: Origin | null) => origin,
  predict: (facts: Facts) => facts,
  fingerprint: () => originFile,
  verify: async () => {},
}

export const originKept: Operation<Facts, World, Origin | null, Origin> = {
  ...common,
  name: 'origin.kept',
  render: () => ({ summary: `write ${originFile}` }),
  apply: keep,
  undo: { how: `delete ${originFile}`, run: remove },
}

/** @param othersFor the origins that this node keeps for other nodes */
export const originGone = (
  othersFor: (target: string) => Record<string, Origin>,
): Operation<Facts, World, Origin | null, Origin> => ({
  ...common,
  name: 'origin.gone',
  render: () => ({ summary: `delete ${originFile}` }),
  apply: remove,
  undo: {
    how: `write ${originFile} again`,
    run(world, target, origin, task) {
      const others = othersFor(target)
      const fits = Buffer.byteLength(JSON.stringify(others)) < mostBytes / 4
      return keep(world, target, { ...origin, isRollingBack: true, ...(fits && { others }) }, task)
    },
  },
})
