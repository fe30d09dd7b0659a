/** At each start, K3s applies its manifests again, and imports its image archives. */

import { basename } from 'node:path'
import type { Finding } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { Rule } from '../../model/rules/rule.ts'
import { about, firstFew, harmTo, namesOf, orFine, readAgain } from '../../model/steps/finding.ts'
import { serversOf } from './flag-checks.ts'
import { addonOf, mostManifests, packaged, skipOf } from './manifests.ts'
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

const manifestsKept = about('k3s-manifests', 'a restart of K3s overwrites nothing with its manifests')

function copiesDiffer(pairs: readonly (readonly [OnServer, OnServer])[]): Finding[] {
  if (pairs.length === 0) return []
  const differing = pairs.map(([first, other]) => `${first.path} (${first.server} against ${other.server})`)
  return [
    manifestsKept.harms(
      pairs.map(([{ path }]) => `manifest-applied:${path}`),
      `the servers have different copies of these manifests: ${firstFew(differing)}. Each server applies its own copy when K3s restarts, and the last one wins`,
      `copy the right file to the other servers, in ${folder}. If K3s itself writes that file, give all servers the same release and flags`,
    ),
  ]
}

function howToKeep(path: string, isDeletion: boolean): string {
  const [keep, file] = [isDeletion ? 'to keep that' : 'to keep the edit', `${folder}/${path}`]
  if (!packaged.includes(path))
    return `${keep}, ${isDeletion ? `delete the same from ${file}` : `make it in ${file} too`}, on each server that has that file`
  const skip = `make K3s ignore that manifest, also in upgrades: on every server, run: touch ${folder}/${skipOf(path)}`
  const place = { 'coredns.yaml': 'the ConfigMap kube-system/coredns-custom', 'traefik.yaml': 'a HelmChartConfig' }[
    path
  ]
  return `${keep}, ${place === undefined || isDeletion ? '' : `move it into ${place}. Or `}${skip}`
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
    return { done: done.filter(Boolean).join(', and '), toKeep: howToKeep(path, gone.length > 0) }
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
function editsSinceKept(planned: Facts, now: Facts): Finding[] {
  const held = [
    ...serversOf(planned).flatMap((node) => holdNeeded(planned, node)?.manifests ?? []),
    ...serversOf(now).flatMap(heldBy),
  ]
  return [...editsOf(now)].flatMap(([path, edited]) => (held.includes(basename(path)) ? [] : editLost(path, edited)))
}

/** @param willHold the step start-held is still to come */
function nothingOverwritten(facts: Facts, willHold: boolean): Finding[] {
  const servers = serversOf(facts)
  if (facts.obstacles?.editedObjects === undefined || servers.some(({ manifests }) => manifests === undefined))
    return [manifestsKept.unsure("the saved facts lack K3s' manifests", readAgain)]
  const [edits, differing] = [editsOf(facts), differingCopies(manifestFiles(facts))]
  const isHeldNow = (path: string) =>
    servers.every((node) => !appliedBy(node).includes(path) || heldBy(node).includes(basename(path)))
  const isKept = (path: string) => !beyondHolding(facts).includes(addonOf(path)) && (willHold || isHeldNow(path))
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
    ...harmTo(
      manifestsKept,
      'manifests-unread',
      incomplete,
      'it is not known whether a restart of K3s undoes an edit, because these kinds could not be read completely',
      `try again. If that does not help, compare those objects with the files in ${folder} yourself`,
    ),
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

export const manifestsOverwriteNothing: Rule = {
  checks: [manifestsKept],
  accepts: {
    'manifest-applied:FILE': 'a restart of K3s applies this manifest, and undoes an edit or a deletion',
    'manifests-unread:NODE': "a restart may undo an edit, because that server's manifests could not be read",
    'manifests-unread:KIND': 'a restart may undo an edit, because the objects of that kind could not be read',
  },
  about: ['restarts-k3s', 'restores-flags'],
  step: 'restart-harmless',
  reads: ['unit', 'k3s', 'manifests', 'obstacles'],
  find: (now, { facts, effects, undone }) =>
    undone.length > 0
      ? [...editsSinceKept(facts, now), ...copiesDiffer(differingCopies(manifestFiles(now)))]
      : nothingOverwritten(now, effects.has('holds-manifests')),
  reason:
    "K3s writes its own manifests again at each start, and applies all manifests. That undoes edits such as those of the Corefile. If the servers' copies differ, the last one wins. The step `start-held` keeps the edits and deletions that the plan has found, with a file `NAME.skip` beside the manifest and beside each manifest of your own. `start-released` deletes these files at the end, so the next restart undoes the edit. A text of 64 bytes or more counts as edited even after you have restored it, because K3s records only its beginning.",
  remedy: 'Move the edit into the manifest, `coredns-custom` or a HelmChartConfig, or make K3s skip that manifest.',
  restsOn: { source: 'K3s v1.37.4, pkg/deploy/stage.go and pkg/deploy/controller.go' },
  examples: [
    {
      in: 'trial',
      fires: {
        'obstacles.editedObjects.found+': { addon: 'coredns', what: 'ConfigMap coredns', fields: ['Corefile'] },
      },
      remedy: { 's1.manifests+': { path: 'coredns.yaml.skip', sha256: '', modifiedMs: 0 } },
    },
  ],
}

export const imagesNotImported: Rule = {
  checks: [about('k3s-image-imports', 'K3s restarts without importing its images again')],
  accepts: { 'image-import:NODE': 'that node may count as down while K3s imports its image archives' },
  about: ['restarts-k3s'],
  step: 'restart-harmless',
  reads: ['k3s', 'archives'],
  // In an incident, the pods are down already.
  when: ({ isIncident }) => !isIncident,
  find({ nodes }, { effects }, here) {
    const importing = Object.values(nodes).filter(importsAtStart)
    const slow = importing
      .filter((node) => !effects.has('holds-manifests') || !canCacheImports(node))
      .map(({ name }) => name)
    if (slow.length === 0)
      return importing.length === 0 ? [] : here.fine('the step start-held lets K3s remember its archives')
    return here.harms(
      namesOf('image-import', slow),
      `when K3s restarts on ${firstFew(slow)}, it first imports its image archives again. If that takes 40 s, the node counts as down, and Services lose its pods`,
      'move the archives out of /var/lib/rancher/k3s/agent/images until the run is done. Their images stay on the node',
    )
  },
  reason:
    'K3s imports the archives in `agent/images` before its kubelet starts. With 50 MiB or more, that can take longer than a node may be silent. Where K3s honours `.cache.json`, the step `start-held` creates that file. K3s does so from 1.30.13, 1.31.9, 1.32.5 and 1.33.1 on, apart from [a known fault](../versions.md#known-faults).',
  remedy: 'Move the archives away until the run is done.',
  restsOn: { source: 'K3s v1.37.4, pkg/agent/containerd/watcher.go' },
  examples: [
    {
      fires: { 'a1.archives': { sizeBytes: 2 ** 30, isCached: false, isHeld: false } },
      remedy: { 'a1.archives.sizeBytes': 0 },
    },
  ],
}
