/**
 * Settings with which flannel's VXLAN backend does not send every other node's packets through flannel.1: another id, and direct
 * routing. K3s' variables and the file of flannel-conf can set both. Another UDP port changes no route. Pure.
 */
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'
import { readsFlannelVariables } from '../k3s/release-table.ts'
import { flannelAnnotations } from './names.ts'
import { flannelAddress } from './network.ts'

export interface Unusual {
  node: string
  what: string
  fix: string
}

const usualValues = { K3S_FLANNEL_VXLAN_VNI: '1', K3S_FLANNEL_VXLAN_DIRECT_ROUTING: 'false' }

const restart = 'restart K3s on the servers, then on any agents'

/** They count at K3s' next start, such as that of a rollback, even if flannel does not run with them yet. */
function byVariables({ name, k3s: { version, flags, flannelVariables } }: NodeFacts): Unusual[] {
  if (!readsFlannelVariables(version) || flags['flannel-conf'] !== undefined) return []
  return Object.entries(usualValues).flatMap(([variable, usual]) => {
    const given = flannelVariables?.[variable]
    if (given === undefined || given.value === usual) return []
    return {
      node: name,
      what: `${given.from} on ${name} sets ${variable} to ${given.value}`,
      fix: `remove ${variable} on every server, and ${restart}`,
    }
  })
}

/** What flannel does now, wherever that was set. */
function asItRuns({ name, k3s, network }: NodeFacts, { kube }: Facts): Unusual[] {
  const data = kube.nodes.find((node) => node.name === name)?.annotations[`${flannelAnnotations}backend-data`]
  const [, id = '1'] = /"VNI":\s*(\d+)/.exec(data ?? '') ?? []
  // flannel's routes name no protocol, unlike those of Cilium or a routing daemon.
  const routes = new Set(network.routes.map((route) => /^(\S+ via \S+) dev \S+\s*$/.exec(route)?.[1]))
  const direct = kube.nodes.find((node) => routes.has(`${node.podCidr} via ${flannelAddress(node)}`))
  const file = k3s.flags['flannel-conf']?.value
  const found = (what: string, key: string, variable: keyof typeof usualValues): Unusual => ({
    node: name,
    what: `flannel on ${name} ${what}`,
    fix: `remove ${file === undefined ? `${variable} on every server` : `${key} from ${file}`}, and ${restart}`,
  })
  return [
    ...(id === '1' ? [] : [found(`has the VXLAN id ${id}`, 'VNI', 'K3S_FLANNEL_VXLAN_VNI')]),
    ...(direct
      ? [found(`routes directly to ${direct.name}`, 'DirectRouting', 'K3S_FLANNEL_VXLAN_DIRECT_ROUTING')]
      : []),
  ]
}

/** The variables alone if there are any, because they are the cause on every node. */
export function unusualVxlan(facts: Facts): Unusual[] {
  const nodes = Object.values(facts.nodes)
  const set = nodes.flatMap(byVariables)
  return set.length > 0 ? set : nodes.flatMap((node) => asItRuns(node, facts))
}
