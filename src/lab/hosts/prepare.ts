import { ensureVariant } from '../rootfs.ts'
import type { LabState } from '../state.ts'
import { additionsOf, type HostKind, hostText } from './kinds.ts'

/** Gets the root file system of each node that is not plain, and says what it is. */
export async function prepareHosts(
  kinds: ReadonlyMap<string, HostKind>,
  vms: ReadonlyMap<string, unknown>,
  common: string,
  say: (line: string) => void,
): Promise<NonNullable<LabState['hosts']>> {
  const hosts: NonNullable<LabState['hosts']> = {}
  for (const kind of new Set(kinds.values())) {
    const ofKind = [...kinds.keys()].filter((node) => kinds.get(node) === kind)
    for (const [isVm, nodes] of Map.groupBy(ofKind, (node) => vms.has(node))) {
      say(hostText(nodes, kind, isVm))
      const rootfs = await ensureVariant(common, kind, additionsOf(kind, isVm), say)
      for (const node of nodes) hosts[node] = { kind, rootfs }
    }
  }
  return hosts
}
