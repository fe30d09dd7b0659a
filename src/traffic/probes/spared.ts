/** What probes must spare: what the inventory excludes, and servers that hold a connection against its client. */

import type { KubePod } from '../../access/kube/facts.ts'
import { podsBehind, type Service } from '../../access/kube/services.ts'
import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import { serviceOfPod } from '../../cluster/pods/turns.ts'
import type { Facts } from '../../model/facts/facts.ts'

/** A port that a connection passes or ends at. */
interface Stop {
  namespace?: string
  port: number
  name?: string | null
}

/** OpenSSH, MySQL and MariaDB lock out clients that connect without logging in. So do the guards of mail, FTP and VNC servers. */
const waryPorts = [21, 22, 25, 110, 143, 465, 587, 993, 995, 2022, 2222, 3306, 5900]
const waryName = /(^|-)(ssh|sftp|ftp|mysql|mariadb|smtp|submission|imap|pop3|vnc)/

function ofPod({ namespace, containerPorts = [] }: KubePod, port: number | string): Stop[] {
  const declared = containerPorts.filter((one) => one.port === port || one.name === port)
  return [
    ...(typeof port === 'number' ? [{ namespace, port }] : []),
    ...declared.map((one) => ({ namespace, port: one.port, name: one.name })),
  ]
}

const ofServices = ({ kube }: Facts, isMeant: (service: Service, port: Service['ports'][number]) => boolean): Stop[] =>
  kube.services.flatMap((service) =>
    service.ports
      .filter((one) => isMeant(service, one))
      .flatMap(({ port, targetPort = port }) => [
        { namespace: service.namespace, port },
        ...podsBehind(kube.pods, service).flatMap((pod) => ofPod(pod, targetPort)),
      ]),
  )

/** ServiceLB's pods pass a connection on to their Service. */
function throughPod(facts: Facts, pod: KubePod, port: number): Stop[] {
  const own = serviceOfPod(pod)
  if (own === undefined) return ofPod(pod, port)
  return ofServices(facts, (service, one) => namespacedName(service) === own && one.port === port)
}

function behind(facts: Facts, to: string, port: number): Stop[] {
  const [, scheme, name = to] = /^([a-z-]+):([^@]*)/.exec(to) ?? []
  const isNamed = (one: { namespace: string; name: string }) => `${one.namespace}/${one.name}` === name
  switch (scheme) {
    case undefined:
      return facts.kube.pods.filter(isNamed).flatMap((pod) => throughPod(facts, pod, port))
    case 'service':
    case 'dns':
      return ofServices(facts, (service, one) => isNamed(service) && one.port === port)
    case 'node-port':
      return ofServices(facts, (_, one) => one.nodePort === port)
    case 'load-balancer':
      return ofServices(facts, ({ addresses = [] }, one) => addresses.includes(name) && one.port === port)
    case 'host-port':
      return facts.kube.pods
        .filter(({ node }) => node === name)
        .flatMap((pod) =>
          (pod.containerPorts ?? [])
            .filter((one) => (pod.hostNetwork ? one.port : one.hostPort) === port)
            .flatMap((one) => throughPod(facts, pod, one.port)),
        )
    default:
      return []
  }
}

/** `to` as in a pair. */
type Destination = { to: string; port: number }

const stopsOf = (facts: Facts, { to, port }: Destination): Stop[] => [{ port }, ...behind(facts, to, port)]

/** Its server counts connections that end without a login, by what its ports are called. */
export const isWary = (facts: Facts, destination: Destination): boolean =>
  stopsOf(facts, destination).some(({ port, name }) => waryPorts.includes(port) || waryName.test(name ?? ''))

const httpPorts = [80, 3000, 5000, 8000, 8080, 8081, 8123, 9090]
const httpName = /^(http|web|ui|api|metrics)(-|$)/

/** A `GET /` is usual there, by what its ports are called. */
export const looksLikeHttp = (facts: Facts, destination: Destination): boolean =>
  stopsOf(facts, destination).some(({ port, name }) => httpPorts.includes(port) || httpName.test(name ?? ''))

export const isExcludedStop = ({ unprobed }: Facts, { namespace = '', port = 0 }: Partial<Stop>): boolean =>
  unprobed !== undefined && (unprobed.namespaces.includes(namespace) || unprobed.ports.includes(port))

/** A connection to it would pass a namespace or a port that the inventory excludes. */
export const isExcluded = (facts: Facts, destination: Destination): boolean =>
  facts.unprobed !== undefined && stopsOf(facts, destination).some((stop) => isExcludedStop(facts, stop))
