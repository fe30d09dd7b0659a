import { z } from 'zod'
import { isReady } from '../access/kube/objects.ts'
import { FailedError } from '../base/errors.ts'
import { type Component, isMadeBy, signsOfServing } from './components.ts'
import { waitUntil } from './host.ts'
import { imagesOf } from './images.ts'
import { failureOf, keepsFailing } from './k3s-failure.ts'
import type { PlannedNode } from './layout.ts'
import { execIn, mustExecIn } from './node.ts'
import { type Manifest, toYaml } from './scenarios/manifests.ts'
import type { Scenario, Workload } from './scenarios/scenario.ts'

interface Cluster {
  lab: string
  nodes: readonly PlannedNode[]
  /** Whether the nodes have only the images of archives. */
  fromArchives: boolean
  /** The packaged components of K3s that are not disabled. */
  running: readonly Component[]
  /** How many times as long as containers these nodes may take. */
  patience: number
  say: (line: string) => void
}

const condition = z.object({ type: z.string(), status: z.string() })
/** Of nodes, leases and pods. */
const listSchema = z.object({
  items: z.array(
    z.object({
      metadata: z.object({ name: z.string(), namespace: z.string().default('') }),
      status: z.object({ phase: z.string().optional(), conditions: z.array(condition).default([]) }).prefault({}),
    }),
  ),
})

/** Starts K3s as install.sh does, the first server first, and waits until every node is Ready. */
export async function startCluster(cluster: Cluster): Promise<void> {
  const { lab, nodes, patience, say } = cluster
  const [first, ...others] = nodes.filter((node) => node.role === 'server')
  if (first === undefined) throw new FailedError('a cluster needs at least one server')
  say(`starting K3s on ${first.name}`)
  await start(lab, first)
  await waitUntilActive(cluster, first)
  const agents = nodes.filter((node) => node.role === 'agent')
  if (others.length > 0) say(`starting K3s on ${others.map((node) => node.name).join(', ')}`)
  await Promise.all(others.map((node) => start(lab, node)))
  await Promise.all(others.map((node) => waitUntilActive(cluster, node)))
  if (agents.length > 0) say(`starting K3s on ${agents.map((node) => node.name).join(', ')}`)
  await Promise.all(agents.map((node) => start(lab, node)))

  const timeoutMs = 180_000 * patience
  say(`waiting up to ${timeoutMs / 1000} s until every node is Ready`)
  let missing = nodes.map((node) => node.name)
  await waitUntil(
    {
      waitingFor: () => `${missing.join(', ')} to be Ready. To see why, run on the node: journalctl -u 'k3s*'`,
      timeoutMs,
      everyMs: 250,
    },
    async () => {
      const found = await get(lab, first.name, ['nodes'])
      const ready = new Set(found?.filter(({ status }) => isReady(status.conditions)).map((node) => node.metadata.name))
      // A new node can be Ready seconds before its first heartbeat, and pre-flight blocks without one.
      const leases = await get(lab, first.name, ['leases', '-n', 'kube-node-lease'])
      const alive = new Set(leases?.map((lease) => lease.metadata.name))
      missing = nodes.map((node) => node.name).filter((name) => !ready.has(name) || !alive.has(name))
      await refuseFailing(
        lab,
        nodes.filter(({ name }) => missing.includes(name)),
      )
      return missing.length === 0 ? true : undefined
    },
  )
}

/** Applies the scenario's workload, waits until its pods are ready or have succeeded, and then applies its trouble. */
export async function applyWorkload(cluster: Cluster, scenario: Scenario): Promise<void> {
  const { lab, nodes, fromArchives, say } = cluster
  const server = nodes[0]?.name ?? ''
  const names = nodes.map((node) => node.name)
  const workload = scenario.workload(names, imagesOf(fromArchives ? await busyboxOn(lab, server) : undefined))
  say(`applying the workload: ${summary(workload)}`)
  const apply = (objects: readonly Manifest[]) =>
    mustExecIn(lab, server, ['k3s', 'kubectl', 'apply', '-f', '-'], toYaml(objects))
  await apply(workload.objects)
  await waitForComponents(cluster)
  await waitForPods(cluster, workload.pods)
  if (workload.trouble !== undefined) await apply(workload.trouble)
}

function summary({ objects, trouble = [], pods }: Workload): string {
  const count = (kind: string) => [...objects, ...trouble].filter((object) => object.kind === kind).length
  const parts = [`${pods} pods in ${count('Namespace')} namespaces`, `${count('NetworkPolicy')} NetworkPolicies`]
  return [...parts, `${count('CronJob')} CronJobs`].join(', ')
}

async function waitForComponents({ lab, nodes, running, patience, say }: Cluster): Promise<void> {
  const signs = signsOfServing(running)
  if (signs.length === 0) return
  const timeoutMs = 300_000 * patience
  say(`waiting up to ${timeoutMs / 1000} s until K3s' packaged components are working`)
  let waiting = signs
  const waitingFor = () =>
    `${waiting.map(([object]) => object).join(', ')} to serve. To see why, run on a server: k3s kubectl -n kube-system get pods`
  await waitUntil({ waitingFor, timeoutMs, everyMs: 1_000 }, async () => {
    for (const [object, condition] of waiting) {
      const wait = ['wait', '-n', 'kube-system', object, `--for=${condition}`, '--timeout=5s']
      const { code } = await execIn(lab, nodes[0]?.name ?? '', ['k3s', 'kubectl', ...wait])
      if (code === 0) waiting = waiting.filter(([other]) => other !== object)
    }
    return waiting.length === 0 ? true : undefined
  })
}

