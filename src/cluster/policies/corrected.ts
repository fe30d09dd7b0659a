import { isDeepStrictEqual } from 'node:util'
import { parse } from 'yaml'
import type { Write } from '../../access/kube/api.ts'
import { type PolicySpec, policySpecSchema } from '../../access/kube/policy-spec.ts'
import { FailedError } from '../../base/errors.ts'
import type { Operation } from '../../engine/model.ts'
import type { Inventory } from '../../inventory/schema.ts'
import type { Facts } from '../facts/facts.ts'
import type { World } from '../steps/world.ts'
import { comparePolicies } from './compare.ts'
import { type Correction, correctionsOf } from './corrections.ts'
import { ciliumWith } from './enforcers.ts'

const networkPolicy = { apiVersion: 'networking.k8s.io/v1', kind: 'NetworkPolicy' }

interface Manifest {
  metadata: { namespace: string; name: string }
  spec: object
}
/** This program wrote it: see manifests.ts. */
const read = (manifest: string): Manifest => parse(manifest) as Manifest
const specOf = (manifest: string): PolicySpec => policySpecSchema.parse(read(manifest).spec)

interface CorrectionChange {
  corrections: Pick<Correction, 'policy' | 'manifest' | 'replaces'>[]
  /** Those of Cilium's own kind, which exists only later. */
  later: number
}

function isThere({ kube }: Facts, manifest: string): boolean {
  const { namespace, name } = read(manifest).metadata
  const now = kube.policies.find((one) => one.namespace === namespace && one.name === name)
  return now !== undefined && isDeepStrictEqual(now.spec, specOf(manifest))
}

export function correctionWrite({ manifest, replaces }: Pick<Correction, 'manifest' | 'replaces'>): Write {
  if (replaces === null) return { verb: 'create', object: { ...networkPolicy, ...read(manifest) } }
  const { metadata, spec } = read(manifest)
  return { verb: 'patch', kind: networkPolicy, name: metadata.name, namespace: metadata.namespace, patch: { spec } }
}

/** Corrects NetworkPolicies so that they mean the same to kube-router and to Cilium: see corrections.ts. */
export const policiesCorrected: Operation<Facts, World, Inventory['cilium'], CorrectionChange> = {
  name: 'policies.corrected',
  reads: ['kube'],
  diff(facts, _target, cilium) {
    const enforcer = ciliumWith(cilium)
    const all = correctionsOf(facts, comparePolicies(facts, enforcer).differences, enforcer)
    const corrections = all
      .filter(({ apply, manifest }) => apply === 'before' && !isThere(facts, manifest))
      .map(({ policy, manifest, replaces }) => ({ policy, manifest, replaces }))
    return corrections.length === 0 ? null : { corrections, later: all.filter(({ apply }) => apply === 'after').length }
  },
  predict(facts, _target, { corrections }) {
    const changed = corrections.map(({ manifest }) => ({ ...read(manifest).metadata, spec: specOf(manifest) }))
    const isChanged = (one: { namespace: string; name: string }) =>
      changed.some(({ namespace, name }) => one.namespace === namespace && one.name === name)
    const kept = facts.kube.policies.filter((one) => !isChanged(one))
    const policies = [...kept, ...changed.map(({ namespace, name, spec }) => ({ namespace, name, spec }))]
    return { ...facts, kube: { ...facts.kube, policies } }
  },
  fingerprint: ({ corrections }) => corrections.map(({ manifest }) => manifest),
  render: ({ corrections, later }) => ({
    summary: `correct ${new Set(corrections.map(({ policy }) => policy)).size} NetworkPolicies`,
    diffs: corrections.map(({ manifest, replaces }) => {
      const { namespace, name } = read(manifest).metadata
      return { subject: `NetworkPolicy ${namespace}/${name}`, before: replaces, after: manifest }
    }),
    notes:
      later === 0
        ? []
        : [
            `${later} more corrections are CiliumNetworkPolicies. Save them with migrate policies -o FOLDER, and apply them after the move`,
          ],
  }),
  async apply({ kube }, _target, { corrections }) {
    for (const write of corrections.map(correctionWrite)) {
      if (write.verb === 'create') await kube.create(write.object)
      else await kube.patch(write.kind, write.name, write.namespace, write.patch)
    }
  },
  async verify(world, _target, { corrections }) {
    const facts = await world.look(['kube'])
    const missing = corrections.filter(({ manifest }) => !isThere(facts, manifest))
    if (missing.length > 0)
      throw new FailedError(`not corrected: ${[...new Set(missing.map(({ policy }) => policy))].join(', ')}`)
  },
  undo: {
    how: 'delete the added policies, and restore the changed ones, unless somebody has changed them since',
    async run({ kube }, _target, { corrections }, task) {
      for (const { manifest, replaces } of corrections.toReversed()) {
        const { namespace, name } = read(manifest).metadata
        const now = await kube.get(networkPolicy, name, namespace)
        if (!now) continue
        const spec = policySpecSchema.parse(now.spec)
        // Also when the step failed before it came to this one.
        if (replaces !== null && isDeepStrictEqual(spec, specOf(replaces))) continue
        if (!isDeepStrictEqual(spec, specOf(manifest))) {
          await task.note(
            `policy ${namespace}/${name}`,
            `NetworkPolicy ${namespace}/${name} was changed, and is left as it is`,
          )
          continue
        }
        if (replaces === null) await kube.delete(networkPolicy, name, namespace)
        else await kube.patch(networkPolicy, name, namespace, { spec: read(replaces).spec })
      }
    },
  },
}
