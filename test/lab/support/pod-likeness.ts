/** All that can be seen of a pod's network on a real node, without what differs between any two pods. */
import type { Pod } from '../../../bench/in-place/api.ts'
import { namespaceOfNode, namespaceOfPod } from '../../../bench/in-place/places.ts'
import { mustRun } from '../../../src/base/program.ts'
import type { Lab } from '../../../src/lab/lab.ts'
import { onNode } from './lab-access.ts'

export type Likeness = Record<string, string>

const flat = (path: string, value: unknown): [string, string][] =>
  typeof value === 'object' && value !== null && !Array.isArray(value)
    ? Object.entries(value).flatMap(([key, inner]) => flat(`${path}.${key}`, inner))
    : [[path, JSON.stringify(value)]]

const byKey = (path: string, text: string): [string, string][] =>
  [...text.matchAll(/^\s*([^:=\n]+?)\s*[:=]\s+(.+)$/gm)].map(([, key, value = '']) => [`${path}.${key}`, value])

/** Numbers that the kernel or the agent counts up or draws. */
const ofThisPod =
  /\.(ifindex|link_index|link_netnsid|interface-index|port_id|no|id|designated_port|\w+_timer|\w+_key|\w+_secret|nf_conntrack_count)$/

async function endOf(side: string, namespace: string, link: string, sysctls: string) {
  const inside = (...argv: string[]) => mustRun(['nsenter', `--net=${namespace}`, ...argv])
  const kinds = (list: { kind: string }[]) => [...new Set(list.map(({ kind }) => kind))].join(' ')
  const [details] = JSON.parse(await inside('ip', '-j', '-d', 'link', 'show', link))
  return [
    ...flat(`${side}.link`, details),
    ...byKey(`${side}.offload`, await inside('ethtool', '-k', link)),
    ...byKey(`${side}.channels`, await inside('ethtool', '-l', link)),
    ...byKey(`${side}.sysctl`, await inside('sysctl', '-aer', sysctls)),
    [`${side}.qdiscs`, kinds(JSON.parse(await inside('tc', '-j', 'qdisc', 'show', 'dev', link)))],
    [`${side}.filters`, kinds(JSON.parse(await inside('tc', '-j', 'filter', 'show', 'dev', link, 'ingress')))],
    [`${side}.routes`, await inside('ip', '-4', 'route', 'show', 'dev', link)],
    [`${side}.addresses`, /inet \S+( brd \S+)?/.exec(await inside('ip', '-4', 'address', 'show', link))?.[0] ?? ''],
    [`${side}.fixed-neighbours`, await inside('ip', 'neighbour', 'show', 'dev', link, 'nud', 'permanent')],
  ]
}

async function endpointOf(lab: Lab, node: string, address: string) {
  const ask = `curl -s --unix-socket /run/cilium/cilium.sock http://localhost/v1/endpoint/ipv4:${address} || echo {}`
  const { spec, status } = JSON.parse((await onNode(lab, node, ask)) || '{}')
  if (status === undefined) return []
  const { networking, identity, labels, state, policy, health } = status
  const identifiers = Object.keys(status['external-identifiers']).sort()
  const enforced = policy.realized['policy-enabled']
  return flat('endpoint', { spec, networking, identity, labels, state, health, identifiers, enforced })
}

export async function likenessOf(lab: Lab, pod: Pod): Promise<Likeness> {
  const [node, address] = [pod.node ?? '', pod.address ?? '']
  const [inside, outside] = [namespaceOfPod(lab.name, pod), namespaceOfNode(lab.name, node)]
  if (inside === undefined || outside === undefined) throw new Error(`${pod.name} does not run`)
  const links = async (namespace: string) =>
    JSON.parse(await mustRun(['nsenter', `--net=${namespace}`, 'ip', '-j', 'link']))
  const peer = (await links(inside)).find(({ ifname }) => ifname === 'eth0').link_index
  const { ifname } = (await links(outside)).find(({ ifindex }) => ifindex === peer)
  const seen = [
    ...(await endOf('pod', inside, 'eth0', '^net\\.')),
    ...(await endOf('node', outside, ifname, `\\.${ifname}\\.`)),
    ...(await endpointOf(lab, node, address)),
  ]
  const general = (text = '') =>
    text
      .replaceAll(`.${ifname}.`, '.LINK.')
      .replaceAll(address, 'ADDRESS')
      .replace(/\b(lxc|veth)[0-9a-f]{8,}/g, '$1…')
      .replace(/([0-9a-f]{1,2}:){5}[0-9a-f]{1,2}/g, 'MAC')
      .replace(/\s*\n\s*/g, '; ')
  return Object.fromEntries(seen.filter(([key]) => !ofThisPod.test(key)).map((pair) => pair.map(general)))
}

export const differences = (one: Likeness, other: Likeness): Record<string, (string | undefined)[]> =>
  Object.fromEntries(
    [...new Set([...Object.keys(one), ...Object.keys(other)])]
      .filter((key) => one[key] !== other[key])
      .map((key) => [key, [one[key], other[key]]]),
  )
