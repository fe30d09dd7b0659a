/** Starts, reads and ends the recorders on the nodes. A node that fails is named among what is left out. */
import { z } from 'zod'
import type { KubeApi } from '../../access/kube/api.ts'
import type { KubeFacts } from '../../access/kube/facts.ts'
import * as objects from '../../access/kube/objects.ts'
import { onEach } from '../../access/ssh/on-each.ts'
import { flowNameOf } from '../../cluster/pods/workload.ts'
import type { Operation } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { World } from '../../model/steps/world.ts'
import type { Flows } from './facts.ts'
import { flowsOf } from './flows.ts'
import { type Cluster, namingOf, onService, reading, readTables, writing } from './nodes.ts'
import { askFlows } from './requests.ts'
import { parseTable } from './table.ts'

/** For a plan that is made some weeks later. */
const keptMs = 30 * 86_400_000

/**
 * @param isKept whether the nodes keep their tables for later plans. Otherwise they remove them at `finish`, or when the time is over
 * @returns the nodes that record, and why others do not. Both are empty on a cluster that flannel does not carry alone
 */
export async function startRecording(
  cluster: Cluster,
  kube: KubeFacts,
  { forMs, isKept }: { forMs: number; isKept: boolean },
): Promise<{ recording: string[]; problems: string[] }> {
  const { done, problems } = await onEach(cluster.nodes.names, async (node) => {
    const request = { naming: namingOf(kube, node), forMs, keptMs: isKept ? keptMs : 0 }
    const { isFlannelAlone } = await askFlows(cluster.nodes.get(node), 'record-flows', request, writing)
    return { node, hasFlannel: isFlannelAlone }
  })
  const recording = done.filter(({ hasFlannel }) => hasFlannel).map(({ node }) => node)
  const others = done.filter(({ hasFlannel }) => !hasFlannel).map(({ node }) => `${node} does not run flannel alone`)
  return { recording, problems: recording.length === 0 ? problems : [...problems, ...others] }
}

export async function removeRecorder(cluster: Cluster, node: string): Promise<void> {
  await onService(cluster, node, 'remove', 'flows')
}

export const recordingEnded: Operation<Facts, World, undefined, { recording: false }> = {
  name: 'flows.recorded',
  reads: [],
  diff: () => ({ recording: false }),
  predict: (facts) => facts,
  fingerprint: ({ recording }) => recording,
  render: () => ({
    summary: 'remove the service cni-migrate-flows and its files, if a baseline (a recording of traffic) left them',
  }),
  apply: removeRecorder,
  verify: async () => {},
  undo: { notNeeded: "the run's plan keeps the recorded flows for later plans" },
}

const template = z.object({ metadata: z.object({ labels: z.record(z.string(), z.string()) }) })
const cronJobSpec = z.object({ jobTemplate: z.object({ spec: z.object({ template }) }) })

async function readCronJobs(kube: KubeApi): Promise<Flows['cronJobs']> {
  const entries = (await kube.list({ apiVersion: 'batch/v1', kind: 'CronJob' })).map(({ metadata, spec }) => [
    // As it would name a pod.
    flowNameOf({ namespace: metadata.namespace ?? '', name: `${`${metadata.name}-29000000-`.slice(0, 58)}bcdfg` }),
    cronJobSpec.safeParse(spec).data?.jobTemplate.spec.template.metadata.labels ?? {},
  ])
  return Object.fromEntries(entries)
}

const controllerSpec = z.object({ template: template.extend({ spec: objects.pod.shape.spec }) })

/** As each kind would name a pod. */
const podNames: Readonly<Record<string, (name: string) => string>> = {
  Deployment: (name) => `${`${name}-bcdfghjklm-`.slice(0, 58)}bcdfg`,
  DaemonSet: (name) => `${`${name}-`.slice(0, 58)}bcdfg`,
  StatefulSet: (name) => `${name}-0`,
}

/** What can make pods again, although it may have none when the plan is made. */
export async function readWorkloads(kube: KubeApi): Promise<Pick<Flows, 'cronJobs' | 'controllers'>> {
  const ofKind = async ([kind, podName]: [string, (name: string) => string]) =>
    (await kube.list({ apiVersion: 'apps/v1', kind })).flatMap(({ metadata: { namespace = '', name }, spec }) => {
      const pod = controllerSpec.safeParse(spec).data?.template
      if (pod === undefined || pod.spec.hostNetwork) return []
      const declared = objects.runningContainers(pod).flatMap((one) => one.ports.map(objects.portFacts))
      const ports = declared.map(({ hostIp: _, ...port }) => port)
      return [[flowNameOf({ namespace, name: podName(name) }), { labels: pod.metadata.labels, ports }] as const]
    })
  const [cronJobs, lists] = await Promise.all([readCronJobs(kube), Promise.all(Object.entries(podNames).map(ofKind))])
  const entries = lists.flat()
  return { cronJobs, ...(entries.length > 0 && { controllers: Object.fromEntries(entries) }) }
}

/** A recording from before the move, with the workloads of today. The plan of a repair must do without the API. */
export async function withPresentWorkloads(stored: Flows, api: KubeApi, { reachable }: KubeFacts): Promise<Flows> {
  const { controllers: _, ...flows } = stored
  return reachable ? { ...flows, ...(await readWorkloads(api)) } : flows
}

/** @param how `finish` takes a last reading, and removes a recorder that is not kept. `read` changes nothing */
export async function readRecording(
  cluster: Cluster,
  kube: KubeFacts,
  how: 'read' | 'finish',
  { recording, problems }: { recording: readonly string[]; problems: readonly string[] },
): Promise<Flows> {
  const read = await readTables(cluster, recording, async (node) =>
    how === 'read'
      ? await onService(cluster, node, 'read', 'flows')
      : (await askFlows(cluster.nodes.get(node), 'finish-flows', {}, writing)).table,
  )
  const workloads = await readWorkloads(cluster.kube)
  return flowsOf(read.done, { kube, ...workloads }, [...problems, ...read.problems], cluster.clock.nowMs())
}

const onlyNow =
  'no baseline has recorded flows, so migrate knows only the open connections and those of the last two minutes (to record a whole day: migrate baseline --flows-for 1d)'

/** What conntrack has now. Changes nothing. undefined: flannel carries no node alone. */
export async function glanceAtFlows(cluster: Cluster, kube: KubeFacts): Promise<Flows | undefined> {
  const { done, problems } = await onEach(cluster.nodes.names, async (node) => {
    const request = { naming: namingOf(kube, node) }
    const { table } = await askFlows(cluster.nodes.get(node), 'glance-at-flows', request, reading)
    return [parseTable(node, table, cluster.clock.nowMs()) ?? []].flat()
  })
  const tables = done.flat()
  if (tables.length + problems.length === 0) return undefined
  return flowsOf(
    tables,
    { kube, ...(await readWorkloads(cluster.kube)) },
    [onlyNow, ...problems],
    cluster.clock.nowMs(),
  )
}
