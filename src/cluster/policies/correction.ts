/** A correction, and what it does to the facts. Pure. */
import { isDeepStrictEqual } from 'node:util'
import type { KubeObject } from '../../access/kube/api.ts'
import { ciliumCorrection, correctionLabel } from '../../access/kube/correction.ts'
import { policySpecSchema } from '../../access/kube/policy-spec.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { namespacedName } from '../pods/namespaced-name.ts'
import { ciliumNetworkPolicy, manifestOf, metadataBeside, networkPolicy, parseManifest } from './manifests.ts'
import type { Policy } from './verdict.ts'

/** One object with which a policy means to Cilium what it means to kube-router. It changes nothing under kube-router. */
export interface Correction {
  /** `namespace/name` of the policy that it corrects. */
  policy: string
  /** `after`: it is of a kind that exists only once Cilium is installed. */
  apply: 'before' | 'after'
  name: string
  manifest: string
  /** The policy as it is, if the object replaces it. null: it is a second one, and deleting it undoes it. */
  replaces: string | null
}

type Manifest = KubeObject & { metadata: { namespace: string }; spec: object }

export const objectOf = (manifest: string): Manifest => parseManifest(manifest) as Manifest
const isOfCilium = ({ kind }: KubeObject): boolean => kind === ciliumNetworkPolicy.kind

/** As the facts have it. */
export const specOf = (object: KubeObject): unknown =>
  isOfCilium(object) ? ciliumCorrection.safeParse(object).data?.spec : policySpecSchema.parse(object.spec)

/** Whether the cluster has this object, none of its kind and name, or another. */
export function stateOf({ kube }: Facts, object: Manifest): 'there' | 'absent' | 'taken' {
  const { namespace, name } = object.metadata
  const { corrections = [], rules = [] } = kube.cilium
  const isIt = (one: { namespace?: string | null; name: string }) => one.name === name && one.namespace === namespace
  const now = isOfCilium(object) ? (corrections.find(isIt) ?? rules.find(isIt)) : kube.policies.find(isIt)
  if (now === undefined) return 'absent'
  return 'spec' in now && isDeepStrictEqual(now.spec, specOf(object)) ? 'there' : 'taken'
}

/** A second policy beside this one, under a name that is free. Empty: the cluster has it already. */
export function added(
  facts: Facts,
  policy: Policy,
  apply: Correction['apply'],
  suffix: string,
  spec: object,
): Correction[] {
  for (let nth = 1; ; nth++) {
    const metadata = metadataBeside(policy, nth === 1 ? suffix : `${suffix}-${nth}`, { [correctionLabel]: 'added' })
    const manifest = manifestOf({ ...(apply === 'after' ? ciliumNetworkPolicy : networkPolicy), metadata, spec })
    const state = stateOf(facts, objectOf(manifest))
    if (state === 'there') return []
    if (state === 'absent')
      return [{ policy: namespacedName(policy), apply, name: metadata.name, manifest, replaces: null }]
  }
}

export function withCorrections(
  facts: Facts,
  corrections: readonly Pick<Correction, 'manifest' | 'replaces'>[],
): Facts {
  if (corrections.length === 0) return facts
  const { kube } = facts
  const policies = new Map(kube.policies.map((one) => [namespacedName(one), one]))
  const ofCilium = new Map(kube.cilium.corrections?.map((one) => [namespacedName(one), one]))
  for (const { manifest, replaces } of corrections) {
    const object = objectOf(manifest)
    const { namespace, name } = object.metadata
    if (isOfCilium(object)) ofCilium.set(`${namespace}/${name}`, ciliumCorrection.parse(object))
    else {
      const spec = policySpecSchema.parse(object.spec)
      policies.set(`${namespace}/${name}`, { namespace, name, spec, ...(replaces === null && { isCorrection: true }) })
    }
  }
  const cilium = { ...kube.cilium, ...(ofCilium.size > 0 && { corrections: [...ofCilium.values()] }) }
  return { ...facts, kube: { ...kube, policies: [...policies.values()], cilium } }
}
