/** The keeper of a node: a systemd service that holds the routes, and switches back when nobody confirms a switch. */

import { isDeepStrictEqual } from 'node:util'
import { z } from 'zod'
import { programDigests } from '../../access/program/builds.ts'
import { mustRun, script } from '../../access/ssh/run.ts'
import { FailedError } from '../../base/errors.ts'
import { shellFile } from '../../base/shell-file.ts'
import { flannelAbsent } from '../../changes/cleanup/flannel.ts'
import { recreateAgents } from '../../changes/release/agents-restarted.ts'
import { hasCiliumPods, hasStrayPods } from '../../cluster/cilium/carried-pods.ts'
import { routingProblem } from '../../cluster/cilium/health.ts'
import { runsFlannel } from '../../cluster/k3s/facts.ts'
import type { Operation, TaskContext } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { readTogether } from '../../model/steps/shared-reads.ts'
import { waitFor } from '../../model/steps/wait-for.ts'
import type { World } from '../../model/steps/world.ts'
import { adoptAll, adoptingConflist } from './adopted.ts'
import { handoverOf, type Network, withHandover } from './facts.ts'
import { joinerKey } from './joiner-taint.ts'
import {
  asRoutedNow,
  flannelRoutes,
  type Layout,
  layoutSchema,
  pinnedRoutesText,
  routerOf,
  standByRequest,
} from './layout.ts'
import { type Telling, tell } from './program.ts'
import type { Given } from './requests.ts'
import { switchAgain } from './switch-together.ts'
import { unlikeFlannel } from './way-back-tried.ts'

/*
 * The keeper sleeps until something changes. It asks the API every second while a lease holds, and in a run of 0.12.0
 * or earlier. With iptables-legacy, which tells nobody of a change, and while something fails, it looks every 1 to 3 s.
 */

const readKeeper = shellFile(import.meta.url, './read-keeper.sh')
const timeoutMs = 60_000

/** What the node has found of this release comes back with the keeper: a later switch must not trust a table that differs. */
const keeperSchema = layoutSchema.extend({ tried: z.string().exactOptional() })
type Keeper = z.infer<typeof keeperSchema>

/**
 * Replaces a keeper and a CNI plugin that another release has left on the node. The node stays on its network.
 * @param pluginFolder where K3s had its CNI plugins when the run was planned, if that is known
 * @returns whether it had one
 */
export async function renewKeeper(world: Telling, target: string, pluginFolder?: string): Promise<boolean> {
  const command = script('read-keeper', readKeeper, [])
  const { stdout } = await mustRun(world.nodes.get(target), { ...command, mode: 'read', timeoutMs })
  if (['none', ...Object.values(programDigests)].includes(stdout.trim())) return false
  await tell(world, target, 'take-over', { pluginFolder: pluginFolder ?? '/opt/cni/bin' }, timeoutMs)
  return true
}

async function standBy(world: World, target: string, keeper: Keeper, network: Network, task: TaskContext) {
  await tell(world, target, 'stand-by', standByRequest(keeper, network, keeper.tried), task.remainingMs())
}

export async function standDown(world: World, target: string, request: Given<'stand-down'>): Promise<void> {
  await tell(world, target, 'stand-down', request, timeoutMs)
  await mustBeGone(world, target)
}

const leaving = (layout: Layout, network: Network): Given<'stand-down'> => ({
  network,
  pluginFolder: layout.pluginFolder,
  routes: flannelRoutes(layout),
})

async function mustBeGone(world: World, target: string): Promise<void> {
  if (handoverOf(await world.look(['handover'], [target]), target) !== null)
    throw new FailedError(`${target} still has files of the service cni-migrate-handover`, { host: target })
}

/** A node that can't read the decision would go back to flannel while the others stay on Cilium. */
const readsDecision = (world: World, target: string, task: TaskContext): Promise<void> =>
  waitFor(world, task, `${target} to read the ConfigMap cni-migrate-handover`, async () => {
    await tell(world, target, 'ask', {}, timeoutMs)
    return null
  })

const digestLines = Object.entries(programDigests)
  .map(([architecture, digest]) => `${architecture} ${digest}\n`)
  .join('')

