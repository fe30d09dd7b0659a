/** Without `node-ip`, K3s chooses the address of its node again at each start. */
import ipaddr from 'ipaddr.js'
import type { Finding } from '../../engine/model.ts'
import { isInCidr } from '../../model/facts/cidr.ts'
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'
import type { Rule } from '../../model/rules/rule.ts'
import { type About, about, firstFew, onEachNode } from '../../model/steps/finding.ts'
import { atStart } from './flag-checks.ts'
import { defaultConfig } from './flag-edits.ts'
import { isActive } from './unit.ts'

export const addressSame = about('k3s-node-address', 'K3s will keep the address of its node')

const globalOf = ({ network }: NodeFacts, device: string | undefined): string[] =>
  (network.links.find(({ name }) => name === device)?.addresses ?? [])
    .filter((one) => ipaddr.IPv4.isValidCIDR(one) && !/^(127|169\.254)\./.test(one))
    .map((one) => one.replace(/\/.*/, ''))

/**
 * The only address of `flannel-iface`, or else the first of the main table's first route to 0.0.0.0, whatever its prefix length is.
 * Source: K3s pkg/cli/agent/agent.go, and GetHostnameAndIPs in pkg/util/net.go, which calls Kubernetes' ChooseHostInterface.
 */
function chosenAtStart(node: NodeFacts): { address: string; of: string } | undefined {
  const given = node.k3s.flags['flannel-iface']?.value
  const route = node.network.routes.find((one) => /^(default|0\.0\.0\.0\/\d+) (?!.*\b(table|pref) )/.test(one))
  const device = given ?? / dev (\S+)/.exec(route ?? '')?.[1]
  const [address] = globalOf(node, device)
  return address
    ? { address, of: `${device}, which ${given ? 'flannel-iface names' : 'has the default route'}` }
    : undefined
}

/** Then the Node need not have the address that K3s has chosen. */
const isSetByOthers = (facts: Facts, { k3s }: NodeFacts): boolean =>
  Object.values(facts.nodes).some((node) => node.k3s.settings?.['disable-cloud-controller']) ||
  // A rollback may have the facts of only one node.
  facts.kube.nodes.some(({ name }) => atStart(facts, name)?.settings['disable-cloud-controller']) ||
  (k3s.passedOn?.['kubelet-arg'] ?? []).some((one) => /^-*node-ip=/.test(one))

const objectOf = ({ kube }: Facts, node: NodeFacts) => kube.nodes.find(({ name }) => name === node.name)

/** A K3s that started beside Cilium may have taken it. That address is wrong, and only a restart of K3s ends it. */
function hasCiliumAddress(facts: Facts, node: NodeFacts): boolean {
  const { internalIp = '', podCidr } = objectOf(facts, node) ?? {}
  return globalOf(node, 'cilium_host').includes(internalIp) || isInCidr(internalIp, podCidr ?? '')
}

function howToKeep(facts: Facts, node: NodeFacts): string {
  const object = objectOf(facts, node)
  const internalIp = (hasCiliumAddress(facts, node) ? chosenAtStart(node)?.address : object?.internalIp) ?? 'ADDRESS'
  const internalIp6 = object?.internalIp6
  // A dual-stack K3s does not start with only one.
  return `set "node-ip: ${internalIp}${internalIp6 ? `,${internalIp6}` : ''}" in ${node.k3s.config ?? defaultConfig}`
}

/** "multiple global unicast addresses defined": GetIPFromInterface in K3s' pkg/util/net.go. */
export function startFails(facts: Facts, node: NodeFacts, here: About): Finding | null {
  const device = node.k3s.flags['flannel-iface']?.value
  const addresses = globalOf(node, device)
  if (node.k3s.flags['node-ip'] || addresses.length < 2) return null
  return here.harms(
    [`k3s-start-fails:${node.name}`],
    `K3s would not start again on ${node.name}, because node-ip is not set, and ${device}, which flannel-iface names, has several addresses: ${firstFew(addresses)}`,
    howToKeep(facts, node),
  )
}

function addressChanges(facts: Facts, node: NodeFacts, here: About): Finding | null {
  const [known, next] = [objectOf(facts, node)?.internalIp, chosenAtStart(node)]
  if (!known || !next || next.address === known || isSetByOthers(facts, node)) return null
  return here.harms(
    [`node-address-changes:${node.name}`],
    `node-ip is not set on ${node.name}, so a restart of K3s would change the node's address from ${known} to ${next.address}. That is the first address of ${next.of}`,
    howToKeep(facts, node),
  )
}

export const addressKept: Rule = {
  checks: [addressSame],
  accepts: { 'node-address-changes:NODE': 'that node gets another address when K3s restarts' },
  about: ['restarts-k3s', 'restores-flags'],
  step: 'restart-harmless',
  reads: ['unit', 'k3s', 'network', 'kube'],
  find: (now, { effects, made }) =>
    onEachNode(now, 'k3s', addressSame, ({ flags }, here, node) => {
      if (flags['node-ip'] || startFails(now, node, here)) return null
      // A K3s that is down has nothing to lose by a restart.
      if (!hasCiliumAddress(now, node)) return isActive(node.unit) ? addressChanges(now, node, here) : null
      if (made.length > 0 || !effects.has('switches-pods')) return null
      return here.warns(
        "node-ip is not set, and K3s has taken an address of the pods' network for the node. That can happen again when K3s restarts",
        howToKeep(now, node),
      )
    }),
  reason:
    'Without `node-ip`, K3s takes the address of `flannel-iface` at each start, or else the first one of the interface with the default route.',
  remedy: "Set `node-ip` to the Node's present address.",
  restsOn: { source: 'K3s v1.37.4, GetHostnameAndIPs in pkg/util/net.go' },
  examples: [
    {
      in: 'trial',
      fires: { 'a1.k3s.flags.node-ip': undefined, 'kube.nodes.1.internalIp': '192.168.77.99' },
      remedy: { 'a1.k3s.flags.node-ip': { value: '192.168.77.99', from: 'config.yaml' } },
    },
  ],
}
