/** The policies that 0.29 to 0.33 added or edited, so that the owner's kept their meaning. Pure. */
import { isDeepStrictEqual } from 'node:util'
import { parse } from 'yaml'
import { z } from 'zod'
import type { KubeObject } from '../../../access/kube/api.ts'
import { ciliumCorrection } from '../../../access/kube/correction.ts'
import { policySpecSchema } from '../../../access/kube/policy-spec.ts'
import type { Facts } from '../../../model/facts/facts.ts'
import type { PlanningContext } from '../../../model/steps/declare.ts'
import { namespacedName } from '../../pods/namespaced-name.ts'
import { ciliumNetworkPolicy } from '../manifests.ts'

const correctionSchema = z.object({
  /** `namespace/name` of the policy that it corrects. */
  policy: z.string(),
  manifest: z.string(),
  /** The policy as it was, if the object replaces it. null: it is a second one, and deleting it undoes it. */
  replaces: z.string().nullable(),
})
export type Correction = z.infer<typeof correctionSchema>

/** Those of a change in a plan or a journal. */
export const correctionsIn = (change: unknown): Correction[] =>
  z.object({ corrections: z.array(correctionSchema) }).safeParse(change).data?.corrections ?? []

type Manifest = KubeObject & { metadata: { namespace: string }; spec: object }

export const objectOf = (manifest: string): Manifest => parse(manifest)
const isOfCilium = ({ kind }: KubeObject): boolean => kind === ciliumNetworkPolicy.kind

/** As the facts have it. */
export const specOf = (object: KubeObject): unknown =>
  isOfCilium(object) ? ciliumCorrection.safeParse(object).data?.spec : policySpecSchema.parse(object.spec)

export function isThere({ kube }: Facts, { manifest }: Correction): boolean {
  const object = objectOf(manifest)
  const all = isOfCilium(object) ? (kube.cilium.corrections ?? []) : kube.policies
  const now = all.find((one) => namespacedName(one) === namespacedName(object.metadata))
  return isDeepStrictEqual(now?.spec, specOf(object))
}

/**
 * Those that the plan of a run shows for these steps, and that the cluster lacks. Not of a policy that was edited since: they would
 * allow what it no longer does.
 */
export function correctionsToCome(
  now: Facts,
  { begun, facts }: PlanningContext,
  stepIds: readonly string[],
): Correction[] {
  const specIn = ({ kube }: Facts, name: string) => kube.policies.find((one) => namespacedName(one) === name)?.spec
  const ofSteps = (isWanted: (id: string) => boolean) =>
    (begun?.steps ?? []).flatMap(({ stepId, tasks }) => (isWanted(stepId) ? correctionsIn(tasks[0]?.change) : []))
  const edits = ofSteps((id) => correctingSteps.includes(id)).filter(({ replaces }) => replaces !== null)
  const isAsPlanned = (policy: string) =>
    isDeepStrictEqual(specIn(now, policy), specIn(facts, policy)) ||
    edits.some((edit) => edit.policy === policy && isThere(now, edit))
  return ofSteps((id) => stepIds.includes(id)).filter((one) => isAsPlanned(one.policy) && !isThere(now, one))
}

const correctingSteps = ['policies-corrected', 'policies-allow-nodes']

export function withCorrections(facts: Facts, corrections: readonly Correction[]): Facts {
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

/** The cluster as the run of an earlier release will leave it. A run of this release changes no policy. */
export const withPlannedCorrections = (now: Facts, run: PlanningContext & { effects?: ReadonlySet<string> }): Facts =>
  run.effects?.has('corrects-policies') === false
    ? now
    : withCorrections(now, correctionsToCome(now, run, correctingSteps))
