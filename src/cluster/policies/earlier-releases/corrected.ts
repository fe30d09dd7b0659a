import { isDeepStrictEqual } from 'node:util'
import { correctionLabel } from '../../../access/kube/correction.ts'
import { tolerating } from '../../../access/kube/errors.ts'
import { FailedError } from '../../../base/errors.ts'
import type { Operation } from '../../../engine/model.ts'
import type { Facts } from '../../../model/facts/facts.ts'
import type { World } from '../../../model/steps/world.ts'
import { networkPolicy } from '../manifests.ts'
import { type Correction, isThere, objectOf, specOf, withCorrections } from './correction.ts'

type Correcting = Operation<Facts, World, Correction[], { corrections: Correction[] }>

const editablePatch = (value: 'true' | null) => ({ annotations: { 'cni-migrate.io/editable': value } })

const policiesIn = (corrections: readonly Correction[]): string[] => [
  ...new Set(corrections.map(({ policy }) => policy)),
]

const correcting: Omit<Correcting, 'name'> = {
  reads: ['kube'],
  diff: (_facts, _target, corrections) => (corrections.length > 0 ? { corrections } : null),
  predict: (facts, _target, { corrections }) => withCorrections(facts, corrections),
  // They are those of the plan, or fewer.
  fingerprint: () => null,
  render({ corrections }) {
    const { length } = policiesIn(corrections)
    return {
      summary: `correct ${length === 1 ? '1 NetworkPolicy' : `${length} NetworkPolicies`}`,
      diffs: corrections.map(({ manifest, replaces }) => {
        const { kind, metadata } = objectOf(manifest)
        return { subject: `${kind} ${metadata.namespace}/${metadata.name}`, before: replaces, after: manifest }
      }),
    }
  },
  async apply({ kube }, _target, { corrections }) {
    for (const { manifest, replaces } of corrections) {
      const object = objectOf(manifest)
      const { name, namespace, labels = {} } = object.metadata
      // 409: an earlier try has created it. If somebody else has, `verify` finds that out.
      if (replaces === null) await tolerating(409, () => kube.create(object))
      else await kube.patch(networkPolicy, name, namespace, { metadata: { labels }, spec: object.spec })
    }
  },
  async verify(world, _target, { corrections }) {
    const facts = await world.look(['kube'])
    const missing = corrections.filter((one) => !isThere(facts, one))
    if (missing.length > 0) throw new FailedError(`not corrected: ${policiesIn(missing).join(', ')}`)
  },
  undo: {
    how: 'delete the added policies, and restore the changed ones, unless somebody has changed them since',
    async run({ kube }, _target, { corrections }, task) {
      for (const { manifest, replaces } of corrections.toReversed()) {
        const [object, former] = [objectOf(manifest), replaces === null ? null : objectOf(replaces)]
        const { apiVersion, kind, metadata } = object
        const { namespace, name } = metadata
        const now = await kube.get({ apiVersion, kind }, name, namespace)
        if (!now) continue
        const isAs = (other: typeof object) => isDeepStrictEqual(specOf({ ...now, kind }), specOf(other))
        // Also when the step failed before it came to this one.
        if (former !== null && isAs(former)) continue
        if (!isAs(object))
          await task.note(
            `policy ${namespace}/${name}`,
            `${kind} ${namespace}/${name} was changed, and is left as it is`,
          )
        else if (former === null) await kube.delete({ apiVersion, kind }, name, namespace)
        else {
          // The admission policy may still be in force. It lets this pass, because the policy had the annotation.
          await kube.patch(networkPolicy, name, namespace, { metadata: editablePatch('true') })
          await kube.patch(networkPolicy, name, namespace, {
            metadata: { labels: { [correctionLabel]: null }, ...editablePatch(null) },
            spec: former.spec,
          })
        }
      }
    },
  },
}

/** The corrections that are NetworkPolicies. */
export const policiesCorrected: Correcting = { ...correcting, name: 'policies.corrected' }

/** Those that are CiliumNetworkPolicies. */
export const nodesAllowed: Correcting = { ...correcting, name: 'policies.nodes-allowed' }
