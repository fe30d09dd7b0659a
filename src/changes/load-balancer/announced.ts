/**
 * Who answers ARP for the addresses. One program stops before the other begins. Both run all the while and only their settings
 * change, because a speaker takes seconds to stop and to start. Every node serves every address, so a client that knows a node's MAC
 * address notices nothing.
 */
import type { KubeApi, KubeObject } from '../../access/kube/api.ts'
import { FailedError, messageOf } from '../../base/errors.ts'
import { valueAt } from '../../cluster/values/value-checks.ts'
import type { Operation, TaskContext } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { firstFew } from '../../model/steps/finding.ts'
import { HopelessError, waitFor } from '../../model/steps/wait-for.ts'
import type { World } from '../../model/steps/world.ts'
import { type Layout, policiesFor } from './layout.ts'
import { ciliumOperator, formerAnnotation, kinds, type Named, titleOf } from './names.ts'
import { areThere, asCreated, createAll, deleteAll, policyObjects, withCreated } from './objects.ts'
import { readAnnounced, readServices } from './read.ts'
import { existing, type Switched, switchOff, switchOn } from './switched.ts'

/*
 * Read in MetalLB 0.15.3: a speaker follows a changed advertisement at once, and deletes its ServiceL2Status after it
 * has stopped answering. One that has just started knows only itself, so two can answer.
 *
 * Read in Cilium 1.19.4: agents elect a node for each Service, wherever its pods are, so two Services with one address
 * can get two nodes. The winner sends one gratuitous ARP, and stops answering when its policy is deleted.
 */

interface AnnouncedChange {
  /** MetalLB's. */
  advertisements: Switched[]
  policies: KubeObject[]
  /** Those for which a node must win a lease. */
  services: Named[]
}

const leasePrefix = 'cilium-l2announce-'
const leaseOf = ({ namespace, name }: Named): string => `${leasePrefix}${namespace}-${name}`

const leasesOf = async (kube: KubeApi): Promise<KubeObject[]> =>
  (await kube.list(kinds.lease, { namespace: ciliumOperator.namespace })).filter(({ metadata }) =>
    metadata.name.startsWith(leasePrefix),
  )

const heldLeases = async (kube: KubeApi): Promise<string[]> =>
  (await leasesOf(kube)).filter((lease) => valueAt(lease, 'spec.holderIdentity')).map(({ metadata }) => metadata.name)

/**
 * As `waitFor`, but briefly, because nobody announces meanwhile. Both programs send about ten requests a second, and two for a Service.
 * @returns what is still wrong in the end, or null
 */
async function leftAfterWaiting(
  world: World,
  { services }: AnnouncedChange,
  task: TaskContext,
  what: string,
  problem: () => Promise<string | null>,
): Promise<string | null> {
  const untilMs = world.clock.nowMs() + 10_000 + 200 * services.length
  let left: string | null = 'the API did not answer'
  const isOver = () => world.clock.nowMs() >= untilMs
  const look = async () => {
    if (isOver()) return null
    left = await problem()
    return left
  }
  await waitFor(world, task, what, look, 50)
  return left
}

const listedOrNull = (start: string, items: readonly string[]): string | null =>
  items.length === 0 ? null : `${start} ${firstFew(items)}`

async function withoutLease(kube: KubeApi, { services }: AnnouncedChange): Promise<string | null> {
  const held = new Set(await heldLeases(kube))
  const open = services.filter((service) => !held.has(leaseOf(service))).map(titleOf)
  const there = new Set(open.length === 0 ? [] : (await readServices(kube)).map(titleOf))
  return listedOrNull(
    'no node announces',
    open.filter((title) => there.has(title)),
  )
}

async function toCilium(world: World, change: AnnouncedChange, task: TaskContext): Promise<void> {
  const { kube } = world
  await Promise.all(change.advertisements.map((one) => switchOff(kube, one)))
  const stillAnnounced = await leftAfterWaiting(world, change, task, 'MetalLB to stop announcing', async () =>
    change.advertisements.length === 0 ? null : listedOrNull('MetalLB still announces', await readAnnounced(kube)),
  )
  if (stillAnnounced !== null)
    throw new HopelessError(stillAnnounced, {
      next: 'see which speaker still announces: kubectl get servicel2statuses -A',
    })
  await createAll(kube, change.policies)
  const missing = await leftAfterWaiting(world, change, task, 'Cilium to announce', () => withoutLease(kube, change))
  if (missing !== null)
    throw new HopelessError(missing, {
      next: 'read why: kubectl -n kube-system logs -l k8s-app=cilium --tail=-1 | grep l2-announcer',
    })
}

