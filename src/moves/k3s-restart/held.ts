/**
 * While a run restarts K3s, it keeps K3s from undoing edits with its manifests, and from importing its image archives again.
 * It ends that afterwards, because a manifest that K3s skips would miss every upgrade of K3s.
 */
import { basename } from 'node:path'
import { z } from 'zod'
import { mustWrite, script } from '../../access/ssh/run.ts'
import { shellFile } from '../../base/shell-file.ts'
import { isOurSkip, ourSkip, packaged, skipText } from '../../cluster/k3s/manifests.ts'
import { type Hold, holdInForce, holdNeeded, needsHold } from '../../cluster/k3s/start-effects.ts'
import { bind, type Operation, type TaskContext } from '../../engine/model.ts'
import { type Facts, type FamilyName, withNode } from '../../model/facts/facts.ts'
import type { StepTable } from '../../model/steps/declare.ts'
import { minutes, onEveryNode } from '../../model/steps/step.ts'
import { waitFor } from '../../model/steps/wait-for.ts'
import type { World } from '../../model/steps/world.ts'

const holdScript = shellFile(import.meta.url, './hold.sh')
const releaseScript = shellFile(import.meta.url, './release.sh')
const dataDir = '/var/lib/rancher/k3s'

async function hold(world: World, target: string, { manifests, imports }: Hold): Promise<void> {
  const orders = [
    ...packaged.filter((path) => manifests.includes(basename(path))).map((path) => `copy=${path}`),
    ...manifests.map((name) => `skip=${name}`),
    ...(imports ? ['cache'] : []),
  ]
  await mustWrite(world.nodes.get(target), script('hold-start', holdScript, [dataDir, skipText, ...orders]), 30_000)
}

const tooEarly: Readonly<Record<string, string>> = {
  starting: 'K3s has started less than a minute ago',
  failing:
    "K3s fails to apply a manifest, and so applies all of them again. See: journalctl -u k3s -g 'process config'",
}

const release = (world: World, target: string, task: TaskContext): Promise<void> =>
  waitFor(world, task, `K3s on ${target} to have applied its manifests`, async () => {
    const releasing = script('release-start', releaseScript, [dataDir, skipText])
    const said = (await mustWrite(world.nodes.get(target), releasing, 30_000)).stdout.trim()
    return said === '' ? null : (tooEarly[said] ?? 'the answer is not understood')
  })

const shared = {
  // An edit that came after the plan is kept too.
  fingerprint: () => null,
  undoUses: z.object({ manifests: z.array(z.string().regex(/^[^/\0]+$/)), imports: z.boolean() }),
}

const summaryOf = ({ manifests, imports }: Hold, ofManifests: string, ofImports: string): string =>
  [manifests.length > 0 && `${ofManifests} ${manifests.join(', ')}`, imports && ofImports].filter(Boolean).join('; ')

const isHeld = (world: World, target: string, { manifests, imports }: Hold, task: TaskContext): Promise<void> =>
  waitFor(world, task, `K3s on ${target} to be ready for its restart`, async () => {
    const node = (await world.look(['manifests', 'archives'], [target])).nodes[target]
    if (node === undefined) return `${target} does not answer`
    const lacking = manifests.find((name) => !holdInForce(node)?.manifests.includes(name))
    if (lacking !== undefined) return `${lacking}.skip is missing`
    return imports && !node.archives?.isCached ? 'K3s has not written agent/images/.cache.json' : null
  })

const reads: readonly FamilyName[] = ['unit', 'k3s', 'manifests', 'archives', 'obstacles']

export const startHeld: Operation<Facts, World, undefined, Hold> = {
  ...shared,
  name: 'k3s.start-held',
  reads,
  diff: (facts, target) => (facts.nodes[target] ? holdNeeded(facts, facts.nodes[target]) : null),
  predict: (facts, target, change) =>
    withNode(facts, target, ({ manifests, archives }) => ({
      ...(manifests && { manifests: [...manifests, ...change.manifests.map(ourSkip)] }),
      ...(archives && change.imports && { archives: { ...archives, isCached: true, isHeld: true } }),
    })),
  render: (change) => ({
    summary: summaryOf(change, 'add a file .skip for', 'create agent/images/.cache.json'),
  }),
  apply: hold,
  verify: isHeld,
  undo: { how: 'delete these files again', run: (world, target, _change, task) => release(world, target, task) },
}

export const startReleased: Operation<Facts, World, undefined, Hold> = {
  ...shared,
  name: 'k3s.start-released',
  reads: ['manifests', 'archives'],
  diff: (facts, target) => (facts.nodes[target] ? holdInForce(facts.nodes[target]) : null),
  predict: (facts, target, { imports }) =>
    withNode(facts, target, ({ manifests, archives }) => ({
      ...(manifests && { manifests: manifests.filter((file) => !isOurSkip(file)) }),
      ...(archives && imports && { archives: { ...archives, isCached: false, isHeld: false } }),
    })),
  render: (change) => ({
    summary: summaryOf(change, 'delete the file .skip of', 'delete agent/images/.cache.json'),
  }),
  apply: (world, target, _change, task) => release(world, target, task),
  verify: (world, target, _change, task) =>
    waitFor(world, task, `the files of migrate on ${target} to be gone`, async () => {
      const node = (await world.look(['manifests', 'archives'], [target])).nodes[target]
      return node === undefined ? `${target} does not answer` : holdInForce(node) && 'some are still there'
    }),
  undo: { how: 'add these files again, before K3s restarts', run: hold },
}

export const heldSteps = {
  'start-held': {
    ...onEveryNode,
    title: 'Keep K3s from undoing your edits, and from importing its images again, when it restarts',
    why: 'At each start, K3s applies its manifests again. It also imports its image archives, and its node counts as down meanwhile.',
    operation: bind(startHeld, () => undefined),
    undoneIn: 'rest',
    effects: ['holds-manifests'],
    risk: 'until the run ends, K3s ignores changes of these manifests. A K3s from before July 2026 does not protect the images of cached archives from garbage collection',
    timeoutMs: minutes(3),
    when: needsHold,
    undoWhileDown: 'goes-on',
  },

  'start-released': {
    ...onEveryNode,
    title: 'Let K3s apply its manifests and import its images at its next start again',
    why: 'A manifest that K3s skips would miss the upgrades of K3s. Your edits stay until K3s restarts, as they would have without this run.',
    operation: bind(startReleased, () => undefined),
    undoneIn: 'ready',
    risk: 'none',
    timeoutMs: minutes(3),
    when: (facts: Facts) => needsHold(facts) || Object.values(facts.nodes).some((node) => holdInForce(node) !== null),
    undoWhileDown: 'goes-on',
  },
} satisfies StepTable
