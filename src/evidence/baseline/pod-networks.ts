import { isIP } from 'node:net'
import type { KubePod } from '../../access/kube/facts.ts'
import type { Node, Nodes } from '../../access/ssh/node.ts'
import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { sandboxOf } from '../../traffic/probes/pairs.ts'
import { compareText } from '../../traffic/probes/pick.ts'
import { askProbe, type PodLook } from '../../traffic/probes/requests.ts'
import type { Evidence, PodNetwork, Series } from './evidence.ts'
import { messageOf, pause, type WatchTime } from './watch-time.ts'

/** `isLight`: it looks rarely, because each look is a command on the node. */
type LookTime = WatchTime & { isLight?: boolean | undefined }

/** On each node: pods whose connections fail, and one without failures to compare them with. */
const failingPods = 3
const soundPods = 1
const mostDestinations = 3

/**
 * Chooses pods whose network namespace is worth a closer look, and addresses to look up there. These are pods that fail to
 * connect although no policy denies it. If nothing fails, one pod of each node.
 */
export function podsToLookInto(series: readonly Series[], facts: Facts): { pods: KubePod[]; destinations: string[] } {
  const pods = new Map(facts.kube.pods.map((pod) => [namespacedName(pod), pod]))
  const tried = series.filter(
    ({ from, allowed, attempts }) => allowed !== false && pods.has(from) && attempts.length > 0,
  )
  const worst = (list: readonly Series[]) => Math.max(0, ...list.map(shareFailed))
  const byNode = Map.groupBy(tried, ({ fromNode }) => fromNode)
  const chosen = [...byNode].flatMap(([, list]) => {
    const sources = [...Map.groupBy(list, ({ from }) => from)]
      .map(([from, own]) => ({ from, share: worst(own) }))
      .toSorted((a, b) => b.share - a.share || compareText(a.from, b.from))
    const failing = sources.filter(({ share }) => share > 0).slice(0, failingPods)
    const sound = sources.filter(({ share }) => share === 0).slice(0, soundPods)
    return [...failing, ...sound]
  })
  const names = new Set(chosen.map(({ from }) => from))
  const addresses = tried
    .filter(({ from, address }) => names.has(from) && isIP(address) !== 0)
    .toSorted((a, b) => shareFailed(b) - shareFailed(a) || compareText(a.id, b.id))
    .map(({ address }) => address)
  return {
    pods: chosen.flatMap(({ from }) => pods.get(from) ?? []),
    destinations: [...new Set(addresses)].slice(0, mostDestinations),
  }
}

const shareFailed = ({ attempts }: Series) =>
  attempts.filter(([, , outcome]) => outcome !== 'ok').length / attempts.length

/** Watches the network namespaces of the pods that `podsToLookInto` chooses. */
export async function watchFailingPods(
  nodes: Nodes,
  time: LookTime,
  series: readonly Series[],
  facts: Facts,
): Promise<Pick<Evidence, 'podNetworks' | 'notMeasured'>> {
  const { pods, destinations } = podsToLookInto(series, facts)
  const choices = pods.flatMap((pod) => {
    const netns = sandboxOf(pod, facts)?.netns
    if (!netns || pod.node === null) return []
    return [{ node: pod.node, namespace: pod.namespace, pod: pod.name, netns, destinations }]
  })
  const watched = await Promise.all(
    [...Map.groupBy(choices, ({ node }) => node)].map(([name, list]) => watchPodNetworks(nodes.get(name), list, time)),
  )
  return {
    podNetworks: watched.flatMap(({ networks }) => networks),
    notMeasured: watched.flatMap(({ problem }) => (problem === null ? [] : [`networks of pods: ${problem}`])),
  }
}

/** A pod whose network namespace is read, and the addresses to look up in it. */
interface PodChoice {
  namespace: string
  pod: string
  /** Path of its network namespace on the node. */
  netns: string
  destinations: readonly string[]
}

/** Often enough to see a rule that exists for seconds only. */
const shortestPauseS = 2
const lightPauseS = 20
const mostLooks = 60
/** How often each address is looked up in one look. */
const lookups = 10
const timeoutMs = 60_000

/**
 * Reads the network namespaces of pods on one node again and again. Only reads. The result has everything that was there at
 * least once. Sockets are those of the last look.
 */
export async function watchPodNetworks(
  node: Node,
  choices: readonly PodChoice[],
  { clock, durationMs, signal, isLight }: LookTime,
): Promise<{ networks: PodNetwork[]; problem: string | null }> {
  const untilMs = clock.nowMs() + durationMs
  const pauseS = Math.max(isLight ? lightPauseS : shortestPauseS, Math.round(durationMs / 1000 / mostLooks))
  const seen = choices.map((): PodLook[] => [])
  const problems = new Set<string>()
  let looks = 0
  while (choices.length > 0 && !signal?.aborted) {
    try {
      const pods = choices.map(({ netns, destinations }) => ({ netns, destinations }))
      const { networks } = await askProbe(node, 'look-into-pods', { pods, times: lookups }, { mode: 'read', timeoutMs })
      for (const [index, look] of networks.entries()) if (look.exists) seen[index]?.push(look)
      looks += 1
    } catch (error) {
      problems.add(messageOf(error))
    }
    if (clock.nowMs() + pauseS * 1000 > untilMs) break
    await pause(clock, pauseS * 1000, signal)
  }
  if (choices.length > 0 && looks === 0 && problems.size === 0)
    return { networks: [], problem: `${node.name}: stopped before the pods' networks were read` }
  const networks = choices.flatMap((choice, index) => {
    const found = inAllLooks(seen[index] ?? [])
    if (found) return [{ namespace: choice.namespace, pod: choice.pod, node: node.name, ...found }]
    problems.add(`${node.name}: ${choice.namespace}/${choice.pod} has no network namespace any longer`)
    return []
  })
  return { networks, problem: problems.size > 0 ? [...problems].join('; ') : null }
}

/** The kernel's own three routing rules, as `ip rule` prints them. */
const kernelRules = /^(0: from all lookup local|32766: from all lookup main|32767: from all lookup default)$/
const mostRules = 100

/** What was read from one namespace, in all looks together. null: there was none. */
function inAllLooks(looks: readonly PodLook[]): Omit<PodNetwork, 'namespace' | 'pod' | 'node'> | null {
  const last = looks.at(-1)
  if (last === undefined) return null
  const all = (list: 'groups' | 'tables' | 'rules') => [...new Set(looks.flatMap((look) => look[list]))]
  const routes = looks.flatMap((look) => look.routes)
  const neighbours = new Map(looks.flatMap((look) => look.neighbours).map((one) => [one.address, one]))
  return {
    routes: [...Map.groupBy(routes, ({ destination }) => destination)].map(([destination, own]) => ({
      destination,
      asked: own.length,
      unicast: own.filter(({ kind }) => kind === 'unicast').length,
      answers: [...new Set(own.map(({ kind }) => `netlink: ${kind}`))],
    })),
    neighbours: [...neighbours.values()],
    multicastGroups: all('groups'),
    sockets: last.sockets,
    netfilterTables: all('tables'),
    foreignRules: all('rules')
      .filter((rule) => !kernelRules.test(rule))
      .slice(0, mostRules),
  }
}
