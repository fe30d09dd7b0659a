/** From what the nodes have heard to connections between workloads, judged by the policies. Pure. */
import { namespacedName } from '../../../cluster/pods/namespaced-name.ts'
import { workloadOf } from '../../../cluster/pods/workload.ts'
import { droppedRangeFinder } from '../../../cluster/policies/running.ts'
import type { Facts } from '../../../model/facts/facts.ts'
import { behind, intentFinder, isPublic, nameOf, type Party, partyFinder, policyReader } from './ends.ts'
import type { Heard, SeenOpening } from './listen.ts'
import { hasEnded, isInRollout, isStarting, type PodLife, workloadName } from './pod-lives.ts'
import { type Connection, connectionName, failedOf, joined } from './schema.ts'
import { hasFailed, tracer } from './traces.ts'

/** kube-router has needed up to ten seconds to learn of a pod on a busy node, and the pod may pull an image first. */
const newForMs = 30_000
/** Those that fail come first. */
const mostKept = 5_000

/** Whether a failure is that of a pod that was being replaced. `servers`: the one that got it, or all that could have. */
function isOfRollout(one: SeenOpening, client: Party, servers: readonly PodLife[], isKnown: boolean): boolean {
  const { firstMs, lastMs, outcome, refuser, called, server } = one
  if (firstMs >= (client.life?.deletedMs ?? Number.POSITIVE_INFINITY)) return true
  if (outcome === 'stalled') return [...servers, client.life].some((life) => life && hasEnded(life, firstMs))
  if (!isKnown) return [firstMs, lastMs].every((atMs) => servers.some((life) => isInRollout(life, atMs)))
  // A Service must stop sending to a pod that has ended. A rule that refuses a new pod's clients is no part of its start.
  const isRefusal = refuser !== '' || outcome.startsWith('refused')
  return servers.some((life) =>
    hasEnded(life, firstMs) ? called === server || isInRollout(life, lastMs) : !isRefusal && isStarting(life, lastMs),
  )
}

/** @param later the API at the end of the watch */
export function ownConnections(
  heard: Heard,
  facts: Facts,
  later: Facts['kube'],
  lives: readonly PodLife[],
): Connection[] {
  const lasting = new Set(later.services.map(namespacedName))
  const services = [...later.services, ...facts.kube.services.filter((one) => !lasting.has(namespacedName(one)))]
  const now = { ...facts, kube: { ...later, services } }
  const parties = partyFinder(now, lives)
  const { first, lastSeen, traceOf } = tracer(heard, parties)
  const [policiesSay, meantBy] = [policyReader(facts, later), intentFinder(facts)]
  const rangesDropping = droppedRangeFinder({ ...facts, kube: later })

  /** The pod that got it. If it reached none, what the Service leads to. */
  function serverOf(one: SeenOpening, last: SeenOpening) {
    const called = parties.serviceAt(one.called, one.calledPort, one.protocol)
    const party = parties.serverAt(last.server, last.port, last.firstMs)
    if (called && party.life === undefined) {
      const atEnd = behind(now, called.service, called.port, one.calledPort)
      const { backends, named } =
        atEnd.backends.length > 0 ? atEnd : behind(facts, called.service, called.port, one.calledPort)
      named.serviceLacks = atEnd.named.serviceLacks
      // A Service without a selector leads to any address.
      const isTranslated = backends.length === 0 && last.server !== one.called
      const ends = isTranslated ? [{ end: party.end, port: last.port }] : backends
      return { party, named, backends: ends, lives: parties.livesBehind(called.service), isKnown: false }
    }
    const service = called && namespacedName(called.service)
    const named = { server: nameOf(party.end), port: last.port, service, serviceLacks: null }
    const backends = [{ end: party.end, port: last.port }]
    return { party, named, backends, lives: party.life ? [party.life] : [], isKnown: true }
  }

  function connectionOf(one: SeenOpening): { connection: Connection; job: string | null }[] {
    const { outcome, count, protocol } = one
    const last = hasFailed(one) ? lastSeen(one) : one
    const [client, server] = [parties.at(one.client, one.firstMs, one.pod), serverOf(one, last)]
    const isOutside = client.end.kind === 'address' && client.node === null
    const isBetweenNodes = client.end.kind === 'node' && server.party.node !== null && server.party.node !== client.node
    if (!client.life && !server.party.life && server.named.service === null && !isBetweenNodes) return []
    // A client outside may be gone, or have a bad line.
    if (isOutside && ['stalled', 'late', 'unheard'].includes(outcome)) return []

    const said = policiesSay(client.end, server.backends, protocol)
    const [meant] = server.backends.flatMap(({ end, port }) => meantBy({ from: client.end, to: end, port }) ?? [])
    const isMeant = said === 'forbid' && meant !== undefined
    const droppedRanges = (said === 'forbid' ? server.backends : []).flatMap(({ end, port }) =>
      rangesDropping({ from: client.end, to: end, port, protocol: protocol === 'tcp' ? 'TCP' : 'UDP' }),
    )
    // What the policies forbid would fail without a rollout too.
    const inRollout = hasFailed(one) && said !== 'forbid' && isOfRollout(one, client, server.lives, server.isKnown)
    const isFailure = outcome !== 'answered' && !inRollout
    const mask = parties.at(last.seenAs, last.firstMs).end
    const isMasked = said === 'allow' && last.seenAs !== one.client
    const isFromInternet = isOutside && isPublic(one.client)
    const connection: Connection = {
      client: isMeant ? workloadName(meant) : isFromInternet ? 'internet' : nameOf(client.end),
      ...server.named,
      protocol,
      by: 'client',
      policies: isMeant || droppedRanges.length > 0 ? 'mean-to-allow' : said,
      ...(droppedRanges.length > 0 && { droppedRanges: [...new Set(droppedRanges)] }),
      tried: inRollout ? 0 : count,
      failed: isFailure ? { [outcome]: count } : {},
      inRollout: inRollout ? count : 0,
      jobs: null,
      whileNew: [client, server.party].some(
        ({ life }) => life && one.lastMs < (life.readyMs ?? life.bornMs) + newForMs,
      ),
      maskedAs: isMasked && policiesSay(mask, server.backends, protocol) === 'forbid' ? last.seenAs : null,
      trace: isFailure ? traceOf(one) : null,
    }
    const owner = client.life && workloadOf(client.life.pod)
    return [{ connection, job: owner?.kind === 'Job' && !inRollout ? owner.name : null }]
  }

  const all = first.filter(({ isProbe }) => !isProbe).flatMap(connectionOf)
  const byName = Map.groupBy(all, ({ connection }) => connectionName(connection))
  return joined(all.map(({ connection }) => connection))
    .map((one) => {
      const ofJobs = (byName.get(connectionName(one)) ?? []).filter(({ job }) => job !== null)
      const jobsIn = (list: typeof ofJobs) => new Set(list.map(({ job }) => job)).size
      const failed = jobsIn(ofJobs.filter(({ connection }) => failedOf(connection) > 0))
      return { ...one, jobs: ofJobs.length === 0 ? null : { tried: jobsIn(ofJobs), failed } }
    })
    .toSorted((a, b) => failedOf(b) - failedOf(a) || b.tried - a.tried)
    .slice(0, mostKept)
}
