/**
 * A restarted kubelet reports pods with a probe as not ready until it has probed them. If it is slow to start, all pods of its node
 * count as not ready (docs/facts/k3s.md#ready-is-stale-after-a-restart). A Service whose pods are all on that node would refuse every
 * client. So it publishes them regardless, while K3s restarts.
 */
import type { KubeApi } from '../../access/kube/api.ts'
import { tolerating } from '../../access/kube/errors.ts'
import { type KubeFacts, type KubePod, publishedAnnotation } from '../../access/kube/facts.ts'
import { podsBehind } from '../../access/kube/services.ts'
import type { Operation, TaskContext } from '../../engine/model.ts'
import type { Facts } from '../facts/facts.ts'
import { waitFor } from '../steps/wait-for.ts'
import { readKube, type World } from '../steps/world.ts'

type Service = KubeFacts['services'][number]

const titleOf = ({ namespace, name }: Service): string => `${namespace}/${name}`
function fromTitle(title: string) {
  const [namespace = '', name = ''] = title.split('/')
  return { namespace, name }
}
const runningPods = ({ pods }: KubeFacts, service: Service): KubePod[] =>
  podsBehind(pods, service).filter(({ phase }) => phase === 'Running')

/** Not those with a pod that is truly not ready: it must get no clients. */
export const servicesAtRisk = (kube: KubeFacts): Service[] =>
  kube.services.filter((service) => {
    if (service.publishesUnready !== undefined) return false
    const pods = runningPods(kube, service)
    const isOnOneNode = new Set(pods.map(({ node }) => node)).size === 1
    return isOnOneNode && pods.every(({ ready }) => ready)
  })

const keptByUs = ({ services }: KubeFacts): Service[] => services.filter((one) => one.publishesUnready === 'ours')

/** Whether a restart of this node's kubelet takes pods out of a Service for a moment. */
export const losesBackends = (kube: KubeFacts, node: string): boolean => {
  const probed = kube.pods.filter((pod) => pod.node === node && pod.probed)
  return kube.services.some((one) => one.publishesUnready === undefined && podsBehind(probed, one).length > 0)
}

/** The field and our mark go in one request. A Service that was deleted meanwhile is skipped. */
async function publish(
  kube: KubeApi,
  services: readonly Pick<Service, 'namespace' | 'name'>[],
  isPublished: boolean,
): Promise<void> {
  const patch = {
    metadata: { annotations: { [publishedAnnotation]: isPublished ? 'true' : null } },
    spec: { publishNotReadyAddresses: isPublished || null },
  }
  for (const { namespace, name } of services)
    await tolerating(404, () => kube.patch({ apiVersion: 'v1', kind: 'Service' }, name, namespace, patch))
}

const keep = async (world: World): Promise<void> => publish(world.kube, servicesAtRisk(await readKube(world)), true)

/** A pod that is not ready by then has a reason of its own. */
const patienceMs = 60_000

/** `isLate`: the kubelets have reported pods since they started. Otherwise they have by their next heartbeat. */
type Release = { isLate?: true }

async function release(world: World, { isLate }: Release, task: TaskContext): Promise<void> {
  const first = isLate ? undefined : await readKube(world)
  const untilMs = world.clock.nowMs() + patienceMs
  const heartbeatMs = ({ nodes }: KubeFacts, node: string | null) =>
    nodes.find(({ name }) => name === node)?.heartbeatMs
  await waitFor(world, task, "the Services' pods to be ready again", async () => {
    const kube = await readKube(world)
    const unsettled = keptByUs(kube)
      .flatMap((service) => runningPods(kube, service))
      .find(({ ready, node }) => !ready || (first && heartbeatMs(kube, node) === heartbeatMs(first, node)))
    if (unsettled !== undefined && world.clock.nowMs() < untilMs)
      return `${unsettled.node} has not reported ${unsettled.namespace}/${unsettled.name} as ready`
    await publish(world.kube, keptByUs(kube), false)
    return null
  })
}

/** Always a change: which Services need it is known only then. The API's answers are the proof. */
const always = {
  predict: (facts: Facts) => facts,
  fingerprint: () => null,
  verify: async () => {},
} as const
const keeping = 'set publishNotReadyAddresses on Services whose pods are ready, and all on one node'
const releasing = 'remove publishNotReadyAddresses where migrate set it, once the pods are ready'

export const servicesKept: Operation<Facts, World, undefined, { services: string[] }> = {
  ...always,
  name: 'kube.services-kept',
  reads: ['kube'],
  diff: ({ kube }) => ({ services: servicesAtRisk(kube).map(titleOf) }),
  render: ({ services }) => ({ summary: keeping, notes: services }),
  apply: ({ kube }, _target, { services }) => publish(kube, services.map(fromTitle), true),
  undo: { how: releasing, run: (world, _target, _change, task) => release(world, {}, task) },
}

export const servicesReleased: Operation<Facts, World, Release | undefined, Release> = {
  ...always,
  name: 'kube.services-released',
  reads: [],
  diff: (_facts, _target, wanted) => ({ ...wanted }),
  render: () => ({ summary: releasing }),
  apply: (world, _target, change, task) => release(world, change, task),
  undo: { how: keeping, run: keep },
}
