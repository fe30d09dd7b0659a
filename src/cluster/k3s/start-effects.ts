/** What a start of K3s would overwrite or import, and which of that a run can hold back (k3s-restart/held.ts). Pure. */
import { basename } from 'node:path'
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'
import { serversOf } from './flag-checks.ts'
import { addonOf, isOurSkip, type Manifest, packaged, skipOf } from './manifests.ts'
import { comparesExactTimes, hasImportCache } from './release-table.ts'

export type OnServer = Manifest & { server: string }

export const manifestFiles = (facts: Facts): OnServer[] =>
  serversOf(facts)
    .flatMap(({ name, manifests }) => (manifests ?? []).map((file) => ({ ...file, server: name })))
    .filter(({ path }) => !path.endsWith('.skip'))

/** K3s writes all its own files within moments, and `rolebindings.yaml` is one that no flag disables. */
const stagingMs = 10_000

/** K3s' own manifests that somebody has edited since K3s wrote them. */
export const editedFiles = (files: readonly OnServer[]): OnServer[] =>
  files.filter(
    (file) =>
      packaged.includes(file.path) &&
      files.some(
        ({ server, path, modifiedMs }) =>
          server === file.server && path === 'rolebindings.yaml' && file.modifiedMs > modifiedMs + stagingMs,
      ),
  )

/** The manifests that this server applies when it starts, unless a run holds them. It writes its own again, unless they are disabled. */
export function appliedBy({ manifests, k3s }: NodeFacts): string[] {
  if (!manifests) return []
  const skips = manifests.filter((file) => !isOurSkip(file)).map(({ path }) => basename(path))
  const files = manifests.map(({ path }) => path).filter((path) => !path.endsWith('.skip'))
  const isDisabled = (own: string) =>
    k3s.disabled?.some(({ value }) => own === value || own === `${value}.yaml` || own.startsWith(`${value}/`))
  return [...new Set([...files, ...packaged.filter((own) => !skips.includes(skipOf(own)) && !isDisabled(own))])]
}

/** The names of the manifests that a run has made this server skip. */
export const heldBy = ({ manifests }: NodeFacts): string[] =>
  (manifests ?? []).filter(isOurSkip).map(({ path }) => basename(path, '.skip'))

/** Of each Addon, two copies that differ. Each server applies its own, so the one that starts last wins. */
export function differingCopies(files: readonly OnServer[]): [OnServer, OnServer][] {
  return [...Map.groupBy(files, ({ path }) => addonOf(path)).values()].flatMap(([first, ...others]) => {
    const other = others.find(({ server, sha256 }) => server !== first?.server && sha256 !== first?.sha256)
    return first && other ? [[first, other]] : []
  })
}

/** Kinds of which an Addon has fewer objects than its manifest. Kinds of two API groups can share a name, and a file counts them together. */
export function deletedKinds(facts: Facts): { addon: string; kind: string }[] {
  const files = manifestFiles(facts)
  const owned = Map.groupBy(facts.obstacles?.editedObjects?.owned ?? [], ({ addon, kind }) => `${addon} ${kind}`)
  return [...owned.values()].flatMap(([first, ...others]) => {
    if (first === undefined) return []
    const { addon, kind } = first
    const inFiles = files.flatMap(({ path, repeats = [] }) =>
      addonOf(path) === addon ? repeats.flatMap((one) => (one.kind === kind ? one.count : [])) : [],
    )
    // People delete traefik.yaml with the HelmChart traefik, and leave traefik-crd.
    const least =
      addon === 'traefik' && kind === 'HelmChart' && !files.some(({ path }) => addonOf(path) === addon) ? 2 : 1
    const count = others.reduce((sum, one) => sum + one.count, first.count)
    return count < Math.max(least, ...inFiles) ? { addon, kind } : []
  })
}

/** When a hold ends, K3s applies a file unless its Addon has that file's digest. So no hold helps where copies differ, or without the Addon. */
export const beyondHolding = (facts: Facts): string[] => [
  ...differingCopies(manifestFiles(facts)).map(([{ path }]) => addonOf(path)),
  ...deletedKinds(facts).flatMap(({ addon, kind }) => (kind === 'Addon' ? addon : [])),
]

/**
 * The Addons that a run holds: those of K3s that were edited, and all of the owner's, whose edits can't all be seen. Plans from facts
 * without `owned` held only what was edited, and the Addon that manages Cilium.
 */
function addonsToHold(facts: Facts): string[] {
  const [found, deleted] = [facts.obstacles?.editedObjects?.found ?? [], deletedKinds(facts)]
  const files = manifestFiles(facts)
  const ofOwner = facts.obstacles?.editedObjects?.owned ? files.filter(({ path }) => !packaged.includes(path)) : []
  const [manager, beyond] = [facts.installation?.manager, beyondHolding(facts)]
  return [
    ...[...editedFiles(files), ...ofOwner].map(({ path }) => addonOf(path)),
    ...[...found, ...deleted].map(({ addon }) => addon),
    ...(manager?.kind === 'Addon' ? [manager.name] : []),
  ].filter((addon) => !beyond.includes(addon))
}

/** A smaller archive is imported within seconds. A node counts as down after 40 s without its kubelet. */
const largeArchivesBytes = 50 * 1024 ** 2

/** Whether `.cache.json` keeps the program on disk from importing this node's archives again. */
export const canCacheImports = ({ k3s: { version }, archives }: NodeFacts): boolean =>
  hasImportCache(version) && (!comparesExactTimes(version) || archives?.hasWholeSeconds === true)

export function importsAtStart(node: NodeFacts): boolean {
  const { archives } = node
  if (archives === undefined || archives.sizeBytes < largeArchivesBytes) return false
  return !(archives.isCached && canCacheImports(node))
}

export interface Hold {
  /** Names of files in the folder of manifests. */
  manifests: string[]
  imports: boolean
}

/** What is still to be held on this node. null: nothing. */
export function holdNeeded(facts: Facts, node: NodeFacts): Hold | null {
  const addons = node.unit.role === 'server' ? addonsToHold(facts) : []
  const applied = appliedBy(node).flatMap((path) => (addons.includes(addonOf(path)) ? basename(path) : []))
  const manifests = [...new Set(applied)].filter((name) => !heldBy(node).includes(name))
  const imports = importsAtStart(node) && canCacheImports(node)
  return manifests.length > 0 || imports ? { manifests, imports } : null
}

/** What a run holds on this node. null: nothing. */
export function holdInForce(node: NodeFacts): Hold | null {
  const [manifests, imports] = [heldBy(node), node.archives?.isHeld === true]
  return manifests.length > 0 || imports ? { manifests, imports } : null
}

export const needsHold = (facts: Facts): boolean =>
  Object.values(facts.nodes).some((node) => holdNeeded(facts, node) !== null)
