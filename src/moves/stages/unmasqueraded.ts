/** Networks that see a node's address today, and would see the pods' own with the person's values. Pure. */

import ipaddr from 'ipaddr.js'
import { z } from 'zod'
import { unlessThrown } from '../../base/errors.ts'
import { parseYaml } from '../../base/yaml-text.ts'
import { ciliumPodRanges } from '../../cluster/cilium/kept-range.ts'
import { sidesOf } from '../../cluster/firewall/sides.ts'
import { masqueradesIpv6 } from '../../cluster/flannel/network.ts'
import { clusterDevice } from '../../cluster/host/cluster-device.ts'
import { answerTo, type LookUp, settingIn } from '../../cluster/values/chart-objects.ts'
import { hasDefaultRoute, type Link } from '../../cluster/values/devices.ts'
import { isOn, type Values } from '../../cluster/values/paths.ts'
import { valueAt } from '../../cluster/values/value-checks.ts'
import type { Finding } from '../../engine/model.ts'
import { isInCidr } from '../../model/facts/cidr.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { Rule } from '../../model/rules/rule.ts'
import type { PlanningContext } from '../../model/steps/declare.ts'
import { about, type Check, firstFew, namesOf, orFine } from '../../model/steps/finding.ts'
import { isMoved, runAtEnd, runAtStart, whereIs } from './as-run.ts'
import { aboutOwnValues, valueSets } from './value-sets.ts'

/** A key that ends masquerading for some ranges. */
interface Exemption {
  path: string
  ranges: string[]
  instead(podRange: string): string
}

/** What the ip-masq-agent spares without a configuration: Cilium's pkg/ipmasq/ipmasq.go. */
const reservedRanges = [
  '10.0.0.0/8',
  '172.16.0.0/12',
  '192.168.0.0/16',
  '100.64.0.0/10',
  '192.0.0.0/24',
  '192.0.2.0/24',
  '192.88.99.0/24',
  '198.18.0.0/15',
  '198.51.100.0/24',
  '203.0.113.0/24',
  '240.0.0.0/4',
]

/** Unless the chart writes this ConfigMap, the agents read the owner's. */
export const ownMasqueradeList = (values: Values): LookUp[] =>
  isOn(values, 'ipMasqAgent.enabled') && valueAt(values, 'ipMasqAgent.config') === undefined
    ? settingIn('ip-masq-agent', 'config')
    : []

const listSchema = z.object({ nonMasqueradeCIDRs: z.array(z.string()).nullish() })

/** undefined: there is no such ConfigMap, or helm deletes it. null: it was not read or not understood. */
function ownRanges({ needed }: Facts, values: Values): string[] | null | undefined {
  const [answer] = ownMasqueradeList(values).map((wanted) => answerTo(needed, wanted))
  if (answer === undefined || answer.found === null) return undefined
  if (answer.found === undefined) return null
  const { text, release } = answer.found
  if (!text || release === 'cilium') return undefined
  return unlessThrown(() => listSchema.parse(parseYaml(text) ?? {}).nonMasqueradeCIDRs ?? []) ?? null
}

/** The range for native routing counts in a tunnel too. */
function exemptionsOf(facts: Facts, values: Values, family: 4 | 6): Exemption[] {
  const [masquerade, native, listed] = [
    `enableIPv${family}Masquerade`,
    `ipv${family}NativeRoutingCIDR`,
    'ipMasqAgent.config.nonMasqueradeCIDRs',
  ]
  if (String(values[masquerade]) === 'false')
    return [{ path: masquerade, ranges: [family === 4 ? '0.0.0.0/0' : '::/0'], instead: () => `remove ${masquerade}` }]
  const rangesAt = (path: string) => [valueAt(values, path) ?? []].flat().map(String)
  const hasList = valueAt(values, 'ipMasqAgent.config') !== undefined
  const own = ownRanges(facts, values)
  const ofAgent: Exemption = {
    path: hasList ? listed : 'ipMasqAgent.enabled',
    ranges: hasList ? rangesAt(listed) : (own ?? reservedRanges),
    instead: (podRange) =>
      own
        ? `list only ${podRange} as nonMasqueradeCIDRs in the ConfigMap kube-system/ip-masq-agent`
        : `write ${listed}: [${podRange}]`,
  }
  return [
    { path: native, ranges: rangesAt(native), instead: (podRange) => `write ${native}: ${podRange}` },
    ...(isOn(values, 'ipMasqAgent.enabled') ? [ofAgent] : []),
  ]
}

/**
 * Those of every interface by which a pod's packet leaves a node, without link-local ones and single addresses. Machines behind a
 * bridge of the node answer through that node.
 */
