import { z } from 'zod'
import type { KubeApi, KubeObject } from '../../access/kube/api.ts'
import { withCilium } from '../../cluster/cilium/predicted.ts'
import type { Operation, TaskContext } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { firstFew } from '../../model/steps/finding.ts'
import { waitFor, watchFor } from '../../model/steps/wait-for.ts'
import { readKube, type World } from '../../model/steps/world.ts'
import { deleteChartObject, type InstalledBy, installerOf } from './installers.ts'
import { keepValues } from './real-values.ts'

/*
 * Measured with 1.13.9: without the DaemonSet, nodes become NotReady, running pods go on talking, and the sandboxes of
 * deleted pods stay. The operator's lease outlives an uninstall, and costs the next one 45 s. Its taint agent-not-ready
 * keeps even the Job that uninstalls off a node.
 */

interface UninstallChange {
  /** null: the release is already gone, but not what it left in the API. */
  release: { by: InstalledBy; version: string | null; values: string } | null
}

/**
 * Uninstalls Cilium's release and deletes what Cilium itself wrote to the API. Policies of Cilium's own kinds stay: the
 * user wrote them. Running pods keep their network until the node is cleaned.
 */
export const ciliumUninstalled: Operation<Facts, World, undefined, UninstallChange> = {
  name: 'cilium.uninstalled',
  reads: ['kube'],
  diff(facts) {
    const { chart, kinds } = facts.kube.cilium
    if (chart) return { release: { by: chart.by, version: chart.version, values: chart.values } }
    // An interrupted run, and any other uninstall, leaves these kinds.
    return kinds.some(isOwnKind) ? { release: null } : null
  },
  predict: (facts) =>
    withCilium(facts, {
      chart: null,
      daemonSet: null,
      config: null,
      agents: [],
      operatorReady: 0,
      kinds: facts.kube.cilium.kinds.filter((kind) => !isOwnKind(kind)),
    }),
  fingerprint: ({ release }) => release && { by: release.by, version: release.version },
  render: ({ release }) => ({
    summary: release
      ? `uninstall Cilium ${release.version ?? ''} (${release.by === 'helm' ? 'helm release' : 'HelmChart object'} kube-system/cilium)`
      : 'delete what the uninstalled Cilium left in the API',
    ...(release
      ? { diffs: [{ subject: 'values of the chart kube-system/cilium', before: release.values, after: null }] }
      : {}),
    notes: [keptKinds],
  }),
  async apply(world, _target, { release }, task) {
    if (release) await uninstallRelease(world, release.by, task)
    await deleteOwnKinds(world.kube)
  },
  async verify(world, _target, _change, task) {
    await watchFor(world, task, "Cilium's release to disappear", async () => {
      const { cilium } = await readKube(world)
      return cilium.chart || cilium.daemonSet ? 'the release still exists' : null
    })
    await kindsGone(world, isOwnKind, task)
  },
  undo: {
    impossible: 'pods lose their network with Cilium. To install Cilium again, use the runbook k3s-flannel-to-cilium',
  },
}

export const keptKinds =
  "Cilium's own objects (CiliumNode, CiliumEndpoint, CiliumIdentity) are deleted; its policies stay"

/** Kinds with objects that only Cilium writes. Its other kinds are policies and settings of the user. */
const ownKinds = ['ciliumendpoints', 'ciliumendpointslices', 'ciliumidentities', 'ciliumnodes'].map(
  (kind) => `${kind}.cilium.io`,
)

export const isOwnKind = (kind: string): boolean => ownKinds.includes(kind)

/** Waits until the API no longer serves these kinds. It goes on deleting them after it has answered. */
export const kindsGone = (world: World, isGoing: (kind: string) => boolean, task: TaskContext): Promise<void> =>
  watchFor(world, task, "Cilium's CRDs to disappear", async () => {
    const left = (await readKube(world)).cilium.kinds.filter(isGoing)
    return left.length > 0 ? `${firstFew(left)} still exist` : null
  })

/** Deletes the kinds that only Cilium writes, with all their objects. For the end of it, see `kindsGone`. */
export async function deleteOwnKinds(kube: KubeApi): Promise<void> {
  const definition = { apiVersion: 'apiextensions.k8s.io/v1', kind: 'CustomResourceDefinition' }
  for (const kind of ownKinds) await kube.delete(definition, kind)
}

const namespace = 'kube-system'
const node = { apiVersion: 'v1', kind: 'Node' }
const daemonSet = { apiVersion: 'apps/v1', kind: 'DaemonSet' }
const pod = { apiVersion: 'v1', kind: 'Pod' }

/**
 * Uninstalls the release and waits until its pods are gone. Cilium's kinds, and what it left on the nodes, stay.
 */
