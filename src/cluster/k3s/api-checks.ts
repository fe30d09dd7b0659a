/** The addresses at which Cilium and the nodes reach the API. */

import ipaddr from 'ipaddr.js'
import type { Finding } from '../../engine/model.ts'
import { apiAddress, type Inventory, isLoopback } from '../../inventory/schema.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { Rule } from '../../model/rules/rule.ts'
import { about, firstFew, onEachNode, orFine, readAgain } from '../../model/steps/finding.ts'
import { nodesOfRole } from '../../model/steps/step.ts'
import { serversOf } from './flag-checks.ts'
import { isStopped } from './unit.ts'
import { virtualAddressShared, virtualKept } from './virtual-address.ts'

const check = about('api-address', "every node reaches the API at the address in Cilium's values")

export function localApi(facts: Facts, inventory: Inventory): Finding[] {
  const { host, port } = apiAddress(inventory.cilium)
  const at = `${host}:${port}`
  const fix =
    'in the inventory, under cilium.values, set k8sServiceHost and k8sServicePort to an address that works on every node'
  if (isLoopback(host) && port === 6444)
    return onEachNode(facts, 'k3s', check, (k3s, here, { name, unit }) => {
      if (k3s.localApi) return here.fine(at)
      if (isStopped(unit)) return here.unsure(`not tested: K3s is stopped on ${name}`, 'start K3s, then plan again')
      const moved = (['https-listen-port', 'lb-server-port'] as const)
        .filter((key) => k3s.flags[key] !== undefined && k3s.flags[key].from !== 'default')
        .map((key) => `${key} is ${k3s.flags[key]?.value}`)
      const why = moved.length > 0 ? ` (${moved.join(', ')})` : ''
      return here.blocks(`on ${name} the API does not answer at ${at}${why}, and Cilium needs the API`, fix)
    })
  if (host === 'auto')
    return [check.blocks('"k8sServiceHost: auto" needs a ConfigMap of kubeadm, which K3s does not have', fix)]
  if (isLoopback(host)) {
    const agents = nodesOfRole(facts, 'agent')
    if (serversOf(facts).some(({ k3s }) => Number(k3s.flags['https-listen-port']?.value ?? 6443) !== port))
      return [
        check.unknown("on a loopback address, migrate can check only port 6444 and the servers' own API port", fix),
      ]
    if (agents.length > 0) return [check.blocks(`on K3s agents, nothing answers at ${at} (${firstFew(agents)})`, fix)]
    // With bind-address, K3s listens on loopback too.
    return [check.notes(`${at} answers only on servers. On a K3s agent that joins, Cilium would not start`, fix)]
  }
  if (!ipaddr.isValid(host))
    return [
      check.blocks(
        `${host} is a name. That name may not resolve while Cilium starts, and without the API Cilium does not start`,
        'use an IP address instead',
      ),
    ]
  const tries = (facts.paths ?? []).filter((path) => path.address === host && path.port === port)
  if (tries.length === 0) return [check.unknown(`${at} was not tested when the facts were saved`, readAgain)]
  return tries.map(({ from, outcome }) =>
    outcome === 'open'
      ? check.on(from).fine(at)
      : check.on(from).blocks(`${from} cannot connect to ${at}: ${outcome}`, fix),
  )
}

export const agentsFindApi: Rule = {
  checks: [check],
  about: ['installs-cilium'],
  step: 'api-found',
  // Every node tries an address that is not on loopback, which takes a while.
  reads: ({ inventory }) => (isLoopback(apiAddress(inventory.cilium).host) ? ['unit', 'k3s'] : ['paths']),
  onlyAtStart: true,
  find: (now, { inventory }) => localApi(now, inventory),
  reason:
    "Cilium's agent starts before the cluster's DNS and Services work, and no pod starts without it. By default it uses 127.0.0.1:6444, where K3s leads to the API on every node.",
  remedy: 'Set `k8sServiceHost` and `k8sServicePort` under `cilium.values` to an IP address that works on every node.',
  restsOn: { source: 'K3s v1.37.4, pkg/agent/loadbalancer/loadbalancer.go' },
  examples: [{ fires: { 'inventory.cilium.values.k8sServiceHost': 'auto' }, remedy: 'undo' }],
}

const inFront = about('api-load-balancer', 'no load balancer on a node reacts to the restarts of K3s')

export function virtualAddresses(facts: Facts): Finding[] {
  const balancers = onEachNode(facts, 'upkeep', inFront, ({ units }, here) => {
    const active = ['haproxy.service', 'keepalived.service'].filter((unit) => units[unit] === 'active')
    return active.length === 0
      ? null
      : here.warns(
          `${active.join(' and ')} runs here, and sees the API as down while K3s restarts`,
          'check that this program does not move addresses or traffic when its health checks fail during the announced outage',
        )
  })
  return orFine([...virtualAddressShared(facts), ...balancers], inFront, 'no node runs HAProxy or keepalived')
}

export const balancersOfApiNamed: Rule = {
  checks: [inFront, virtualKept],
  about: ['ends-flannel'],
  step: 'api-found',
  reads: ['unit', 'k3s', 'kube', 'network', 'host', 'upkeep'],
  onlyAtStart: true,
  find: virtualAddresses,
  reason:
    "The move does not use HAProxy, keepalived or kube-vip, but their health checks notice K3s' restarts. kube-vip can also leave its address on a former leader.",
  remedy: 'Check that they move no address during the restarts, or stop them until the run is done.',
  restsOn: { report: 'kube-vip#1385' },
  examples: [{ fires: { 's1.upkeep.units': { 'keepalived.service': 'active' } }, remedy: 'undo' }],
}
