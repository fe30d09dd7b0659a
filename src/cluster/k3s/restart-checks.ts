/** A restart of K3s applies all that has piled up since its last start. A trial can't show that, and no rollback undoes it. */

import { basename } from 'node:path'
import type { Finding } from '../../engine/model.ts'
import type { Facts, FamilyName, NodeFacts } from '../../model/facts/facts.ts'
import { about, firstFew, namesOf, orFine, readAgain } from '../../model/steps/finding.ts'
import { serversOf } from './flag-checks.ts'
import { type Level, sameNodeNames, sameTokens, stops, tokensKnown } from './identity-checks.ts'
import { addonOf, mostManifests, packaged, skipOf } from './manifests.ts'
import { sameNodeAddresses } from './node-address.ts'
import { nothingPending, startsKnown, unitsLoaded } from './pending-flags.ts'
import {
  appliedBy,
  beyondHolding,
  canCacheImports,
  deletedKinds,
  differingCopies,
  editedFiles,
  heldBy,
  holdNeeded,
  importsAtStart,
  manifestFiles,
  type OnServer,
} from './start-effects.ts'

const folder = '/var/lib/rancher/k3s/server/manifests'

/** The release that the node's kubelet last reported. `k3s.version` is that of the program on disk. */
export const runningVersion = ({ kube }: Facts, { name, k3s }: NodeFacts): string =>
  kube.nodes.find((node) => node.name === name)?.kubeletVersion ?? k3s.version

export function sameProgram(facts: Facts, level: Level): Finding[] {
  const check = about('k3s-program-on-disk', 'a restart of K3s starts the release that runs now')
  const others = Object.values(facts.nodes).filter((node) => runningVersion(facts, node) !== node.k3s.version)
  const [first] = others
  if (first === undefined) return [check.fine('yes')]
  const running = runningVersion(facts, first)
  const names = others.map(({ name }) => name)
  return [
    stops(
      check,
      level,
      namesOf('k3s-release-changes', names),
      `a restart would change the release of K3s on ${firstFew(names)}, and no rollback undoes that. ${first.name} runs ${running}, but has ${first.k3s.version} on disk`,
      `finish that upgrade first: restart K3s on those nodes one at a time, servers first. Or put the program of ${running} back`,
    ),
  ]
}

const manifestsKept = about('k3s-manifests', 'a restart of K3s overwrites nothing with its manifests')

/** `plain`: K3s restarts as it is. `held`: the step start-held comes before that. `none`: the run does not restart K3s. */
export type Restart = 'plain' | 'held' | 'none'

function copiesDiffer(pairs: readonly (readonly [OnServer, OnServer])[]): Finding[] {
  if (pairs.length === 0) return []
  const differing = pairs.map(([first, other]) => `${first.path} (${first.server} against ${other.server})`)
  return [
    manifestsKept.harms(
      namesOf(
        'manifest-applied',
        pairs.map(([{ path }]) => path),
      ),
      `the servers have different copies of these manifests: ${firstFew(differing)}. Each server applies its own copy when K3s restarts, and the last one wins`,
      `copy the right file to the other servers, in ${folder}. If K3s itself writes that file, give all servers the same release and flags`,
    ),
  ]
}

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

function howToKeepAway(path: string): string {
  if (!packaged.includes(path))
    return `to keep that, delete the same from ${folder}/${path}, on each server that has that file`
  return `to keep that, make K3s ignore that manifest, also in upgrades: on every server, run: touch ${folder}/${skipOf(path)}`
}

interface Edit {
  /** Follows "somebody has". */
  done: string
  toKeep: string
}

/** Each manifest that would undo an edit, and what was edited or deleted. */
function editsOf(facts: Facts): Map<string, Edit> {
  const [found, deleted] = [facts.obstacles?.editedObjects?.found ?? [], deletedKinds(facts)]
  const files = editedFiles(manifestFiles(facts))
  const applied = serversOf(facts).flatMap(appliedBy)
  const ofObjects = [...found, ...deleted].flatMap(({ addon }) => applied.find((one) => addonOf(one) === addon) ?? [])
  const editOf = (path: string): Edit => {
    const isIts = ({ addon }: { addon: string }) => addon === addonOf(path)
    const servers = files.flatMap((file) => (file.path === path ? file.server : []))
    const edited = [
      ...(servers.length > 0 ? [`K3s' own manifest ${path} on ${firstFew(servers)}`] : []),
      ...found.filter(isIts).map(({ what, fields }) => `${what} (${firstFew(fields)})`),
    ]
    const gone = deleted.filter(isIts).map(({ kind }) => kind)
    const done = [
      edited.length > 0 && `edited ${firstFew(edited)}`,
      gone.length > 0 && `deleted objects of ${addonOf(path)} (${firstFew(gone)})`,
    ]
    return { done: done.filter(Boolean).join(', and '), toKeep: (gone.length > 0 ? howToKeepAway : howToKeep)(path) }
  }
  return new Map([...files.map(({ path }) => path), ...ofObjects].map((path) => [path, editOf(path)]))
}

