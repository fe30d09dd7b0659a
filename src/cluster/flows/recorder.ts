/** Starts, reads and ends the recorders on the nodes: node/main.sh. A node that fails is named among what is left out. */
import { z } from 'zod'
import type { KubeApi } from '../../access/kube/api.ts'
import type { KubeFacts } from '../../access/kube/facts.ts'
import type { Nodes } from '../../access/ssh/node.ts'
import { mustRun } from '../../access/ssh/run.ts'
import { MigrateError } from '../../base/errors.ts'
import { shellFile } from '../../base/shell-file.ts'
import type { Clock } from '../../engine/model.ts'
import type { Flows } from './facts.ts'
import { flowsOf } from './flows.ts'
import { podSuffix, workloadOf } from './names.ts'
import { parseTable } from './table.ts'

const program = shellFile(import.meta.url, './node/main.sh')

/** For a plan that is made some weeks later. */
const keptS = 30 * 86_400

interface Cluster {
  nodes: Nodes
  kube: KubeApi
  clock: Pick<Clock, 'nowMs'>
}

async function tell({ nodes }: Cluster, node: string, words: readonly string[]): Promise<string> {
  const argv = ['bash', '-c', program, 'flows', ...words] as const
  const mode = words[0] === 'read' ? 'read' : 'write'
  return (await mustRun(nodes.get(node), { argv, mode, timeoutMs: 120_000, maxOutputBytes: 8 * 1024 ** 2 })).stdout
}

async function onEach<T>(names: readonly string[], work: (node: string) => Promise<T | string>) {
  const caught = (error: unknown) => {
    if (!(error instanceof MigrateError)) throw error
    return error.message
  }
  const all = await Promise.all(names.map((node) => work(node).catch(caught)))
  const done = all.filter((one): one is Awaited<T> => typeof one !== 'string')
  return { done, problems: all.filter((one) => typeof one === 'string') }
}

/**
 * @param isKept whether the nodes keep their tables for later plans. Otherwise they remove them at `finish`, or when the time is over
 * @returns the nodes that record, and why others do not. Both are empty on a cluster that flannel does not carry alone
 */
export async function startRecording(
  cluster: Cluster,
  { nodes }: KubeFacts,
  { forMs, isKept }: { forMs: number; isKept: boolean },
): Promise<{ recording: string[]; problems: string[] }> {
  const addresses = new Map(nodes.map(({ name, internalIp }) => [name, internalIp]))
  const isAddress = (text = '') => z.ipv4().safeParse(text).success
  const times = [Math.ceil(forMs / 1000), isKept ? keptS : 0].map(String)
  const { done, problems } = await onEach(cluster.nodes.names, async (node) => {
    const own = addresses.get(node) ?? ''
    if (!isAddress(own)) return `${node} has no IPv4 address in the API`
    const said = await tell(cluster, node, ['start', ...times, podSuffix, own, ...addresses.values().filter(isAddress)])
    return { node, hasFlannel: !said.includes('no-flannel') }
  })
  const recording = done.filter(({ hasFlannel }) => hasFlannel).map(({ node }) => node)
  const others = done.filter(({ hasFlannel }) => !hasFlannel).map(({ node }) => `${node} does not run flannel alone`)
  return { recording, problems: recording.length === 0 ? problems : [...problems, ...others] }
}

const template = z.object({ metadata: z.object({ labels: z.record(z.string(), z.string()) }) })
const cronJobSpec = z.object({ jobTemplate: z.object({ spec: z.object({ template }) }) })

async function readCronJobs(kube: KubeApi): Promise<Flows['cronJobs']> {
  const entries = (await kube.list({ apiVersion: 'batch/v1', kind: 'CronJob' })).map(({ metadata, spec }) => [
    // As it would name a pod.
    workloadOf({ namespace: metadata.namespace ?? '', name: `${`${metadata.name}-29000000-`.slice(0, 58)}bcdfg` }),
    cronJobSpec.safeParse(spec).data?.jobTemplate.spec.template.metadata.labels ?? {},
  ])
  return Object.fromEntries(entries)
}

/** @param how `finish` takes a last reading, and removes a recorder that is not kept. `read` changes nothing */
export async function readRecording(
  cluster: Cluster,
  kube: KubeFacts,
  how: 'read' | 'finish',
  { recording, problems }: { recording: readonly string[]; problems: readonly string[] },
): Promise<Flows> {
  const { clock } = cluster
  const read = await onEach(
    recording,
    async (node) => parseTable(node, await tell(cluster, node, [how]), clock.nowMs()) ?? `${node} has no recorder`,
  )
  const cronJobs = await readCronJobs(cluster.kube)
  return flowsOf(read.done, { kube, cronJobs }, [...problems, ...read.problems], clock.nowMs())
}
