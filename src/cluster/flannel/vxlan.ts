/**
 * Settings with which flannel's VXLAN backend does not send every other node's packets through flannel.1: another id, and direct
 * routing. K3s' variables and the file of flannel-conf can set both. Another UDP port changes no route. Pure.
 */

import type { Finding } from '../../engine/model.ts'
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'
import { type About, type Check, onEachNode } from '../../model/steps/finding.ts'
import { readsFlannelVariables } from '../k3s/release-table.ts'
import { flannelAnnotations, flannelVxlan } from './names.ts'
import { flannelAddress } from './network.ts'

const usualValues = { K3S_FLANNEL_VXLAN_VNI: '1', K3S_FLANNEL_VXLAN_DIRECT_ROUTING: 'false' }

const refused = (here: About, what: string, setting: string): Finding =>
  here.blocks(
    `${what}. migrate can only restore flannel's routes through ${flannelVxlan}`,
    `remove ${setting}, and restart K3s on the servers, then on any agents. Or stay with flannel`,
  )

/** They count at K3s' next start, such as that of a rollback, even if flannel does not run with them yet. */
function byVariables({ version, flags, flannelVariables }: NodeFacts['k3s'], here: About, { name }: NodeFacts) {
  if (!readsFlannelVariables(version) || flags['flannel-conf'] !== undefined) return []
  return Object.entries(usualValues).flatMap(([variable, usual]) => {
    const given = flannelVariables?.[variable]
    if (given === undefined || given.value === usual) return []
    return refused(here, `${given.from} on ${name} sets ${variable} to ${given.value}`, `${variable} on every server`)
  })
}

/** What flannel does now, wherever that was set. */
function asItRuns({ name, k3s, network }: NodeFacts, { kube }: Facts, here: About): Finding[] {
  const data = kube.nodes.find((node) => node.name === name)?.annotations[`${flannelAnnotations}backend-data`]
  const [, id = '1'] = /"VNI":\s*(\d+)/.exec(data ?? '') ?? []
  // flannel's routes name no protocol, unlike those of Cilium or a routing daemon.
  const routes = new Set(network.routes.map((route) => /^(\S+ via \S+) dev \S+\s*$/.exec(route)?.[1]))
  const direct = kube.nodes.find((node) => routes.has(`${node.podCidr} via ${flannelAddress(node)}`))
  const file = k3s.flags['flannel-conf']?.value
  const found = (what: string, key: string, variable: keyof typeof usualValues) =>
    refused(here, `flannel on ${name} ${what}`, file ? `${key} from ${file}` : `${variable} on every server`)
  return [
    ...(id === '1' ? [] : [found(`has the VXLAN id ${id}`, 'VNI', 'K3S_FLANNEL_VXLAN_VNI')]),
    ...(direct
      ? [found(`routes directly to ${direct.name}`, 'DirectRouting', 'K3S_FLANNEL_VXLAN_DIRECT_ROUTING')]
      : []),
  ]
}

/** The variables alone if there are any, because they are the cause on every node. */
export function unusualVxlan(facts: Facts, check: Check): Finding[] {
  const set = onEachNode(facts, 'k3s', check, byVariables)
  return set.length > 0 ? set : onEachNode(facts, 'k3s', check, (_, here, node) => asItRuns(node, facts, here))
}