const editLost = (path: string, { done, toKeep }: Edit): Finding =>
  manifestsKept.harms(
    namesOf('manifest-applied', [path]),
    `somebody has ${done}. A restart of K3s applies the manifest ${path} again, which undoes that edit`,
    toKeep,
  )

/** For a rollback, which holds the same manifests as its run. @param planned the facts of that run's plan */
export function editsSinceKept(planned: Facts, now: Facts): Finding[] {
  const held = [
    ...serversOf(planned).flatMap((node) => holdNeeded(planned, node)?.manifests ?? []),
    ...serversOf(now).flatMap(heldBy),
  ]
  return [...editsOf(now)].flatMap(([path, edited]) => (held.includes(basename(path)) ? [] : editLost(path, edited)))
}

export const copiesAgree = (facts: Facts): Finding[] => copiesDiffer(differingCopies(manifestFiles(facts)))

function nothingOverwritten(facts: Facts, restart: Restart): Finding[] {
  const servers = serversOf(facts)
  if (facts.obstacles?.editedObjects === undefined || servers.some(({ manifests }) => manifests === undefined))
    return [manifestsKept.unsure("the saved facts lack K3s' manifests", readAgain)]
  const [edits, differing] = [editsOf(facts), differingCopies(manifestFiles(facts))]
  const isHeldNow = (path: string) =>
    servers.every((node) => !appliedBy(node).includes(path) || heldBy(node).includes(basename(path)))
  const isKept = (path: string) =>
    !beyondHolding(facts).includes(addonOf(path)) && (restart === 'held' || isHeldNow(path))
  const ofEdits = [...edits].map(([path, edited]) =>
    isKept(path)
      ? manifestsKept.warns(
          `somebody has ${edited.done}. This run keeps that edit. As before, any other restart of K3s applies the manifest ${path} again, which undoes that edit`,
          edited.toKeep,
        )
      : editLost(path, edited),
  )
  const { incomplete } = facts.obstacles.editedObjects
  const unlisted = servers.filter(({ manifests }) => manifests === null).map(({ name }) => name)
  const found = [
    ...ofEdits,
    ...copiesDiffer(differing.filter(([one, other]) => !edits.has(one.path) && !edits.has(other.path))),
    ...(incomplete.length === 0
      ? []
      : [
          manifestsKept.harms(
            namesOf('manifests-unread', incomplete),
            `it is not known whether a restart of K3s undoes an edit, because these kinds could not be read completely: ${firstFew(incomplete)}`,
            `try again. If that does not help, compare those objects with the files in ${folder} yourself`,
          ),
        ]),
    ...unlisted.map((name) =>
      manifestsKept.harms(
        [`manifests-unread:${name}`],
        `${folder} on ${name} is unreadable, or has more than ${mostManifests} files. So it is not known what a restart of K3s applies`,
        "compare the servers' manifests yourself",
      ),
    ),
  ]
  return orFine(found, manifestsKept, 'yes')
}

/** Says nothing of nodes without large archives. */
function nothingImported({ nodes }: Facts, restart: Restart): Finding[] {
  const check = about('k3s-image-imports', 'K3s restarts without importing its images again')
  const importing = Object.values(nodes).filter(importsAtStart)
  if (importing.length === 0) return []
  const slow = importing.filter((node) => restart !== 'held' || !canCacheImports(node)).map(({ name }) => name)
  if (slow.length === 0) return [check.fine('the step start-held lets K3s remember its archives')]
  return [
    check.harms(
      namesOf('image-import', slow),
      `when K3s restarts on ${firstFew(slow)}, it first imports its image archives again. If that takes 40 s, the node counts as down, and Services lose its pods`,
      'move the archives out of /var/lib/rancher/k3s/agent/images until the run is done. Their images stay on the node',
    ),
  ]
}

/** What `restartChangesNothingElse` reads. */
export const restartReads: readonly FamilyName[] = [
  'unit',
  'k3s',
  'host',
  'network',
  'manifests',
  'archives',
  'logins',
  'kube',
  'obstacles',
]

export function restartChangesNothingElse(
  facts: Facts,
  restart: Restart = 'plain',
  level: Level = 'blocks',
  moreFlags: readonly string[] = [],
): Finding[] {
  return [
    ...sameProgram(facts, level),
    ...sameNodeNames(facts, level),
    ...sameTokens(facts, level),
    ...(restart === 'none'
      ? []
      : [
          ...nothingOverwritten(facts, restart),
          ...tokensKnown(facts),
          ...startsKnown(facts),
          ...unitsLoaded(facts, level),
          ...nothingPending(facts, moreFlags),
          ...sameNodeAddresses(facts, level),
        ]),
    // In an incident, the pods are down already.
    ...(restart === 'none' || level === 'harms' ? [] : nothingImported(facts, restart)),
  ]
}
