/** Programs that installed MetalLB, and would switch it on again. */

import { parse } from 'node:path'
import type { KubeObject } from '../../access/kube/api.ts'
import { isApplicationOf, managersOf } from '../../access/kube/managed-by.ts'
import { managerText } from '../../cluster/cilium/standing-checks.ts'
import { serversOf } from '../../cluster/k3s/flag-checks.ts'
import { addonOf, skipOf } from '../../cluster/k3s/manifests.ts'
import { appliedBy } from '../../cluster/k3s/start-effects.ts'
import type { Finding } from '../../engine/model.ts'
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'
import { about, orFine } from '../../model/steps/finding.ts'
import type { Keeper } from './facts.ts'
import { titleOf } from './names.ts'

function keeperOf(object: KubeObject): Keeper | undefined {
  const { namespace = '' } = object.metadata
  const owners = (object.metadata as { ownerReferences?: { kind?: string; name?: string }[] }).ownerReferences
  const name = owners?.find(({ kind }) => kind === 'MetalLB')?.name
  return name ? { kind: 'MetalLB', namespace, name } : managersOf(object)[0]
}

export function keepersOf(objects: readonly KubeObject[]): Keeper[] {
  const found = objects.flatMap((object) => keeperOf(object) ?? [])
  return [...new Map(found.map((one) => [`${one.kind} ${titleOf(one)}`, one])).values()]
}

/** What to do so that MetalLB stays off for good. */
export function removalOf({ kind, namespace, name }: Keeper): string {
  const removals: Record<Keeper['kind'], string> = {
    Kustomization: `remove MetalLB's objects from Git, then: flux resume kustomization ${name} -n ${namespace}`,
    HelmRelease: `remove the HelmRelease ${namespace}/${name} from Git, then: helm uninstall it, because Flux leaves a suspended release installed`,
    Application: `remove MetalLB's objects from the Git source of the Application ${name}, then sync it with pruning`,
    Addon: `remove MetalLB's objects from ${name} in /var/lib/rancher/k3s/server/manifests on the servers`,
    Helm: `delete the HelmChart ${name} if K3s has one, else: helm uninstall ${name} -n ${namespace}`,
    MetalLB: "uninstall MetalLB's operator",
  }
  return removals[kind]
}

export const staysOffCheck = about('metallb-stays-off', 'nothing switches MetalLB on again')

/** K3s applies no file that `disable` names, by its folder or by its name without the extension. */
const isDisabled = ({ k3s }: NodeFacts, path: string): boolean =>
  (k3s.disabled ?? []).some(({ value }) => value === parse(path).name || path.startsWith(`${value}/`))

function judged(facts: Facts, keeper: Keeper): Finding[] {
  const { kube, obstacles } = facts
  const { kind, namespace, name } = keeper
  const what = kind === 'MetalLB' ? "MetalLB's operator" : managerText({ kind, namespace, name })
  const twice = `${what} would switch MetalLB on again, and every address would be announced twice`
  const later = `After the run, once you need no rollback: ${removalOf(keeper)}`
  const active = (pause: string) => [staysOffCheck.blocks(twice, `before the run: ${pause}. ${later}`)]
  const paused = [staysOffCheck.warns(`when it is applied next, ${twice}`, later)]
  if (kind === 'MetalLB') return active(`delete the operator's Deployment, and keep the MetalLB object ${name}`)
  if (kind === 'Kustomization' || kind === 'HelmRelease') {
    const object = kube.flux.find((one) => one.kind === kind && titleOf(one) === titleOf(keeper))
    if (object === undefined) return []
    // At its end, a run resumes what it has suspended itself.
    return object.suspended && !object.ours
      ? paused
      : active(`flux suspend ${kind.toLowerCase()} ${name} -n ${namespace}`)
  }
  if (kind === 'Application') {
    const unread = `migrate could not read whether ${what} syncs by itself`
    if (obstacles === undefined || obstacles.unread.Application !== undefined)
      return [staysOffCheck.unknown(unread, 'plan again when Applications can be read')]
    return obstacles.argo.some((one) => isApplicationOf(keeper, one))
      ? active('remove syncPolicy.automated from the Application, in Git if the Application comes from there')
      : paused
  }
  // Also for a HelmChart of K3s: a start of K3s that leaves it as it is upgrades nothing.
  if (kind === 'Helm') return paused
  // Nobody has to apply a manifest of K3s: each start of K3s does.
  const path = serversOf(facts)
    .flatMap((server) => appliedBy(server).filter((one) => !isDisabled(server, one)))
    .find((one) => addonOf(one) === name)
  if (path === undefined) return paused
  return [
    staysOffCheck.harms(
      [`manifest-applied:${path}`],
      `each start of K3s applies the manifest ${path}, which can switch MetalLB on again. Then MetalLB and Cilium would both assign the addresses`,
      `make K3s ignore that manifest. On every server, run: touch /var/lib/rancher/k3s/server/manifests/${skipOf(path)}. ${later}`,
    ),
  ]
}

export const metalLbStaysOff = (facts: Facts, keepers: readonly Keeper[]): Finding[] =>
  orFine(
    keepers.flatMap((keeper) => judged(facts, keeper)),
    staysOffCheck,
    'no object of MetalLB names Flux, Argo CD, Helm or a manifest of K3s',
  )
