import type { KubeApi } from '../access/kube/api.ts'
import { readKube } from '../access/kube/read.ts'
import { UnknownOutcomeError, UnreachableError } from '../access/ssh/errors.ts'
import type { Nodes } from '../access/ssh/node.ts'
import { keepingLast } from '../base/cached.ts'
import { defined } from '../base/defined.ts'
import { FailedError, InputError, messageOf } from '../base/errors.ts'
import { readBalancers } from '../changes/load-balancer/read.ts'
import { readInstallation } from '../cluster/cilium/installation.ts'
import { readObstacles } from '../cluster/pods/obstacles.ts'
import { lookUp } from '../cluster/values/chart-objects.ts'
import type { Clock, FactsReader } from '../engine/model.ts'
import type { Inventory } from '../inventory/schema.ts'
import type { Facts, NodeFacts, NodeFamily, NodePart } from '../model/facts/facts.ts'
import { factsWithoutSecrets, marksOf, withShownDigests } from '../model/facts/secrets.ts'
import type { World } from '../model/steps/world.ts'
import { readStuck } from '../rollback/recovery/stuck/read.ts'
import { readTraffic } from '../traffic/flows/watcher.ts'
import { changedIn, probeFamilies } from '../traffic/judge/paths.ts'
import { readEnded } from '../traffic/probes/ended-pods.ts'
import { collect } from './collect.ts'
import { isNodePart, nodeFamilies } from './families.ts'
import type { OperatorFacts } from './operator.ts'
import { PassedOn } from './passed-on.ts'

const probes = [...probeFamilies, 'paths', 'writes', 'baseline'] as const

/** Each tries something on the cluster. It gets all other facts, and the record that its result will be compared with. */
type Probes = { [Name in (typeof probes)[number]]: (facts: Facts, before?: Facts) => Promise<Facts[Name]> }

export interface FactsSources extends Probes, Pick<World, 'foundValues'> {
  inventory: Pick<Inventory, 'spellings' | 'cluster' | 'nodes' | 'probes' | 'accept' | 'cilium'>
  nodes: Nodes
  kube: KubeApi
  /** Starts a bare sandbox on each of these nodes. Gets all other facts. */
  newPods(facts: Facts, nodes: readonly string[]): Promise<NonNullable<Facts['newPods']>>
  /** Looks at the operator's own machine. Absent if nothing there is used. */
  operator?(): Promise<OperatorFacts>
  clock: Clock
}

const isNodeFamily = (name: string): name is NodeFamily => nodeFamilies.some((family) => family === name)

/** Waits for all, and throws one error with every reason. A reason that all nodes share is listed once. */
async function waitForAll<T>(promises: readonly Promise<T>[]): Promise<T[]> {
  const settled = await Promise.allSettled(promises)
  const errors = settled.flatMap((one) => (one.status === 'rejected' ? [one.reason as unknown] : []))
  const messages = [...new Set(errors.map(messageOf))]
  if (messages.length === 1) throw errors[0]
  if (messages.length > 1) {
    const Kind = errors.every((error) => error instanceof InputError) ? InputError : FailedError
    throw new Kind(messages.join('\n'))
  }
  return settled.flatMap((one) => (one.status === 'fulfilled' ? [one.value] : []))
}

/** The node did not answer, or not completely. An unknown host key or an unexpected answer is an error of its own. */
const isNoAnswer = (error: unknown): error is Error =>
  error instanceof UnreachableError || error instanceof UnknownOutcomeError

/**
 * Reads facts from nodes and the API, all at the same time. A node without facts is read completely, whatever was asked for. A
 * node that did not answer before is read only when it is asked for. Slow families, or those that only pre-flight needs, are read
 * only when they are asked for: reachability, paths, entrances, doors, ways, datagrams, exits, probed, writes, obstacles, stuck, balancers, installation, needed, traffic.
 */
