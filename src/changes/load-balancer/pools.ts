/**
 * Cilium's pools. Its operator acts on each pool at once: with the first it takes every address outside that pool away, and with a
 * deleted one all inside it. So it is stopped while pools come or go.
 */
import { z } from 'zod'
import type { KubeApi, KubeObject } from '../../access/kube/api.ts'
import { type Operation, type TaskContext, toDo } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { firstFew } from '../../model/steps/finding.ts'
import { watchFor } from '../../model/steps/wait-for.ts'
import type { World } from '../../model/steps/world.ts'
import { returnToHelm } from '../release/helm-conflicts.ts'
import type { Layout } from './layout.ts'
import { workloadsOf } from './metallb-off.ts'
import { ciliumOperator, kinds, titleOf } from './names.ts'
import { areThere, asCreated, createAll, deleteAll, poolObjects, withCreated } from './objects.ts'
import { readServices } from './read.ts'
import { existing, type Switched, switchOff, switchOn, waitUntilReady, waitUntilStopped } from './switched.ts'

/*
 * Read in Cilium 1.19.4 operator/pkg/lbipam/: LB-IPAM sleeps until the first pool exists. It keeps a Service's address
 * if a pool that selects the Service has it. An operator that starts without pools touches none.
 */

interface PoolsChange {
  pools: KubeObject[]
  /** By `namespace/name`, with commas between several. */
  addresses: { service: string; before: string; after: string }[]
  /** What serves the addresses after a rollback. */
  metalLb: Switched[]
}

const operator: Switched = { kind: 'Deployment', ...ciliumOperator }

async function whileOperatorIsOff(world: World, task: TaskContext, work: () => Promise<void>): Promise<void> {
  await switchOff(world.kube, operator)
  try {
    await waitUntilStopped(world, operator, task)
    await work()
  } finally {
    await switchOn(world.kube, operator)
    await returnToHelm(world.kube, kinds.deployment, operator.name)
  }
}

const conditionsSchema = z.object({
  status: z.object({
    conditions: z.array(z.object({ type: z.string(), status: z.string(), message: z.string().default('') })),
  }),
})

/** The operator counts a pool's addresses when it has been through all Services. */
async function poolProblem(
  kube: KubeApi,
  { apiVersion, kind, metadata: { name } }: KubeObject,
): Promise<string | null> {
  const conditions =
    conditionsSchema.safeParse(await kube.get({ apiVersion, kind }, name)).data?.status.conditions ?? []
  const conflict = conditions.find(({ type, status }) => type === 'cilium.io/PoolConflict' && status === 'True')
  if (conflict !== undefined) return `the pool ${name} has a conflict: ${conflict.message}`
  return conditions.some(({ type }) => type === 'cilium.io/IPsUsed')
    ? null
    : `Cilium's operator has not accepted the pool ${name} yet`
}

async function addressProblem(kube: KubeApi, { addresses }: PoolsChange): Promise<string | null> {
  const now = new Map((await readServices(kube)).map((service) => [titleOf(service), service.addresses.join(',')]))
  const wrong = addresses.filter(({ service, after }) => (now.get(service) ?? after) !== after)
  return (
    firstFew(wrong.map(({ service, after }) => `${service} has ${now.get(service) || 'no address'}, not ${after}`)) ||
    null
  )
}

export const poolsCreated: Operation<Facts, World, { layout: Layout | null; version: string }, PoolsChange> = {
  name: 'balancer.pools',
  reads: ['balancers', 'kube'],
  diff({ balancers }, _target, { layout, version }) {
    if (layout === null || balancers === undefined) return null
    const pools = poolObjects(layout, version)
    if (areThere(pools, balancers.pools) && !balancers.isOperatorOff) return null
    const addresses = layout.placed
      .filter((one) => one.addresses.length > 0)
      .map(({ service, addresses }) => ({
        service: titleOf(service),
        before: service.addresses.join(','),
        after: addresses.join(','),
      }))
    return { pools, addresses, metalLb: balancers.metalLb ? workloadsOf(balancers.metalLb) : [] }
  },
  predict(facts, _target, { pools, addresses }) {
    if (facts.balancers === undefined) return facts
    const services = facts.balancers.services.map((one) => ({
      ...one,
      addresses: addresses.find(({ service }) => service === titleOf(one))?.after.split(',') ?? one.addresses,
    }))
    const after = { services, pools: withCreated(facts.balancers.pools, pools), isOperatorOff: false }
    return { ...facts, balancers: { ...facts.balancers, ...after } }
  },
  fingerprint: ({ pools }) => JSON.stringify(pools),
  render: ({ pools, addresses }) => ({
    summary: "stop Cilium's operator, create the pools, and start it again",
    notes: addresses.map(({ service, before, after }) =>
      before === after ? `${service} keeps ${after}` : `${service}: ${before || 'no address'} → ${after}`,
    ),
    diffs: asCreated(pools),
  }),
  apply: (world, _target, { pools }, task) => whileOperatorIsOff(world, task, () => createAll(world.kube, pools)),
  async verify(world, _target, change, task) {
    await waitUntilReady(world, operator, task)
    await watchFor(world, task, 'Cilium to serve the addresses', async () => {
      const problems = await Promise.all(change.pools.map((pool) => poolProblem(world.kube, pool)))
      return problems.find((problem) => problem !== null) ?? (await addressProblem(world.kube, change))
    })
    await task.note(
      `${toDo}pools`,
      "keep Cilium's pools and policies with your manifests: kubectl get ciliumloadbalancerippools,ciliuml2announcementpolicies -o yaml",
    )
  },
  undo: {
    how: "stop Cilium's operator, delete the pools, and start it again. Services keep their addresses",
    async run(world, _target, { pools, metalLb }, task) {
      for (const one of metalLb) await existing(world.kube, one)
      // A rollback to flannel may have removed Cilium before it got here.
      if ((await world.kube.get(kinds.deployment, operator.name, operator.namespace)) === null)
        return await deleteAll(world.kube, pools)
      await whileOperatorIsOff(world, task, () => deleteAll(world.kube, pools))
      await waitUntilReady(world, operator, task)
    },
  },
}
