/** A cluster whose policies name pods, nodes and the API by their addresses. */
import { inventoryOf } from './base.ts'
import { configKey } from './cluster/cilium.ts'
import { makeCluster, namespaced } from './cluster/make.ts'
import { shapeWith } from './owner/deeds.ts'
import { Site } from './owner/site.ts'
import { Simulation } from './simulation.ts'
import { remove } from './spare-node.ts'

export const egressTo = (app: string, ...blocks: object[]) => ({
  podSelector: { matchLabels: { app } },
  policyTypes: ['Egress'],
  egress: [{ to: blocks.map((ipBlock) => ({ ipBlock })) }],
})

export function write({ state }: Site, name: string, spec: object): void {
  state.objects[`NetworkPolicy shop/${name}`] = namespaced('networking.k8s.io/v1', 'NetworkPolicy', 'shop', name, spec)
}

/** @param spec that of the policy shop/by-address */
export function siteWith(spec: object, cilium = {}): Site {
  const cluster = new Simulation(makeCluster(shapeWith(2), 1))
  remove(cluster)
  const inventory = inventoryOf(shapeWith(1))
  const site = new Site(cluster, { ...inventory, cilium: { ...inventory.cilium, ...cilium } })
  write(site, 'by-address', spec)
  return site
}

/** The same on a Cilium whose ipBlocks can match pods. */
export function siteOnNewCilium(spec: object): Site {
  const site = siteWith(spec, { version: '1.20.6' })
  site.inventory.accept.push('policy-skipped-once')
  return site
}

export const modeOf = ({ state }: Site) => state.objects[configKey]?.data['policy-cidr-match-mode']

export const policiesOf = ({ state }: Site) =>
  Object.keys(state.objects)
    .filter((key) => /NetworkPolicy shop\/by-address/.test(key))
    .sort()

export async function verified(site: Site, id: string) {
  await site.type('verify')
  return site.verified.filter((one) => one.id === id && one.level !== 'fine')
}
