/**
 * Which nodes do not run the values that Cilium's release has now. A pod has values in two places: in the template that it was made
 * from, and in the ConfigMap that it has read. After a reboot, it keeps its name and its template, and reads the ConfigMap again.
 */
import { z } from 'zod'
import type { KubeApi } from '../../access/kube/api.ts'
import { mustRun, script } from '../../access/ssh/run.ts'
import { nullIfFailed } from '../../base/errors.ts'
import { shellFile } from '../../base/shell-file.ts'
import { sha256 } from '../../engine/json.ts'
import type { TaskContext } from '../../engine/model.ts'
import { readTogether } from '../../model/steps/shared-reads.ts'
import { waitFor } from '../../model/steps/wait-for.ts'
import type { World } from '../../model/steps/world.ts'

export interface Outdated {
  node: string
  /** Its agent runs other values, or is not known to run these. */
  needsAgent: boolean
  needsEnvoy: boolean
  /** It has no ready agent now. */
  isDown: boolean
}

const namespace = 'kube-system'
const [agent, envoy] = ['cilium', 'cilium-envoy']
const hashLabel = 'controller-revision-hash'

const texts = z.record(z.string(), z.string())
/** What is needed of pods, DaemonSets, their revisions and ConfigMaps. */
const object = z.object({
  metadata: z.object({
    name: z.string(),
    labels: texts.nullish(),
    generation: z.number().nullish(),
    creationTimestamp: z.string().nullish(),
    deletionTimestamp: z.string().nullish(),
    managedFields: z.array(z.object({ time: z.string().nullish() })).nullish(),
  }),
  revision: z.number().nullish(),
  spec: z.object({ nodeName: z.string().nullish() }).nullish(),
  status: z
    .object({
      observedGeneration: z.number().nullish(),
      conditions: z.array(z.object({ type: z.string(), status: z.string() })).nullish(),
    })
    .nullish(),
})
type ApiObject = z.infer<typeof object>
const configMap = object.extend({ data: texts.nullish() }).nullable()

async function readObjects(kube: KubeApi) {
  const ofBoth = { namespace, labelSelector: `k8s-app in (${agent},${envoy})` }
  const list = async (apiVersion: string, kind: string, options = {}) =>
    z.array(object).parse(await kube.list({ apiVersion, kind }, options))
  const get = async (name: string) =>
    configMap.parse(await kube.get({ apiVersion: 'v1', kind: 'ConfigMap' }, name, namespace))
  // First, because its controller writes the revision before it says that it has seen the template.
  const daemonSets = await list('apps/v1', 'DaemonSet', ofBoth)
  const [nodes, pods, revisions, config, envoyConfig] = await Promise.all([
    list('v1', 'Node'),
    list('v1', 'Pod', ofBoth),
    list('apps/v1', 'ControllerRevision', ofBoth),
    get('cilium-config'),
    get('cilium-envoy-config'),
  ])
  return { daemonSets, nodes, pods, revisions, config, envoyConfig }
}

const appOf = ({ metadata }: ApiObject) => metadata.labels?.['k8s-app']
const hashOf = (one: ApiObject | undefined) => one?.metadata.labels?.[hashLabel]
const isReady = ({ metadata, status }: ApiObject): boolean =>
  !metadata.deletionTimestamp && !!status?.conditions?.some(({ type, status }) => type === 'Ready' && status === 'True')

/** What agent-config.sh prints for an agent that has read these settings. */
export const configDigest = (config: Readonly<Record<string, string>>): string =>
  sha256(
    Object.entries(config)
      .map(([key, value]) => `${sha256(value)}  ${key}\n`)
      .sort()
      .join(''),
  )

const configScript = shellFile(import.meta.url, './agent-config.sh')

/** false also if the node does not say. Without SSH, one that the inventory lacks can't. */
async function hasRead({ nodes }: World, node: string, digest: string): Promise<boolean> {
  if (!nodes.names.includes(node)) return false
  const command = { ...script('agent-config', configScript, []), mode: 'read', timeoutMs: 20_000 } as const
  const answer = await mustRun(nodes.get(node), command).catch(nullIfFailed)
  return answer?.stdout.startsWith(digest) === true
}

/** Envoy's ConfigMap is mounted, so its pod keeps no copy. Both times are the API's. */
function isNewerThan({ metadata }: ApiObject, config: ApiObject | null): boolean {
  const changes = config?.metadata.managedFields ?? []
  return changes.every(({ time }) => Date.parse(time ?? '') < Date.parse(metadata.creationTimestamp ?? ''))
}

/** Those of the cluster's nodes that `isWanted` selects, in the inventory's order, and then the nodes that have joined. */
export async function readOutdated(
  world: World,
  task: TaskContext,
  isWanted: (node: string) => boolean,
): Promise<Outdated[]> {
  let read!: Awaited<ReturnType<typeof readObjects>>
  await waitFor(world, task, "Cilium's DaemonSets", async () => {
    read = await readTogether(world, task, 'outdated pods', () => readObjects(world.kube))
    const late = read.daemonSets.find(
      ({ metadata, status }) => (status?.observedGeneration ?? 0) < (metadata.generation ?? 0),
    )
    return late ? `Kubernetes has not seen the new values of ${late.metadata.name} yet` : null
  })
  const { daemonSets, nodes, pods, revisions, config, envoyConfig } = read
  const latestFirst = revisions.toSorted((a, b) => (b.revision ?? 0) - (a.revision ?? 0))
  const hasTemplate = (pod: ApiObject) =>
    hashOf(pod) !== undefined && hashOf(pod) === hashOf(latestFirst.find((one) => appOf(one) === appOf(pod)))
  const hasEnvoy = daemonSets.some((one) => appOf(one) === envoy)
  const [podsOn, digest] = [Map.groupBy(pods, ({ spec }) => spec?.nodeName), configDigest(config?.data ?? {})]
  const [listed, existing] = [new Set(world.nodes.names), new Set(nodes.map(({ metadata }) => metadata.name))]

  const look = async (node: string): Promise<Outdated[]> => {
    const of = (app: string) => podsOn.get(node)?.filter((pod) => appOf(pod) === app) ?? []
    // Its first agent will have these values.
    if (!listed.has(node) && of(agent).length === 0) return []
    const running = of(agent).find(isReady)
    const needsAgent = !(running && hasTemplate(running) && (await hasRead(world, node, digest)))
    const needsEnvoy = hasEnvoy && of(envoy).some((pod) => !hasTemplate(pod) || !isNewerThan(pod, envoyConfig))
    return needsAgent || needsEnvoy ? [{ node, needsAgent, needsEnvoy, isDown: !running }] : []
  }
  const names = [
    ...world.nodes.names.filter((name) => existing.has(name)),
    ...[...existing].filter((name) => !listed.has(name)),
  ].filter(isWanted)
  return (await Promise.all(names.map(look))).flat()
}
