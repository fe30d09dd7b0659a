import { z } from 'zod'
import type { KubeObject } from './api.ts'

/** Flux's HelmRelease or Kustomization, Argo CD's Application, a manifest of K3s, or a release of Helm. */
export const managerSchema = z.object({
  /** Empty where the object does not say it. */
  namespace: z.string(),
  name: z.string(),
  kind: z.enum(['Kustomization', 'HelmRelease', 'Application', 'Addon', 'Helm']),
})
export type Manager = z.infer<typeof managerSchema>

/**
 * The tools that have marked an object as theirs, the most certain first.
 * @param mayBeOldArgo false: a label that others set too is no sign of Argo CD
 */
export function managersOf({ metadata }: Pick<KubeObject, 'metadata'>, mayBeOldArgo = true): Manager[] {
  const all = { ...metadata.labels, ...metadata.annotations }
  const named = (kind: Manager['kind'], name?: string, namespace = '') => (name ? [{ kind, namespace, name }] : [])
  const by = (kind: Manager['kind'], prefix: string) => named(kind, all[`${prefix}name`], all[`${prefix}namespace`])
  return [
    ...by('HelmRelease', 'helm.toolkit.fluxcd.io/'),
    ...by('Kustomization', 'kustomize.toolkit.fluxcd.io/'),
    ...named('Application', all['argocd.argoproj.io/tracking-id']?.split(':')[0] ?? all['argocd.argoproj.io/instance']),
    ...by('Addon', 'objectset.rio.cattle.io/owner-'),
    ...by('Helm', 'meta.helm.sh/release-'),
    // Argo CD before 3.0 marks with the label that many of Helm's charts have too.
    ...(mayBeOldArgo ? named('Application', all['app.kubernetes.io/instance']) : []),
  ]
}

/** Whether this is the manager's Application. One outside Argo CD's own namespace is tracked as NAMESPACE_NAME. */
export const isApplicationOf = (manager: { name: string }, { namespace, name }: Omit<Manager, 'kind'>): boolean =>
  [name, `${namespace}_${name}`].includes(manager.name)
