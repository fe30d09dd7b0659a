import { isMove } from '../../cluster/cilium/before-move.ts'
import { installedPool, k3sPodRange } from '../../cluster/cilium/kept-range.ts'
import { backendOf, ipv6PodRange } from '../../cluster/flannel/network.ts'
import { runsFlannel } from '../../cluster/k3s/facts.ts'
import { mostSearched, rangesIn } from '../../cluster/pods/range-holders.ts'
import { wireguardPort } from '../../cluster/values/like-flannel.ts'
import type { Finding } from '../../engine/model.ts'
import type { Inventory } from '../../inventory/schema.ts'
import { isInCidr } from '../../model/facts/cidr.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { Rule } from '../../model/rules/rule.ts'
import { about, firstFew, namesOf, orFine, readAgain } from '../../model/steps/finding.ts'

const ofBackend = {
  vxlan: '',
  'host-gw': '; the move ends in native routing, without a tunnel',
  'wireguard-native': `; in the move, Cilium's WireGuard (UDP ${wireguardPort}) encrypts what flannel's WireGuard encrypted, and a tc filter on each uplink drops packets that would leave unencrypted. The pods' MTU between nodes is up to 65 bytes less: docs/networks.md`,
}

/** For the head of a plan. */
export const rangeChange = (facts: Facts, { cilium }: Inventory): string =>
  cilium.move.kind === 'in-place'
    ? `pods keep running, with their addresses from ${[k3sPodRange(facts), ipv6PodRange(facts) ?? []].flat().join(' and ')}${ofBackend[backendOf(facts)]}`
    : `pods get addresses from ${cilium.podCidr}, no longer from ${k3sPodRange(facts)}; denied connections and pings time out instead of being refused`

