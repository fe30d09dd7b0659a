import { isInstalledByRun } from '../../cluster/cilium/health.ts'
import { backendAnnotation, backendNames, backendOf, backends, ipv6PodRange } from '../../cluster/flannel/network.ts'
import { unusualVxlan } from '../../cluster/flannel/vxlan.ts'
import { runsFlannel } from '../../cluster/k3s/facts.ts'
import { flagsInForce, onServers } from '../../cluster/k3s/flag-checks.ts'
import { type Finding, isBlocking } from '../../engine/model.ts'
import type { Move } from '../../inventory/move.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { Rule } from '../../model/rules/rule.ts'
import { type About, about, firstFew, onEachNode, orFine } from '../../model/steps/finding.ts'

const knownBackend = about('flannel-vxlan', "migrate supports flannel's backend")

/** flannel says itself which backend it runs: a file of its own (flannel-conf) or a VPN can replace what the flag says. */
export function backendKnown(facts: Facts, move: Move): Finding[] {
  const flag = Object.values(facts.nodes).find((node) => node.unit.role === 'server')?.k3s.flags['flannel-backend']
  if (flag === undefined)
    return [knownBackend.unknown('no server has a flannel-backend', 'check the flags of the servers')]
  if (flag.value.split('=')[0] === 'none') return [flannelOffByRun(facts, knownBackend) ?? []].flat()
  const backend = backendNames.find((name) => name === flag.value)
  if (backend === undefined)
    return [
      knownBackend.blocks(
        `flannel-backend is ${flag.value}, and migrate supports only ${backendNames.join(', ')}`,
        stay,
      ),
    ]
  if (backend !== 'vxlan' && move.kind === 'restart')
    return [
      knownBackend.blocks(
        `flannel-backend is ${backend}, which migrate supports only if the pods keep their addresses`,
        inPlace,
      ),
    ]
  const found = onEachNode(facts, 'k3s', knownBackend, (k3s, here, { name }) => {
    const own = facts.kube.nodes.find((one) => one.name === name)?.annotations[backendAnnotation]
    const file = k3s.flags['flannel-conf']?.value
    // Such a file can also set the MTU, the port and a pre-shared key.
    if (file !== undefined && backend !== 'vxlan')
      return here.blocks(`flannel on ${name} reads ${file}, and that was never tested with ${backend}`, withoutFile)
    if (own === backends[backend].type || (own === undefined && file === undefined)) return []
    const what = own === undefined ? 'flannel does not say which backend it runs' : `flannel runs ${own}`
    return here.blocks(
      `${what} on ${name}, although flannel-backend is ${backend}${file === undefined ? '' : `: it reads ${file}`}`,
      file === undefined ? `restart K3s ${onServers(facts)}, then on any agents. Or ${stay}` : withoutFile,
    )
  })
  if (found.length > 0) return found
  return orFine(backend === 'vxlan' ? unusualVxlan(facts, knownBackend) : [], knownBackend, `${backend} (${flag.from})`)
}

const stay = 'stay with flannel'
const inPlace = 'set cilium.podCidr in the inventory to keep'
const withoutFile = `choose the backend only with flannel-backend, remove flannel-conf, and restart K3s. Or ${stay}`

const ipv4First = about('ipv4-only', 'pods and Services have IPv4 addresses first')

export function familiesKnown(facts: Facts, move: Move): Finding {
  const ranges = Object.values(facts.nodes).flatMap(({ name, k3s }) =>
    ['cluster-cidr', 'service-cidr'].flatMap((key) => {
      const flag = k3s.flags[key]
      const here = ipv4First.on(name)
      return flag?.value.includes(':') ? [{ here, what: `${key} is ${flag.value} (${flag.from})`, ...flag }] : []
    }),
  )
  const [any, first] = [ranges[0], ranges.find(({ value }) => value.split(',')[0]?.includes(':'))]
  if (any === undefined) return ipv4First.fine('yes')
  if (first !== undefined)
    return first.here.blocks(
      `${first.what}: Cilium's tunnel and migrate's safety checks need IPv4 as the first address family`,
      stay,
    )
  if (move.kind === 'restart')
    return any.here.blocks(`${any.what}: migrate supports dual-stack only if the pods keep their addresses`, inPlace)
  const lacking = facts.kube.nodes.filter(({ internalIp6, podCidr6 }) => !internalIp6 || !podCidr6)
  if (lacking.length === 0) return ipv4First.fine(`dual-stack: pods keep ${ipv6PodRange(facts)} too`)
  return ipv4First.blocks(
    `${firstFew(lacking.map(({ name }) => name))} has no IPv6 address or pod range in Kubernetes`,
    'give K3s both addresses as node-ip. A node gets its ranges only when it joins',
  )
}

/**
 * Without K3s' own flannel, another CNI carries the pods, unless an earlier run switched flannel off: a run installs Cilium
 * first, or can only be resumed.
 */
function flannelOffByRun(facts: Facts, here: About): Finding | null {
  if (isInstalledByRun(facts)) return here.fine('flannel is off already, and Cilium was installed by migrate')
  const running = Object.values(facts.nodes).find((node) => node.unit.role === 'server' && runsFlannel(node))
  // That finding names the same edit.
  if (running !== undefined && flagsInForce(facts).some(isBlocking)) return null
  if (running !== undefined)
    return here.blocks(
      `flannel-backend is none in ${running.k3s.flags['flannel-backend']?.from}, but K3s on ${running.name} still runs flannel`,
      `undo the edit, for example "flannel-backend: ${backendOf(facts)}". Do not restart K3s until you have undone the edit: pods would have no network`,
    )
  const { chart, daemonSet } = facts.kube.cilium
  return chart === null && daemonSet === null
    ? here.blocks(
        "flannel-backend is none, and Cilium is not installed: pods have a network that is not K3s' own flannel. migrate can only move from K3s' flannel",
        'stay with the present network. If a run was stopped half-way: migrate resume, or migrate rollback. If that run has lost a node for good: migrate plan --runbook cilium-to-flannel',
      )
    : here.blocks(
        'flannel-backend is none, and this Cilium was not installed by migrate. The move would replace all its values, also for encryption and BGP',
        'stay with this Cilium. To change only its routing: migrate plan --runbook routing-mode-change --to native',
      )
}

export const flannelSupported: Rule = {
  checks: [knownBackend, ipv4First],
  about: ['switches-pods'],
  step: 'k3s-as-expected',
  reads: ['unit', 'k3s', 'kube', 'network'],
  onlyAtStart: true,
  find: (now, { inventory: { cilium } }) => [...backendKnown(now, cilium.move), familiesKnown(now, cilium.move)],
  reason:
    "`migrate` moves only from K3s' own flannel, with IPv4 as the first address family. [host-gw, WireGuard and dual-stack](../networks.md) need the move in place. VXLAN must have the id 1 and no direct routing, because a rollback restores only routes through `flannel.1`.",
  remedy: 'Set `cilium.podCidr` to `keep`, or stay with flannel.',
  restsOn: { own: "the keeper and the guards, which restore flannel's routes" },
  examples: [{ fires: { 's1.k3s.flags.cluster-cidr.value': 'fd00:42::/56,10.42.0.0/16' }, remedy: 'undo' }],
}