export const standingBy: Operation<Facts, World, Layout | null, Layout> = {
  name: 'handover.standing-by',
  reads: ['kube'],
  // Always: a keeper that runs may lack the routes to a node that has joined.
  diff: (_facts, _target, layout) => layout,
  predict: (facts, target) =>
    withHandover(facts, target, {
      keeperRuns: true,
      network: 'flannel',
      decision: 'flannel',
      committed: false,
      adoptsPods: false,
      bridged: [],
      tunnels: {},
    }),
  fingerprint: ({ own, others, mtu, gateways }) => ({ own, others: [...others], mtu, ...(gateways && { gateways }) }),
  render: (layout) => ({
    summary: `start cni-migrate-handover.service; pin flannel's routes; give Cilium's router ${routerOf(layout.own)}`,
    notes: [
      "at a switch of networks, flannel's netlink socket in K3s gets a larger buffer: K3s crashes if that overflows",
      'until the pods are adopted, K3s and system.slice get four times their CPU weight',
      `while Cilium carries the pods, a node that joins gets the taint ${joinerKey}, with a label and an Event`,
    ],
    diffs: [
      { subject: 'routes', before: null, after: pinnedRoutesText(layout, 'flannel') },
      { subject: "the SHA-256 of the service's program", before: null, after: digestLines },
    ],
  }),
  async apply(world, target, layout, task) {
    const node = (await world.look(['network'], [target])).nodes[target]
    const unlike = node && unlikeFlannel(node, layout)
    if (unlike) throw new FailedError(`${unlike}. No route was changed on ${target}`, { host: target })
    await standBy(world, target, layout, 'flannel', task)
  },
  verify: (world, target, _layout, task) => readsDecision(world, target, task),
  renewal: {
    of: 'the keeper service (cni-migrate-handover)',
    run: (world, target, { pluginFolder }) => renewKeeper(world, target, pluginFolder),
  },
  undoUses: layoutSchema,
  undo: {
    how: "restore flannel's own routes, and remove the service, its files and the pinned routes",
    run: (world, target, layout) => standDown(world, target, leaving(layout, 'flannel')),
  },
}

/**
 * Up to 0.17.2, a second run started keepers on a cluster that had moved. They made flannel's bridge and routed the pods to it.
 * `cilium_host` is the agent's there, and that release's rollback has deleted it. A new agent makes it again, with its routes.
 */
export const standingByWithoutFlannel: typeof standingBy = {
  ...standingBy,
  undo: {
    how: "remove the service, its routes and flannel's bridge, and restart Cilium's agent",
    async run(world, target, layout, task) {
      // Only a switch takes off the filters that lead the pods' packets past Cilium.
      await standBy(world, target, layout, 'cilium', task)
      await standDown(world, target, leaving(layout, 'cilium'))
      const left = flannelAbsent.diff(await world.look(['network', 'cni'], [target]), target, undefined)
      if (left !== null) await flannelAbsent.apply(world, target, { links: left.links, paths: [] }, task)
      await recreateAgents(world, [target], task)
    },
  },
}

export const stoodDown: Operation<Facts, World, Layout | null, Keeper> = {
  name: 'handover.stood-down',
  reads: ['handover', 'kube'],
  diff(facts, target, layout) {
    const handover = handoverOf(facts, target)
    if (handover === null || layout === null) return null
    const lines = Object.entries(handover.tried ?? {}).flatMap(([what, said]) => said.map((one) => `${what} ${one}`))
    return lines.length === 0 ? layout : { ...layout, tried: lines.join('\n') }
  },
  predict: (facts, target) => withHandover(facts, target, null),
  // Other nodes come and go.
  fingerprint: ({ own }) => own,
  render: () => ({ summary: 'remove cni-migrate-handover.service, its CNI plugin, its files and the pinned routes' }),
  async apply(world, target, layout, task) {
    const mode = layout.backend === 'host-gw' ? 'native' : 'tunnel'
    const problem = async () => routingProblem(await world.look(['network']), mode, world.inventory.cilium.tunnelPort)
    await waitFor(world, task, "Cilium's own routes", () => readTogether(world, task, 'the routes of all', problem))
    // An agent writes its configuration a moment after it is ready.
    await waitFor(world, task, `the service cni-migrate-handover to be removed from ${target}`, async () => {
      await standDown(world, target, leaving(layout, 'cilium'))
      return null
    })
  },
  verify: mustBeGone,
  undoUses: keeperSchema,
  undo: {
    how: 'install the service and its CNI plugin again, and pin the routes to Cilium',
    async run(world, target, layout, task) {
      const node = (await world.look(['network', 'cni-dirs', 'handover'], [target])).nodes[target]
      const isAstray = node !== undefined && hasStrayPods(node)
      // One that was down has booted with flannel since.
      const isBack = node !== undefined && runsFlannel(node) && !hasCiliumPods(node) && !isAstray
      const standing = standByRequest(layout, isBack ? 'flannel' : 'cilium', layout.tried)
      const ciliumRoutes = asRoutedNow(standing.ciliumRoutes, layout, node?.network.routes ?? [])
      const trial = !isDeepStrictEqual(ciliumRoutes, standing.ciliumRoutes) && { trialRoutes: standing.ciliumRoutes }
      await tell(world, target, 'stand-by', { ...standing, ciliumRoutes, ...trial }, task.remainingMs())
      const request = { pluginFolder: layout.pluginFolder, configuration: adoptingConflist }
      await tell(world, target, 'plug-in', request, timeoutMs)
      if (!isAstray) return
      await waitFor(world, task, `every pod of ${target} to have its endpoint`, async () => {
        const waiting = await adoptAll(world, target, 'adopt', task)
        await switchAgain(world, target)
        return waiting
      })
    },
  },
}