/** K3s adds its own cluster-cidr to NO_PROXY, so a proxy matters even if no file names the old range. */
function proxyFiles({ nodes }: Facts, podCidr: string): string[] {
  const valuesOf = (text: string, name: RegExp) => [...text.matchAll(name)].map(([, value = '']) => value)
  return Object.values(nodes).flatMap(({ name, k3s }) => {
    const texts = Object.entries(k3s.files).map(
      ([path, { text }]) => [path, (text ?? '').replace(/^[ \t]*#.*/gm, '')] as const,
    )
    const exempt = texts.flatMap(([, text]) => valuesOf(text, /\bno_proxy=(.*)/gi)).flatMap(rangesIn)
    if (exempt.some((range) => isInCidr(podCidr, range))) return []
    return texts.filter(([, text]) => /\bhttps?_proxy=["']?[\w*]/i.test(text)).map(([path]) => `${path} on ${name}`)
  })
}

const check = about('old-pod-range', 'no setting depends on the old pod range')

/** @param detail says what these objects name, and what that does */
function holdersLose(holders: readonly { what: string }[], detail: string, fix: string): Finding[] {
  const objects = holders.map(({ what }) => what)
  const names = objects.map((what) => `old-range:${what.replace(' ', '/')}`)
  return objects.length === 0 ? [] : [check.harms(names, `${detail}: ${firstFew(objects)}`, fix)]
}

const matchNoPod = (holders: readonly { what: string }[], change: string, next: string): Finding[] =>
  holdersLose(
    holders,
    `${change}. These objects name the old pod range or a part of it, and not the new one, so that setting will match no pod`,
    `add ${next} beside the old range, and let the program read it. Do the same in Secrets, in custom resources and in files in volumes, which were not searched`,
  )

/** Through flannel's tunnel a node calls from the first address of its range, and through Cilium's from the second. */
function tunnelAddressUnused(facts: Facts): Finding[] {
  if (facts.kube.nodes.length < 2 || backendOf(facts) === 'host-gw') return []
  return holdersLose(
    (facts.obstacles?.rangeHolders?.found ?? []).filter((one) => one.firstAlone),
    "a node will reach other nodes' pods from its pod gateway (.1), no longer from the first address of its pod range (.0). These objects name such a first address, and not the gateway, so that setting will not match the node",
    `add the address that follows it, or ${k3sPodRange(facts)}, and let the program read it`,
  )
}

/** For a return to flannel: names the objects that have Cilium's own pod range, and not that of K3s. Reads `obstacles`, `kube` and `k3s`. */
export function ciliumRangeUnused(facts: Facts): Finding[] {
  const [pool, next, search] = [installedPool(facts), k3sPodRange(facts), facts.obstacles?.rangeHolders]
  if (pool === undefined || search === undefined || isInCidr(pool, next)) return []
  const ofPool = facts.kube.cilium.nodes.flatMap(({ podCidrs }) => podCidrs).filter((range) => !isInCidr(range, next))
  if (!facts.kube.pods.some(({ ip }) => ofPool.some((range) => isInCidr(ip, range)))) return []
  const change = `pods get addresses from ${next}, no longer from ${pool}`
  const holders = (search.ofPool ?? []).filter(({ networks }) => !networks.some((one) => isInCidr(next, one)))
  const found = matchNoPod(holders, change, next)
  // An API that answers badly must not block the return to flannel.
  if (search.incomplete.length > 0)
    found.push(
      check.warns(
        `${change}. These kinds were not searched completely for Cilium's pod range: ${search.incomplete.join(', ')}`,
        `search them yourself, and add ${next} beside Cilium's range`,
      ),
    )
  return found
}

/** Names what holds the old range and not the new one. It shows no value. */
export function oldRangeUnused(facts: Facts, inventory: Inventory): Finding[] {
  if (!Object.values(facts.nodes).some(runsFlannel)) return []
  if (inventory.cilium.move.kind === 'in-place') return tunnelAddressUnused(facts)
  const { podCidr } = inventory.cilium
  const old = k3sPodRange(facts)
  const change = rangeChange(facts, inventory)
  const files = proxyFiles(facts, podCidr)
  const search = facts.obstacles?.rangeHolders
  const holders = (search?.found ?? []).filter(
    ({ bits, beside = [] }) => ![`${old.split('/')[0]}/${bits}`, ...beside].some((one) => isInCidr(podCidr, one)),
  )

  const found: Finding[] = []
  if (files.length > 0)
    found.push(
      check.harms(
        ['pods-through-proxy'],
        `${change}. K3s uses an HTTP proxy, and would send requests for webhooks and metrics-server there: ${firstFew(files)}`,
        `add ${podCidr} to NO_PROXY in these files before the run, which restarts K3s`,
      ),
    )
  found.push(...matchNoPod(holders, change, podCidr))
  if (search === undefined)
    found.push(check.unsure(`${change}. The saved facts do not say which objects name the old pod range`, readAgain))
  else if (search.incomplete.length > 0)
    found.push(
      check.harms(
        namesOf('not-searched', search.incomplete),
        `${change}. These kinds were not searched completely for the old pod range, because they are unreadable or have ${mostSearched} objects or more: ${search.incomplete.join(', ')}`,
        `search them yourself: kubectl get ${search.incomplete.join(',').toLowerCase()} -A -o yaml | grep -F ${old.replace(/(\.0)*\/\d+$/, '.')}`,
      ),
    )
  return orFine(
    found,
    check,
    `${change}. No ConfigMap or workload names the old pod range. Secrets and volumes were not searched`,
  )
}

export const noSettingNamesOldRange: Rule = {
  checks: [check],
  accepts: {
    'old-range:KIND/NAMESPACE/NAME': 'a setting of that object stops matching the pods, or the nodes',
    'not-searched:KIND': "the objects of this kind were not all searched for flannel's pod range",
    'pods-through-proxy': 'K3s sends requests for the new pod range to its HTTP proxy',
  },
  about: ['switches-pods', 'restarts-pods'],
  step: 'pods-can-move',
  reads: ['kube', 'obstacles', 'unit', 'k3s'],
  find: (now, run) => (isMove(run) ? oldRangeUnused(now, run.inventory) : ciliumRangeUnused(now)),
  reason:
    "When pods get [a new range](../restarting-pods.md), a setting that names the former one stops matching them, such as a list of trusted proxies. In a move in place, only a node's source address changes, from `.0` to `.1`. The rule searches ConfigMaps, the commands and variables of workloads, the annotations of Ingresses, Traefik's Middlewares and K3s' proxy settings, but no kind with 2,000 objects or more. It does not search Secrets, volumes or other custom resources.",
  remedy: 'Add the new range beside the old one.',
  restsOn: { seen: 'docs/traffic.md' },
  examples: [
    {
      in: 'restarts',
      fires: { 'obstacles.rangeHolders.found+': { what: 'ConfigMap web/proxies', bits: 16 } },
      remedy: { 'obstacles.rangeHolders.found.2.beside': ['10.52.0.0/16'] },
    },
  ],
}