/**
 * K3s starts kube-router only after a Ready heartbeat that is newer than its own start (its netpol.go). A kubelet with
 * no news sends one every five minutes, but it corrects a wrong status within ten seconds.
 */
export async function waitForKubeRouter({ lab, nodes, patience, say }: Cluster): Promise<void> {
  const withoutRules = async () => {
    const saved = await Promise.all(nodes.map(({ name }) => execIn(lab, name, ['iptables-save', '-t', 'filter'])))
    return nodes.filter((_, at) => !saved[at]?.stdout.includes('-j KUBE-ROUTER-FORWARD')).map(({ name }) => name)
  }
  let late = await withoutRules()
  if (late.length === 0) return
  const timeoutMs = 360_000 * patience
  say(`waiting up to ${timeoutMs / 1000} s until kube-router has its rules on ${late.join(', ')}`)
  const noImages = ['--subresource=status', '--type=merge', '--patch={"status":{"images":null}}']
  for (const name of late)
    await execIn(lab, nodes[0]?.name ?? '', ['k3s', 'kubectl', 'patch', 'node', name, ...noImages])
  const waitingFor = () =>
    `kube-router's rules on ${late.join(', ')}. To see why, run on the node: journalctl -u 'k3s*' -g 'network policy'`
  await waitUntil({ waitingFor, timeoutMs, everyMs: 1_000 }, async () => {
    late = await withoutRules()
    return late.length === 0 ? true : undefined
  })
}

async function waitForPods({ lab, nodes, running, patience, say }: Cluster, pods: number): Promise<void> {
  const server = nodes[0]?.name ?? ''
  const timeoutMs = 180_000 * patience
  say(`waiting up to ${timeoutMs / 1000} s until its pods are ready`)
  let waiting: string[] = ['any pod']
  await waitUntil({ waitingFor: () => `${waiting.join(', ')} to be ready`, timeoutMs, everyMs: 250 }, async () => {
    const found = await get(lab, server, ['pods', '-A'])
    if (found === undefined) return undefined
    if (found.filter(({ metadata }) => !isMadeBy(running, metadata)).length < pods) return undefined
    const behind = found.filter((pod) => pod.status.phase !== 'Succeeded' && !isReady(pod.status.conditions))
    waiting = behind.map((pod) => `${pod.metadata.namespace}/${pod.metadata.name}`)
    return behind.length === 0 ? true : undefined
  })
}

const serviceOf = (node: PlannedNode) => (node.role === 'server' ? 'k3s' : 'k3s-agent')

async function start(lab: string, node: PlannedNode): Promise<void> {
  await mustExecIn(lab, node.name, ['systemctl', 'daemon-reload'])
  await mustExecIn(lab, node.name, ['systemctl', 'enable', '--quiet', serviceOf(node)])
  await mustExecIn(lab, node.name, ['systemctl', 'start', '--no-block', serviceOf(node)])
}

/** The unit has Type=notify, so it is active only when K3s is ready: with its datastore and an API. */
async function waitUntilActive({ lab, patience }: Cluster, node: PlannedNode): Promise<void> {
  const service = serviceOf(node)
  let state = 'not started'
  const waitingFor = () => `${service} on ${node.name} to be active (it is ${state})`
  try {
    await waitUntil({ waitingFor, timeoutMs: 180_000 * patience, everyMs: 200 }, async () => {
      state = (await execIn(lab, node.name, ['systemctl', 'is-active', service])).stdout.trim()
      return state === 'active' || (await keepsFailing(lab, node.name, service)) ? true : undefined
    })
  } catch (error) {
    throw error instanceof FailedError ? await failureOf(lab, node.name, service, error.message) : error
  }
  await refuseFailing(lab, [node])
}

async function refuseFailing(lab: string, nodes: readonly PlannedNode[]): Promise<void> {
  for (const node of nodes) {
    const service = serviceOf(node)
    if (await keepsFailing(lab, node.name, service))
      throw await failureOf(lab, node.name, service, `${service} on ${node.name} fails again and again`)
  }
}

async function get(lab: string, server: string, what: string[]) {
  const got = await execIn(lab, server, ['k3s', 'kubectl', 'get', ...what, '-o', 'json'])
  return got.code === 0 ? listSchema.parse(JSON.parse(got.stdout)).items : undefined
}

/** The name of busybox's image, from K3s' air-gap archive. K3s may import the last archive only after it is ready. */
function busyboxOn(lab: string, server: string): Promise<string> {
  const waitingFor = () =>
    `a busybox among the images of ${server}. K3s' air-gap archive (k3s-airgap-images-*.tar.zst) has a busybox image: put the archive into the folder of --images`
  return waitUntil({ waitingFor, timeoutMs: 120_000, everyMs: 1_000 }, async () =>
    (await imagesOn(lab, server)).find((name) => /busybox:/.test(name)),
  )
}

async function imagesOn(lab: string, server: string): Promise<string[]> {
  const stdout = await mustExecIn(lab, server, ['k3s', 'crictl', '--timeout=60s', 'images', '-o', 'json'])
  const images = z.object({ images: z.array(z.object({ repoTags: z.array(z.string()).nullish() })) })
  return images.parse(JSON.parse(stdout)).images.flatMap((image) => image.repoTags ?? [])
}
