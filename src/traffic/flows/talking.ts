/** Pairs to probe that really talk to each other. Pure. */

import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import { flowNameOf } from '../../cluster/pods/workload.ts'
import { mayOpenItself } from '../../cluster/policies/release-faults.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { type Path, pair, uniquePairs } from '../probes/pairs.ts'
import { listenersOf, sourcesOf } from '../probes/representatives.ts'

/** To pods, and as many to Services. A run probes each of them twice a second. */
const most = 6

/** Only a server's first port is probed. */
export function talkingPairs(facts: Facts): Path[] {
  const [sources, servers] = [Map.groupBy(sourcesOf(facts), flowNameOf), Map.groupBy(listenersOf(facts), flowNameOf)]
  const services = new Map(facts.kube.services.map((service) => [namespacedName(service), service]))
  const pairs = (facts.flows?.flows ?? []).flatMap(({ client, server, protocol, port, answered, service }) => {
    const [from, to] = [sources.get(client.name)?.[0], servers.get(server.name)?.[0]]
    if (!answered || protocol !== 'tcp' || from === undefined || to?.ports[0] !== port) return []
    const called = services.get(service ?? '')
    if (mayOpenItself(facts.kube, from, called)) return []
    const front = called?.ports.find((one) => one.protocol === 'TCP')
    return front
      ? pair(namespacedName(from), `service:${service}`, front.port)
      : pair(namespacedName(from), namespacedName(to), port)
  })
  return [...Map.groupBy(uniquePairs(pairs), ({ to }) => to.startsWith('service:')).values()].flatMap((kind) =>
    kind.slice(0, most),
  )
}