export function factsReader(sources: FactsSources): FactsReader<Facts> {
  const nodeNames = sources.inventory.nodes.map((node) => node.name)
  const lastSandboxes = new Map<string, NodeFacts['sandboxes']>()
  const marksWith = keepingLast((found: string | undefined) => marksOf(sources.inventory, found))
  const passedOn = new PassedOn()
  let foundValues: string | undefined
  const shown = <T>(answer: T): T => factsWithoutSecrets(answer, marksWith(foundValues))
  const readNode = async (
    name: string,
    families: readonly (NodeFamily | NodePart)[],
    before: NodeFacts | undefined,
    wholeRules: boolean,
  ) => {
    const address = sources.inventory.nodes.find((node) => node.name === name)?.address ?? name
    if (families.length === 0 && before) return before
    const wanted = before ? families.filter(isNodeFamily) : nodeFamilies
    const update = before && { parts: families.filter(isNodePart), of: before }
    const options = { address, clock: sources.clock, sandboxes: lastSandboxes.get(name), update, wholeRules }
    const { clockOffsetMs, ...read } = await collect(sources.nodes.get(name), wanted, options)
    if (read.sandboxes) lastSandboxes.set(name, read.sandboxes)
    const masked = shown(read)
    // A part of the family brings the earlier facts along, which have their marks.
    if (masked.k3s && wanted.includes('k3s'))
      masked.k3s = { ...passedOn.ofFiles(name, masked.k3s), files: withShownDigests(masked.k3s.files) }
    if (masked.cni) masked.cni.files = withShownDigests(masked.cni.files)
    const node = { ...before, ...masked, name, address } as NodeFacts
    // The earlier offset may be from another machine: a plan is made here and run there.
    return { ...node, host: { ...node.host, clockOffsetMs } }
  }

  return {
    problem({ kube, stuck, balancers }, families) {
      if (families.includes('kube') && !kube.reachable)
        return `the Kubernetes API does not answer: ${kube.error ?? 'no reason given'}`
      if (families.includes('stuck') && stuck?.error)
        return `stuck objects cannot be read from the Kubernetes API: ${stuck.error}`
      if (families.includes('balancers') && balancers?.error)
        return `the load balancers cannot be read from the Kubernetes API: ${balancers.error}`
      return null
    },
    async read(families, targets, previous, records) {
      if (sources.foundValues) foundValues = await sources.foundValues()
      const ofNodes = families.filter((name) => isNodeFamily(name) || isNodePart(name))
      const asked = typeof targets === 'string' ? nodeNames : targets.filter((target) => nodeNames.includes(target))
      const isWanted = (name: string) => {
        if (previous?.silent?.[name] !== undefined) return ofNodes.length > 0 && asked.includes(name)
        return asked.includes(name) || !previous?.nodes[name]
      }
      const names = nodeNames.filter(isWanted)
      const readOne = (name: string): Promise<[string, NodeFacts | Error]> =>
        readNode(name, ofNodes, previous?.nodes[name], families.includes('whole-rules')).then(
          (node) => [name, node],
          (error: unknown) => (targets === 'answering' && isNoAnswer(error) ? [name, error] : Promise.reject(error)),
        )
      const kubeWanted = families.includes('kube') || previous === null
      const operatorWanted = families.includes('operator') || previous === null
      const askedMs = sources.clock.nowMs()
      const dated = <T>(answer: T) => ({ ...shown(answer), askedMs })
      const [read, kube, operator, obstacles, stuck, balancers, installation, needed] = await Promise.all([
        waitForAll(names.map(readOne)),
        previous && !kubeWanted
          ? previous.kube
          : readKube(sources.kube).then((answer) => dated(passedOn.ofStart(answer))),
        operatorWanted ? sources.operator?.() : previous.operator,
        families.includes('obstacles') ? readObstacles(sources.kube).then(shown) : previous?.obstacles,
        families.includes('stuck') ? readStuck(sources.kube).then(dated) : previous?.stuck,
        families.includes('balancers') ? readBalancers(sources.kube).then(shown) : previous?.balancers,
        families.includes('installation') ? readInstallation(sources.kube).then(shown) : previous?.installation,
        families.includes('needed') && previous?.needed ? lookUp(sources.kube, previous.needed) : previous?.needed,
      ])
      const nodes = { ...previous?.nodes }
      const silent = { ...previous?.silent }
      for (const [name, answer] of read) {
        if (answer instanceof Error) {
          silent[name] = answer.message
          delete nodes[name]
        } else {
          nodes[name] = answer
          delete silent[name]
        }
      }
      const unprobed = sources.inventory.probes.exclude
      const { flows, baseline, paths, entrances } = previous ?? {}
      const accepted = [...sources.inventory.accept]
      const facts: Facts = {
        format: 1,
        cluster: sources.inventory.cluster.name,
        readAt: new Date(sources.clock.nowMs()).toISOString(),
        nodes: passedOn.compared(nodes),
        ...(Object.keys(silent).length === 0 ? {} : { silent }),
        ...(unprobed === undefined ? {} : { unprobed }),
        ...(sources.inventory.cilium.loadBalancerPool !== undefined && { hasPool: true as const }),
        ...(accepted.length > 0 && { accepted }),
        kube,
        reachability: previous?.reachability ?? null,
        ...defined({ operator, obstacles, stuck, balancers, installation, needed, flows, baseline, paths, entrances }),
        ...(records?.before?.worked && { worked: records.before.worked }),
      }
      // Together, because each waits for attempts that time out.
      const changed = changedIn(families)
      const tried = await waitForAll<unknown[]>([
        ...probes
          .filter((name) => families.includes(name))
          .map(async (name) => [name, await sources[name](facts, records?.before)]),
        ...(changed.length === 0 ? [] : [sources.newPods(facts, changed).then((pods) => ['newPods', pods])]),
      ])
      const ended =
        kube.reachable &&
        probeFamilies.some((name) => families.includes(name)) &&
        (await readEnded(sources.kube, facts))
      const readEnd = (name: string) => readNode(name, ['netfilter', 'network', 'sandboxes'], nodes[name], false)
      const traffic = families.includes('traffic') &&
        kube.reachable && { traffic: await readTraffic(sources, kube, { facts, readNode: readEnd }) }
      return { ...facts, ...Object.fromEntries(tried.filter(([, read]) => read !== undefined)), ...ended, ...traffic }
    },
  }
}
