import type { KindRef, KubeApi, KubeObject } from '../../access/kube/api.ts'
import { helmChart } from '../../access/kube/helm-release.ts'
import { managersOf } from '../../access/kube/managed-by.ts'
import { nullIfFailed } from '../../base/errors.ts'
import { visible } from '../../base/visible.ts'
import { within } from '../../base/within.ts'
import { deleteCertificates } from '../../changes/release/certgen-secrets.ts'
import { deleteChartObject, installerOf } from '../../changes/release/installers.ts'
import { deleteOwnKinds, isOwnKind, keptKinds, releaseGone, stopOperator } from '../../changes/release/uninstalled.ts'
import { agentErrors, keepAgentLog } from '../../cluster/cilium/agent-logs.ts'
import { admittedLabel, type Labels, labelRemoval, onCiliumLabel } from '../../cluster/cilium/labels.ts'
import { withCilium } from '../../cluster/cilium/predicted.ts'
import { CLUSTER, type Operation, type TaskContext } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { backUpObject } from '../../model/steps/backups.ts'
import { waitFor } from '../../model/steps/wait-for.ts'
import type { World } from '../../model/steps/world.ts'

/*
 * For a Cilium whose agents crash and cut nodes off. The API may answer for seconds only, and the helm that installed
 * Cilium may be on another machine. So the agents are deleted first, directly, and the rest of the release later.
 */

interface RemovalChange {
  /** How long to wait for the API. */
  limitMinutes: number
  /** Nodes that did not answer when the plan was made. */
  silent: string[]
}

const namespace = 'kube-system'
const daemonSet = { apiVersion: 'apps/v1', kind: 'DaemonSet' }
const daemonSets = ['cilium', 'cilium-envoy']
const pod = { apiVersion: 'v1', kind: 'Pod' }
/** Select the pods of agents, Envoy and operator. Charts before 1.14 have no common label. */
const podLabels = ['app.kubernetes.io/part-of=cilium', 'k8s-app in (cilium,cilium-envoy)', 'io.cilium/app=operator']
const everyMs = 2_000

const chartPlace = { apiVersion: 'helm.cattle.io/v1', plural: 'helmcharts', namespace, name: 'cilium' }

/** The key of a note, before the name of the Addon. */
export const ciliumsAddon = 'Addon of Cilium: '

/** Only the objects that are about to go say which manifest made them, and the plan may have been made without the API. */
async function noteAddon({ kube }: World, task: TaskContext): Promise<void> {
  const objects = await Promise.all([daemonSet, helmChart].map((kind) => kube.get(kind, 'cilium', namespace)))
  const addon = objects.flatMap((one) => (one ? managersOf(one) : [])).find(({ kind }) => kind === 'Addon')
  if (addon) await task.note(`${ciliumsAddon}${addon.name}`, `K3s has installed Cilium from its manifest ${addon.name}`)
}

/**
 * Deletes what would create agents again, then the agents. Does not wait for pods to end: on silent nodes they never do.
 * Keeps the HelmChart object: nothing else may have the secrets in its values.
 */
async function deleteAgents(world: World, task: TaskContext): Promise<void> {
  const { kube } = world
  await Promise.all([backUpObject(world, CLUSTER, chartPlace), noteAddon(world, task)])
  await deleteChartObject(kube)
  for (const name of daemonSets) await kube.delete(daemonSet, name, namespace)
  await kube.delete({ apiVersion: 'apps/v1', kind: 'Deployment' }, 'cilium-operator', namespace)
  for (const labelSelector of podLabels)
    for (const { metadata } of await kube.list(pod, { namespace, labelSelector }))
      await kube.delete(pod, metadata.name, namespace, { uid: metadata.uid ?? '', graceSeconds: 0 })
}

/** The API may answer for seconds only, so nothing waits longer than this for the logs. */
const logsWithinMs = 10_000

