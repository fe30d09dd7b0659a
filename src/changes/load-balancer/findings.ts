/** What the checks of this folder share. */
import { podsOfService } from '../../access/kube/services.ts'
import { isInRanges } from '../../base/address-range.ts'
import type { Finding } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { about, firstFew } from '../../model/steps/finding.ts'
import type { Layout, Placed } from './layout.ts'
import { titleOf } from './names.ts'

export const kept = about('addresses-kept', 'every Service gets the address that the plan shows')
export const movable = about('addresses-movable', 'Cilium can take over the LoadBalancer addresses')

/** One finding about all these items, or none. */
export const ifAny = (items: readonly string[], finding: (listed: string) => Finding): Finding[] =>
  items.length === 0 ? [] : [finding(firstFew(items))]

export const titles = (placed: readonly Placed[]): string[] => placed.map(({ service }) => titleOf(service))
export const classless = ({ placed }: Layout): Placed[] => placed.filter(({ service }) => service.class === null)
export const isInPools = (address: string, { pools }: Layout): boolean =>
  pools.some(({ ranges }) => isInRanges(address, ranges))

export const readyPodsOf = ({ kube }: Facts, { service }: Placed) =>
  podsOfService(kube, titleOf(service)).filter(({ ready }) => ready)
