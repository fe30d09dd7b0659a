/** A restart of K3s applies all that has piled up since its last start. A trial can't show that, and no rollback undoes it. */
import { basename } from 'node:path'
import type { Finding } from '../../engine/model.ts'
import type { Facts, FamilyName, NodeFacts } from '../facts/facts.ts'
import { about, firstFew, orFine, readAgain } from '../steps/finding.ts'
import { sameNodeNames, sameTokens } from './identity-checks.ts'
import { addonOf, type Manifest, mostManifests, packaged, skipOf } from './manifests.ts'

const folder = '/var/lib/rancher/k3s/server/manifests'

/** The release that the node's kubelet last reported. `k3s.version` is that of the program on disk. */
export const runningVersion = ({ kube }: Facts, { name, k3s }: NodeFacts): string =>
  kube.nodes.find((node) => node.name === name)?.kubeletVersion ?? k3s.version

export function sameProgram(facts: Facts, level: 'blocks' | 'warns'): Finding[] {
  const check = about('k3s-program-on-disk', 'a restart of K3s starts the release that runs now')
  const others = Object.values(facts.nodes).filter((node) => runningVersion(facts, node) !== node.k3s.version)
  const [first] = others
  if (first === undefined) return [check.fine('yes')]
  const running = runningVersion(facts, first)
  return [
    check[level](
      `a restart would change the release of K3s on ${firstFew(others.map(({ name }) => name))}, and no rollback undoes that. ${first.name} runs ${running}, but has ${first.k3s.version} on disk`,
      `finish that upgrade first: restart K3s on those nodes one at a time, servers first. Or put the program of ${running} back`,
    ),
  ]
}

const manifestsKept = about('k3s-manifests', 'a restart of K3s overwrites nothing with its manifests')

type OnServer = Manifest & { server: string }

/** Each server applies its own copy of a file, so the server that starts last wins. */
function copiesDiffer(files: readonly OnServer[]): Finding[] {
  const addons = [...new Set(files.map(({ path }) => addonOf(path)))]
  const differing = addons.flatMap((addon) => {
    const copies = files.filter(({ path }) => addonOf(path) === addon)
    const [first] = copies
    const other = copies.find(({ server, sha256 }) => server !== first?.server && sha256 !== first?.sha256)
    return first && other ? `${first.path} (${first.server} against ${other.server})` : []
  })
  if (differing.length === 0) return []
  return [
    manifestsKept.warns(
      `the servers have different copies of these manifests: ${firstFew(differing)}. Each server applies its own copy when K3s restarts, and the last one wins`,
      `copy the right file to the other servers, in ${folder}. If K3s itself writes that file, give all servers the same release and flags`,
    ),
  ]
}

/** K3s writes all its own files within moments, and `rolebindings.yaml` is one that no flag disables. */
const stagingMs = 10_000
const isEditedSinceStart = (file: OnServer, files: readonly OnServer[]): boolean =>
  packaged.includes(file.path) &&
  files.some(
    ({ server, path, modifiedMs }) =>
      server === file.server && path === 'rolebindings.yaml' && file.modifiedMs > modifiedMs + stagingMs,
  )

function howToKeep(path: string): string {
  if (!packaged.includes(path))
    return `to keep the edit, make it in ${folder}/${path} too, on each server that has that file`
  const skip = `on every server, run: touch ${folder}/${skipOf(path)}`
  const place = { 'coredns.yaml': 'the ConfigMap kube-system/coredns-custom', 'traefik.yaml': 'a HelmChartConfig' }[
    path
  ]
  return place === undefined
    ? `to keep the edit, make K3s ignore that manifest, also in upgrades: ${skip}`
    : `to keep the edit, move it into ${place}. Or make K3s ignore that manifest, also in upgrades: ${skip}`
}

function filesRewritten(edited: readonly OnServer[]): Finding[] {
  return [...new Set(edited.map(({ path }) => path))].map((path) => {
    const servers = edited.flatMap((file) => (file.path === path ? file.server : []))
    return manifestsKept.warns(
      `somebody has edited K3s' own manifest ${path} on ${firstFew(servers)}. A restart of K3s overwrites that file, and undoes the edit in the cluster`,
      howToKeep(path),
    )
  })
}

/** Those of K3s' own manifests that some server writes and applies at its start, whether or not the file is there now. */
const writtenAgain = (servers: readonly NodeFacts[]): string[] =>
  packaged.filter((own) =>
    servers.some(({ manifests }) => manifests?.every(({ path }) => basename(path) !== skipOf(own))),
  )

function objectsOverwritten({ obstacles }: Facts, applied: readonly string[]): Finding[] {
  const { found = [], incomplete = [] } = obstacles?.editedObjects ?? {}
  const overwritten = [...new Set(found.map(({ addon }) => addon))].flatMap((addon) => {
    const path = applied.find((one) => addonOf(one) === addon)
    if (path === undefined) return []
    const edits = found.flatMap((one) => (one.addon === addon ? `${one.what} (${firstFew(one.fields)})` : []))
    return manifestsKept.warns(
      `somebody has edited ${firstFew(edits)}. A restart of K3s applies the manifest ${path} again, which undoes that edit`,
      howToKeep(path),
    )
  })
  if (incomplete.length === 0) return overwritten
  const unknown = `it is not known whether a restart of K3s undoes an edit, because these kinds could not be read completely: ${firstFew(incomplete)}`
  return [...overwritten, manifestsKept.unsure(unknown, `compare those objects with the files in ${folder} yourself`)]
}

function nothingOverwritten(facts: Facts): Finding[] {
  const servers = Object.values(facts.nodes).filter(({ unit }) => unit.role === 'server')
  if (facts.obstacles?.editedObjects === undefined || servers.some(({ manifests }) => manifests === undefined))
    return [manifestsKept.unsure("the saved facts lack K3s' manifests", readAgain)]
  const unlisted = servers.filter(({ manifests }) => manifests === null).map(({ name }) => name)
  const files = servers
    .flatMap(({ name, manifests }) => (manifests ?? []).map((file) => ({ ...file, server: name })))
    .filter(({ path }) => !path.endsWith('.skip'))
  const edited = files.filter((file) => isEditedSinceStart(file, files))
  const found = [
    ...filesRewritten(edited),
    ...copiesDiffer(files.filter((file) => !edited.includes(file))),
    ...objectsOverwritten(facts, [...files.map(({ path }) => path), ...writtenAgain(servers)]),
    ...unlisted.map((name) =>
      manifestsKept.unsure(
        `${folder} on ${name} is unreadable, or has more than ${mostManifests} files`,
        "compare the servers' manifests yourself",
      ),
    ),
  ]
  return orFine(found, manifestsKept, 'yes')
}

/** What `restartChangesNothingElse` reads. */
export const restartReads: readonly FamilyName[] = ['unit', 'k3s', 'host', 'manifests', 'logins', 'kube', 'obstacles']

/** @param level what another release on disk, another name or another token does to the run */
export const restartChangesNothingElse = (facts: Facts, level: 'blocks' | 'warns' = 'blocks'): Finding[] => [
  ...sameProgram(facts, level),
  ...sameNodeNames(facts, level),
  ...sameTokens(facts, level),
  ...nothingOverwritten(facts),
]