/** MetalLB's controller judges every change of an advertisement. It answers some time after it is ready. */
const waitForWebhook = (world: World, advertisements: readonly Switched[], task: TaskContext): Promise<void> =>
  waitFor(world, task, "MetalLB's webhook", async () => {
    for (const one of advertisements) {
      const former = (await existing(world.kube, one)).metadata.annotations?.[formerAnnotation] ?? null
      await world.kube.patch(kinds.advertisement, one.name, one.namespace, {
        metadata: { annotations: { [formerAnnotation]: former } },
      })
    }
    return null
  })

async function toMetalLb(world: World, change: AnnouncedChange, task: TaskContext): Promise<void> {
  const { kube } = world
  await waitForWebhook(world, change.advertisements, task)
  await deleteAll(kube, change.policies)
  const held = await leftAfterWaiting(world, change, task, 'Cilium to stop announcing', async () =>
    listedOrNull('a Cilium agent still holds the lease of', await heldLeases(kube)),
  )
  await waitFor(world, task, 'MetalLB to take its advertisements back', async () => {
    await Promise.all(change.advertisements.map((one) => switchOn(kube, one)))
    return null
  })
  // An agent that is down never gives its lease back. Its node still serves the address, so that is better than nobody.
  if (held !== null)
    await task.note(
      'leases held',
      `${held}. That agent's node may answer ARP for the address until the agent runs again`,
    )
  for (const { metadata } of await leasesOf(kube))
    await kube.delete(kinds.lease, metadata.name, ciliumOperator.namespace)
}

export const addressesAnnounced: Operation<Facts, World, Layout | null, AnnouncedChange> = {
  name: 'balancer.announced',
  reads: ['balancers', 'kube'],
  diff({ balancers }, _target, layout) {
    if (layout === null || balancers === undefined) return null
    const { namespace = '', advertisements = [] } = balancers.metalLb ?? {}
    const policies = policyObjects(layout)
    if (advertisements.every(({ isOff }) => isOff) && areThere(policies, balancers.policies)) return null
    return {
      advertisements: advertisements.map(({ name }) => ({ kind: 'L2Advertisement', namespace, name })),
      policies,
      services: layout.placed
        .filter((one) => policiesFor(one, layout.policies).length > 0)
        .map(({ service: { namespace, name } }) => ({ namespace, name })),
    }
  },
  predict(facts, _target, change) {
    if (facts.balancers === undefined) return facts
    const { metalLb, policies } = facts.balancers
    const advertisements = metalLb?.advertisements.map((one) => ({ ...one, isOff: true })) ?? []
    const after = {
      metalLb: metalLb && { ...metalLb, advertisements, announced: [] },
      policies: withCreated(policies, change.policies),
    }
    return { ...facts, balancers: { ...facts.balancers, ...after } }
  },
  fingerprint: ({ advertisements, policies }) => [advertisements.map(titleOf), JSON.stringify(policies)],
  render: ({ advertisements, policies }) => ({
    summary: `${advertisements.length > 0 ? 'wait until MetalLB announces nothing, then ' : ''}create Cilium's announcement policies`,
    notes: advertisements.map((one) => `first, the L2Advertisement ${titleOf(one)} selects no node`),
    diffs: asCreated(policies),
  }),
  async apply(world, _target, change, task) {
    await waitForWebhook(world, change.advertisements, task)
    try {
      await toCilium(world, change, task)
    } catch (error) {
      if (change.advertisements.length === 0) throw error
      // Otherwise nobody would announce until a person has read the error.
      await toMetalLb(world, change, task)
      const context = error instanceof FailedError ? error.context : {}
      throw new FailedError(`${messageOf(error)}. The announcements were given back to MetalLB`, context, error)
    }
  },
  verify: (world, _target, change, task) =>
    waitFor(world, task, 'Cilium to announce', () => withoutLease(world.kube, change)),
  undo: {
    how: "delete the policies, wait until Cilium announces nothing, and restore MetalLB's advertisements if it has any",
    run: (world, _target, change, task) => toMetalLb(world, change, task),
    async verify(world, _target, change, task) {
      if (change.advertisements.length === 0 || change.services.length === 0) return
      const problem = await leftAfterWaiting(world, change, task, 'MetalLB to announce', async () =>
        (await readAnnounced(world.kube)).length > 0 ? null : 'MetalLB announces no Service',
      )
      if (problem !== null)
        await task.note(
          'nothing announced',
          `${problem}. Cilium should announce nothing only if no LoadBalancer Service has a ready pod`,
        )
    },
  },
}
