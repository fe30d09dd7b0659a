import { stringify } from 'yaml'
import type { Link } from '../../src/cluster/values/devices.ts'
import { isBlocking } from '../../src/engine/model.ts'
import { withPodCidr } from '../../src/inventory/move.ts'
import { parseValuesFile } from '../../src/inventory/values-file/parse.ts'
import type { Facts, NodeFacts } from '../../src/model/facts/facts.ts'
import type { PlanningContext } from '../../src/model/steps/declare.ts'
import { runbookOf } from '../../src/run/chosen-runbook.ts'
import { routedFacts } from './routed-facts.ts'
import { someFacts, someInventory } from './some-facts.ts'

export type Change = (node: NodeFacts, index: number) => void

/** `N` in an address is the node's number. */
export const link =
  (name: string, over: Partial<Link> = {}): Change =>
  ({ network }, index) => {
    const addresses = (over.addresses ?? []).map((one) => one.replace('N', `${11 + index}`))
    network.links.push({ name, kind: '', up: true, mtu: 1500, master: null, vxlanPort: null, ...over, addresses })
  }

export const vlan = (id: number, over: Partial<Link> = { addresses: [`172.16.${id}.N/24`] }): Change =>
  link(`eth0.${id}`, { kind: 'vlan', vlan: { id, parent: 'eth0' }, ...over })

export const tailscale = link('tailscale0', { kind: 'tun', mtu: 1280, addresses: ['100.100.7.N/32'] })

/** Changes the interface with the node's address. */
export const uplink =
  (over: Partial<Link>): Change =>
  ({ network }) =>
    Object.assign(network.links[0] ?? {}, over)

export const only =
  (name: string, ...changes: Change[]): Change =>
  (node, index) => {
    if (node.name === name) for (const change of changes) change(node, index)
  }

function changed(facts: Facts, changes: readonly Change[]): Facts {
  for (const [index, node] of Object.values(facts.nodes).entries()) for (const change of changes) change(node, index)
  return facts
}

export const onFlannel = (...changes: Change[]): Facts => changed(someFacts(), changes)

/** Beside kube-proxy. */
export function onCilium(values: object, ...changes: Change[]): Facts {
  const facts = routedFacts('tunnel')
  const all = { k8sServiceHost: '127.0.0.1', k8sServicePort: 6444, tunnelPort: 8473, ...values }
  facts.kube.cilium.chart = { by: 'helm-chart-object', version: '1.19.6', values: stringify(all) }
  for (const { k3s } of Object.values(facts.nodes)) {
    k3s.flags['flannel-backend'] = { value: 'none', from: '/config.yaml' }
    k3s.flags['disable-network-policy'] = { value: 'true', from: '/config.yaml' }
  }
  return changed(facts, changes)
}

export const noKubeProxy = { kubeProxyReplacement: true, envoy: { enabled: false } }

/** With a values file, unless `values` is null. */
export function wanting(values: object | null, facts: Facts, cilium = {}): PlanningContext {
  const file = values && { wanted: parseValuesFile(Buffer.from(stringify(values)), 'values.yaml') }
  const settings = { ...someInventory.cilium, version: '1.19.6', ...withPodCidr('keep'), ...file, ...cilium }
  return { facts, inventory: { ...someInventory, cilium: settings } }
}

/** What the runbook's pre-flight says under these titles, unless it is fine. */
export function told(
  titles: RegExp,
  { inventory, facts }: PlanningContext,
  name = 'your-cilium',
  options = {},
): string[] {
  const runbook = runbookOf(name, inventory)
  return runbook
    .phases(runbook.parseParams(options), facts)
    .flatMap(({ steps }) => steps)
    .flatMap((step) =>
      step.kind === 'gate' && step.preflight && step.when?.(facts) !== false ? step.check(facts, {}, {}) : [],
    )
    .filter(({ level, title }) => level !== 'fine' && titles.test(title))
    .map((one) => `${isBlocking(one) ? 'blocks' : 'warns'}: ${one.detail} | ${one.fix}`)
}