/** Copies the agents' logs from nodes that answer, and notes how they end. The logs are deleted with the agents. */
async function keepLogs(world: World, silent: readonly string[], task: TaskContext): Promise<void> {
  const errors = new Map<string, string[]>()
  const read = async (node: string) => errors.set(node, (await keepAgentLog(world, node).catch(nullIfFailed)) ?? [])
  await within(
    world.clock,
    logsWithinMs,
    Promise.all(world.nodes.names.filter((name) => !silent.includes(name)).map(read)),
  )
  for (const [node, lines] of errors)
    if (lines.length > 0)
      await task.note(
        `${agentErrors}${node}`,
        visible(`${node}: the log of Cilium's agent ends with: ${lines.join(' | ')}`),
      )
}

const powerCycleHint = (silent: readonly string[]): string =>
  silent.length === 0
    ? ''
    : `. The API needs more than half of the servers. These nodes were unreachable when the plan was made: ${silent.join(', ')}. Power-cycle one of them`

/** Deletes Cilium's agents, and what would create them again, as soon as the API answers. */
export const ciliumAgentsRemoved: Operation<Facts, World, { limitMinutes: number }, RemovalChange> = {
  name: 'cilium.agents-removed',
  // None: the API may not answer yet, and `apply` waits for it.
  reads: [],
  diff({ kube, silent = {} }, _target, { limitMinutes }) {
    const { chart, daemonSet: agents, agents: pods, operatorReady } = kube.cilium
    const exists = agents !== null || pods.length > 0 || operatorReady > 0 || chart?.by === 'helm-chart-object'
    return kube.reachable && !exists ? null : { limitMinutes, silent: Object.keys(silent) }
  },
  predict: (facts) => withCilium(facts, { daemonSet: null, agents: [], operatorReady: 0 }),
  fingerprint: () => 'agents, and what starts them',
  render: ({ limitMinutes, silent }) => ({
    summary: `delete the DaemonSets ${daemonSets.join(' and ')} as soon as the API answers; try every ${everyMs / 1000} s for at most ${limitMinutes} min`,
    notes: [
      "first copy the agents' logs from the nodes that answer",
      'before that, delete the HelmChart object kube-system/cilium if it exists: K3s would install Cilium again',
      "also delete the agents' pods, Cilium's operator, and its taint on nodes without an agent",
      ...(silent.length === 0
        ? []
        : [`these nodes are unreachable: ${silent.join(', ')}. You may have to power-cycle them`]),
    ],
  }),
  async apply(world, _target, { limitMinutes, silent }, task) {
    const say = (message: string) => task.say(`${message}${powerCycleHint(silent)}`)
    await keepLogs(world, silent, task)
    const remove = async () => {
      await deleteAgents(world, task)
      await stopOperator(world, task)
      return null
    }
    await waitFor(world, { ...task, say }, `the API (at most ${limitMinutes} min)`, remove, everyMs)
  },
  verify: (world, _target, _change, task) =>
    waitFor(world, task, "Cilium's DaemonSets to disappear", async () => {
      const left = await Promise.all(daemonSets.map((name) => world.kube.get(daemonSet, name, namespace)))
      return left.some((one) => one !== null) ? 'something has created the DaemonSets again' : null
    }),
  undo: {
    impossible:
      'the agents would cut the nodes off again. Repair the cause, then install Cilium with the runbook k3s-flannel-to-cilium',
  },
}

interface ReleaseChange {
  /** Whether K3s' helm controller uninstalls the release. */
  byObject: boolean
  version: string | null
}

const secret = { apiVersion: 'v1', kind: 'Secret' }
const rbac = 'rbac.authorization.k8s.io/v1'
/** The kinds of objects in Cilium's chart. Kinds of optional parts (IngressClass, monitors) do nothing alone, and stay. */
const chartKinds: readonly KindRef[] = [
  ...['ConfigMap', 'Service', 'ServiceAccount', 'Secret'].map((kind) => ({ apiVersion: 'v1', kind })),
  ...['DaemonSet', 'Deployment'].map((kind) => ({ apiVersion: 'apps/v1', kind })),
  ...['CronJob', 'Job'].map((kind) => ({ apiVersion: 'batch/v1', kind })),
  ...['Role', 'RoleBinding', 'ClusterRole', 'ClusterRoleBinding'].map((kind) => ({ apiVersion: rbac, kind })),
]

