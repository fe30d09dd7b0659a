/** Reads every node and the API for one round. One that is down does not hold up the others. */
import { unreachable } from '../../access/kube/read.ts'
import { duration } from '../../base/duration.ts'
import { FailedError, MigrateError, nullIfFailed } from '../../base/errors.ts'
import { within } from '../../base/within.ts'
import { restartFamilies, restartHarm } from '../../cluster/k3s/restart-harm.ts'
import { isActive, isComing } from '../../cluster/k3s/unit.ts'
import type { Plan } from '../../engine/model.ts'
import { isAccepted } from '../../model/facts/accepted.ts'
import type { Facts, FamilyName, NodeFacts } from '../../model/facts/facts.ts'
import { readKube, type World } from '../../model/steps/world.ts'
import { patienceMs, type Work } from './decide.ts'
import { isCutOff, isHealthy, type Observed } from './observed.ts'
import { problemOf } from './problems.ts'

export interface RunOnWorld {
  world: Pick<World, 'inventory' | 'look' | 'clock'>
  plan: Plan
  /** Of the plan. */
  facts: Facts
}

/** What a rollback would find and do now. */
export interface Outlook {
  observed: Observed
  work: readonly Work[]
}

/** What has answered before is asked again for this long: one lost answer gives nothing up. */
const retryMs = 20_000
const momentMs = 1_000
/** A member that starts finds the others in less. */
const etcdPatienceMs = 45_000

const families: FamilyName[] = ['host', 'unit', 'guards', 'handover', 'network', 'cni', 'cni-dirs']
const ofServers: FamilyName[] = ['k3s', 'etcd-health']

/** That a node which is down could not be locked is no news, so this gives the cause. */
const whyNot = (error: unknown) =>
  error instanceof FailedError
    ? (error.cause instanceof MigrateError ? error.cause : error).message
    : Promise.reject(error)

interface How {
  /** Called before a node is read. */
  reach?(node: string): Promise<void>
  /** Those that were down last time. They get only a moment. */
  silent?: ReadonlyMap<string, string>
  /** Each gets one try, of at most this length. */
  onceMs?: number
  /** When the rollback last restarted K3s there. A restart gives the node its full time to recover again. */
  restartedMs?(node: string): number
}

/**
 * @param more what else the goal needs of each node
 * @param mayRestart the rollback may restart K3s
 */
export function lookout(world: RunOnWorld['world'], pace: number, more: FamilyName[] = [], mayRestart = false) {
  const { inventory, clock } = world
  const servers = inventory.nodes.flatMap(({ name, role }) => (role === 'server' ? name : []))
  const unhealthySinceMs = new Map<string, number>()
  /** A read that is too slow for one look goes on, and the next look takes it up. */
  const reads = new Map<string, Promise<unknown>>()
  const answered = new Map<string, boolean>()
  const lastSeen = new Map<string, NodeFacts>()
  /** It is slow to read, so each node is asked until it has told it once. */
  const beforeRestart = new Map<string, NodeFacts>()

  async function ask<Answer extends object>(
    key: string,
    read: () => Promise<Answer>,
    { silent, onceMs }: How,
  ): Promise<Answer | string> {
    const isPatient = onceMs === undefined && (answered.get(key) ?? !silent?.has(key))
    const limitMs = onceMs ?? (isPatient ? pace * retryMs : momentMs)
    const untilMs = clock.nowMs() + limitMs
    for (;;) {
      const reading = (reads.get(key) as Promise<Answer> | undefined) ?? read().finally(() => reads.delete(key))
      reads.set(key, reading)
      reading.then(
        () => answered.set(key, true),
        () => undefined,
      )
      const answer = await within(clock, Math.max(momentMs, untilMs - clock.nowMs()), reading.catch(whyNot))
      if (answer !== null && typeof answer !== 'string') return answer
      if (isPatient && clock.nowMs() + momentMs < untilMs) await clock.sleep(momentMs)
      else {
        answered.set(key, false)
        return answer ?? silent?.get(key) ?? `no answer within ${duration(limitMs)}`
      }
    }
  }

  /** After a failure, the next server is asked. One sick server does not mean that the API is down. */
  const readApi = (tries: number): Promise<Facts['kube']> =>
    readKube({ look: (wanted) => world.look(wanted, []) }).catch((error: unknown) =>
      error instanceof FailedError && tries > 1 ? readApi(tries - 1) : Promise.reject(error),
    )

  return async (how: How = {}): Promise<Observed> => {
    const readNode = async (name: string) => {
      await how.reach?.(name)
      const facts = await world.look([...families, ...more, ...(servers.includes(name) ? ofServers : [])], [name])
      const isUnread = mayRestart && !beforeRestart.has(name)
      const read = isUnread ? (await world.look(restartFamilies, [name]).catch(nullIfFailed))?.nodes[name] : undefined
      if (read) beforeRestart.set(name, read)
      return facts.nodes[name] as NodeFacts
    }
    const names = inventory.nodes.map(({ name }) => name)
    const [kube, ...read] = await Promise.all([
      ask(' API', () => readApi(servers.length), how),
      ...names.map((name) => ask(name, () => readNode(name), how)),
    ])
    const [nowMs, nodes] = [clock.nowMs(), read.filter((one) => typeof one !== 'string')]
    for (const node of nodes) lastSeen.set(node.name, node)
    for (const name of names) {
      if (!nodes.some((node) => node.name === name && !isHealthy(node))) unhealthySinceMs.delete(name)
      else if (!unhealthySinceMs.has(name)) unhealthySinceMs.set(name, nowMs)
    }
    const silent = new Map(
      names.flatMap((name, at) => (typeof read[at] === 'string' ? [[name, read[at]] as const] : [])),
    )
    const api = typeof kube === 'string' ? null : kube
    const noRestart = new Map(
      nodes.flatMap(({ name, unit, network }) => {
        const read = beforeRestart.get(name)
        // A K3s that has started since has applied it all.
        const harm =
          isActive(unit) &&
          read?.unit.mainPid === unit.mainPid &&
          restartHarm({ ...read, network }, api ?? unreachable(''), inventory)
        return harm ? [[name, harm] as const] : []
      }),
    )
    const givenUp = (api?.nodes ?? []).flatMap(({ name }) =>
      !names.includes(name) && isAccepted(`node-left-behind:${name}`, inventory.accept) ? name : [],
    )
    const seen = { nowMs, pace, nodes, silent, lastSeen, servers, kube: api, noRestart, givenUp }
    const observed = { ...seen, recovering: [], allStartPods: false }
    const mayRecover = (node: NodeFacts) => {
      const sinceMs = Math.max(unhealthySinceMs.get(node.name) ?? 0, how.restartedMs?.(node.name) ?? 0)
      const limitMs = pace * (isCutOff(observed, node) ? etcdPatienceMs : patienceMs)
      return !isHealthy(node) && isComing(node.unit) && nowMs - sinceMs < limitMs
    }
    const recovering = nodes.filter(mayRecover).map(({ name }) => name)
    return { ...observed, recovering, allStartPods: nodes.every((node) => problemOf(observed, node) === null) }
  }
}