function nodeNetworks(facts: Facts, podRange: string): string[] {
  const addresses = Object.values(facts.nodes).flatMap((node) => {
    const outer = new Set(sidesOf(facts, node, [podRange]).map(({ link }) => link))
    const leadsOut = (link: Link) => outer.has(link.name) && (link.kind !== 'bridge' || hasDefaultRoute(node, link))
    return node.network.links
      .filter((link) => link.name === clusterDevice(facts, node.name)?.name || leadsOut(link))
      .flatMap((link) => link.addresses)
  })
  const networks = addresses.filter(ipaddr.isValidCIDR).flatMap((text) => {
    const [address, bits] = ipaddr.parseCIDR(text)
    if (address.range() === 'linkLocal' || bits === address.toByteArray().length * 8) return []
    return `${(address.kind() === 'ipv4' ? ipaddr.IPv4 : ipaddr.IPv6).networkAddressFromCIDR(text)}/${bits}`
  })
  return [...new Set(networks)]
}

const familyOf = (range: string): 4 | 6 => (range.includes(':') ? 6 : 4)

function networksUnmasqueraded(context: PlanningContext, check: Check): Finding[] {
  const { facts, inventory } = context
  const end = valueSets(context).at(-1)?.asRun ?? runAtEnd(context)
  const start = isMoved(facts) ? runAtStart(context) : { enableIPv6Masquerade: masqueradesIpv6(facts) }
  if (ownRanges(facts, end) === null && !isOn(start, 'ipMasqAgent.enabled'))
    return [
      check.unknown(
        'migrate could not read from the ConfigMap kube-system/ip-masq-agent which ranges Cilium would no longer masquerade',
        'make sure that its key config is YAML with the list nonMasqueradeCIDRs, and plan again',
      ),
    ]
  // A network behind a pod is reached through that pod, and never saw a node's address.
  const outbound = ((facts.flows ?? facts.formerFlows)?.flows ?? []).filter(
    ({ client, server }) => client.kind === 'workload' && server.kind === 'network' && server.behind === undefined,
  )
  const findings = ciliumPodRanges(facts, inventory.cilium.move).flatMap((podRange) => {
    const family = familyOf(podRange)
    const spared = [podRange, ...exemptionsOf(facts, start, family).flatMap(({ ranges }) => ranges)]
    return exemptionsOf(facts, end, family).flatMap(({ path, ranges, instead }) => {
      const fresh = ranges.filter((range) => familyOf(range) === family && !spared.some((one) => isInCidr(range, one)))
      const isInside = (network: string) =>
        fresh.some((range) => isInCidr(network, range)) && !spared.some((one) => isInCidr(network, one))
      const networks = nodeNetworks(facts, podRange).filter(
        (one) => isInside(one) || fresh.some((range) => isInCidr(range, one)),
      )
      const flows = outbound.filter(({ server }) => isInside(server.name))
      const names = [...new Set(flows.map(({ client, server }) => `${client.name} -> ${server.name}`))]
      const hit = [
        ...(networks.length > 0 ? [`the nodes' network ${firstFew(networks)}`] : []),
        ...(names.length > 0 ? [`the recorded flows ${firstFew(names)}`] : []),
      ]
      if (hit.length === 0) return []
      const called = flows.map(({ server }) => server.name)
      return check.harms(
        namesOf('unmasqueraded', [...networks, ...called]),
        `${whereIs(context, path)}: with ${path}, Cilium no longer masquerades the pods' packets for ${hit.join(', and for ')}. Machines there would see pod addresses, and can answer only if they have a route to ${podRange}`,
        `${instead(podRange)}, unless your network has that route`,
      )
    })
  })
  return orFine(findings, check, "your values end masquerading neither for the nodes' network nor for a recorded flow")
}

export const masqueradingKept: Rule = {
  checks: [about('masquerading-kept', "networks outside the cluster go on seeing the nodes' addresses")],
  accepts: { 'unmasqueraded:NETWORK': "this network sees the pods' own addresses, and needs a route to them" },
  ...aboutOwnValues,
  reads: [],
  find: (_now, run, here) => networksUnmasqueraded(run, here),
  reason:
    "Cilium does not masquerade packets to the range for native routing, or to those that the ip-masq-agent spares. Machines there can answer only if they have a route to the pods, and nothing on the nodes shows whether they do. The range counts with a tunnel too, and the often copied `10.0.0.0/8` covers many LANs. `ipMasqAgent` without a configuration spares all private ranges, and `enableIPv4Masquerade: false` spares everything. The rule compares these with the nodes' networks and the recorded flows.",
  remedy: "Spare only the pods' own range.",
  restsOn: { source: 'Cilium v1.19.6, pkg/ipmasq/ipmasq.go' },
  examples: [{ fires: { 'values.enableIPv4Masquerade': false }, remedy: 'undo' }],
}