export async function uninstallRelease(world: World, by: InstalledBy, task: TaskContext): Promise<void> {
  await stopOperator(world, task)
  await installerOf(world, by).remove(task)
  await releaseGone(world, task)
}

/** Ends Cilium's operator and agents without helm. The uninstall begins first, so that no upgrade that is under way brings them back. */
export async function stopCilium(world: World, task: TaskContext): Promise<void> {
  await stopOperator(world, task)
  await keepValues(world)
  if (world.inventory.cilium.install === 'helm-chart-object') await deleteChartObject(world.kube)
  await world.kube.delete(daemonSet, 'cilium', namespace)
  // One that its kubelet does not end is ended when its node is cleaned.
  await waitFor(world, task, "Cilium's agents to be deleted", async () => {
    const agents = await world.kube.list(pod, { namespace, labelSelector: 'k8s-app=cilium' })
    return agents.every(({ metadata }) => metadata.deletionTimestamp) ? null : 'their DaemonSet still has pods'
  })
}

const podSchema = z.object({ nodeName: z.string().nullish() })

/** The pod of a node that is down ends when its kubelet is back, and is not waited for. */
async function podsGone(
  world: Pick<World, 'kube' | 'clock'>,
  what: string,
  labelSelector: string,
  task: TaskContext,
): Promise<void> {
  await waitFor(world, task, what, async () => {
    const pods = await world.kube.list(pod, { namespace, labelSelector })
    if (pods.length === 0) return null
    const nodes = (await world.kube.list(node)).map((object) => nodeSchema.parse(object))
    const silent = nodes.filter(isSilent).map(({ metadata }) => metadata.name)
    const down = new Set([...silent, ...(task.down ?? [])])
    const left = pods.filter(({ spec }) => !down.has(podSchema.parse(spec).nodeName ?? ''))
    return left.length > 0 ? `${left.length} pods still exist` : null
  })
}

const isSilent = ({ status }: z.infer<typeof nodeSchema>): boolean =>
  status?.conditions?.some((one) => one.type === 'Ready' && one.status === 'Unknown') === true

/** Waits until Cilium's DaemonSet and pods are gone. */
export async function releaseGone(world: Pick<World, 'kube' | 'clock'>, task: TaskContext): Promise<void> {
  const { kube } = world
  await watchFor(world, task, 'Cilium to be uninstalled', async () =>
    (await kube.get(daemonSet, 'cilium', namespace)) ? 'the DaemonSet still exists' : null,
  )
  await podsGone(world, 'Cilium to be uninstalled', 'app.kubernetes.io/part-of=cilium', task)
  // A later installation would wait for this lease.
  await kube.delete({ apiVersion: 'coordination.k8s.io/v1', kind: 'Lease' }, 'cilium-operator-resource-lock', namespace)
}

const taintSchema = z.looseObject({ key: z.string(), effect: z.string() })
const nodeSchema = z.object({
  metadata: z.object({ name: z.string() }),
  spec: z.object({ taints: z.array(taintSchema).nullish() }),
  status: z
    .object({
      conditions: z
        .array(z.object({ type: z.string(), status: z.string().nullish(), reason: z.string().nullish() }))
        .nullish(),
    })
    .nullish(),
})

/** The operator sets this taint with NoSchedule. With NoExecute it is an administrator's, and stays. */
const isOperators = ({ key, effect }: z.infer<typeof taintSchema>): boolean =>
  key === 'node.cilium.io/agent-not-ready' && effect === 'NoSchedule'

/**
 * Stops Cilium's operator and removes what it wrote to nodes: the condition `CiliumIsUp`, and its taint where no agent is
 * ready. With the taint, no new pod starts there, not even the Job that uninstalls Cilium.
 */
export async function stopOperator(world: Pick<World, 'kube' | 'clock'>, task: TaskContext): Promise<void> {
  const { kube } = world
  await kube.delete({ apiVersion: 'apps/v1', kind: 'Deployment' }, 'cilium-operator', namespace)
  await podsGone(world, "Cilium's operator to stop", 'io.cilium/app=operator', task)
  for (const object of await kube.list(node)) await unmarkNode(kube, object)
}

/** Removes what the operator wrote to a node. It writes nothing to one that has no agent's pod. */
export async function unmarkNode(kube: KubeApi, object: KubeObject): Promise<void> {
  const { metadata, spec, status } = nodeSchema.parse(object)
  const taints = spec.taints ?? []
  const others = taints.filter((taint) => !isOperators(taint))
  if (others.length < taints.length) await kube.patch(node, metadata.name, undefined, { spec: { taints: others } })
  for (const { type, reason } of status?.conditions ?? [])
    if (reason === 'CiliumIsUp') await kube.deleteNodeCondition(metadata.name, type)
}