/** helm marks every object of a release with these annotations (helm's pkg/action/validate.go). */
const isOfRelease = ({ metadata: { annotations = {} } }: KubeObject): boolean =>
  annotations['meta.helm.sh/release-name'] === 'cilium' && annotations['meta.helm.sh/release-namespace'] === namespace

/** Deletes the release's objects, and helm's records last: after an interruption they show that something is left. */
async function deleteReleaseObjects(world: World): Promise<void> {
  const { kube } = world
  for (const kind of chartKinds)
    for (const { metadata } of (await kube.list(kind)).filter(isOfRelease))
      await kube.delete(kind, metadata.name, metadata.namespace)
  await deleteCertificates(kube)
  for (const { metadata } of await kube.list(secret, { namespace, labelSelector: 'owner=helm,name=cilium' })) {
    await backUpObject(world, CLUSTER, { apiVersion: 'v1', plural: 'secrets', namespace, name: metadata.name })
    await kube.delete(secret, metadata.name, namespace)
  }
}

const node = { apiVersion: 'v1', kind: 'Node' }
const ourLabels = { ...admittedLabel, ...onCiliumLabel }
const isOurs = ([key, value]: readonly [string, string]): boolean => Reflect.get(ourLabels, key) === value
const hasOurs = ({ labels = {} }: { labels?: Labels }): boolean => Object.entries(labels).some(isOurs)
const withoutOurs = (labels: Labels) => Object.fromEntries(Object.entries(labels).filter((label) => !isOurs(label)))

async function removeOurLabels(kube: KubeApi): Promise<void> {
  for (const { metadata } of await kube.list(node))
    if (hasOurs(metadata))
      await kube.patch(node, metadata.name, undefined, { metadata: { labels: labelRemoval(ourLabels) } })
}

/**
 * Deletes what is left of Cilium's release after its agents are gone. Works for any installer, and for a release that
 * helm calls `pending` or `failed`.
 */
export const ciliumReleaseDeleted: Operation<Facts, World, undefined, ReleaseChange> = {
  name: 'cilium.release-deleted',
  reads: ['kube'],
  diff({ kube: { cilium, nodes } }) {
    const { chart, config, kinds } = cilium
    const exists = chart !== null || config !== null || kinds.some(isOwnKind) || nodes.some(hasOurs)
    if (!exists) return null
    return { byObject: chart?.by === 'helm-chart-object', version: chart?.version ?? null }
  },
  predict(facts) {
    const nodes = facts.kube.nodes.map((node) => ({ ...node, labels: withoutOurs(node.labels) }))
    const kinds = facts.kube.cilium.kinds.filter((kind) => !isOwnKind(kind))
    return withCilium({ ...facts, kube: { ...facts.kube, nodes } }, { chart: null, config: null, kinds })
  },
  fingerprint: () => 'what is left of the release',
  render: ({ byObject, version }) => ({
    summary: `delete what is left of Cilium ${version ?? ''} in the API: ${byObject ? "K3s' helm controller uninstalls it" : "the objects of its helm release, and helm's records"}`,
    notes: [keptKinds, 'labels that limited Cilium to some nodes are removed'],
  }),
  async apply(world, _target, { byObject }, task) {
    if (byObject) await installerOf(world, 'helm-chart-object').remove(task)
    await deleteReleaseObjects(world)
    await releaseGone(world, task)
    // Again: an operator on a node that was cut off can set them until that node is back.
    await stopOperator(world, task)
    await deleteOwnKinds(world.kube)
    await removeOurLabels(world.kube)
  },
  verify: (world, _target, _change, task) =>
    waitFor(world, task, "Cilium's release to disappear", async () => {
      const facts = await world.look(['kube'])
      const { cilium, reachable, error } = facts.kube
      if (!reachable) return `the API does not answer: ${error ?? 'no reason given'}`
      const left = cilium.daemonSet ?? ciliumReleaseDeleted.diff(facts, CLUSTER, undefined)
      return left === null
        ? null
        : `parts of Cilium still exist: ${cilium.kinds.filter(isOwnKind).join(', ') || 'the release'}`
    }),
  undo: {
    impossible:
      "Cilium's agents are gone. Repair the cause, then install Cilium with the runbook k3s-flannel-to-cilium",
  },
}
