import { isDeepStrictEqual } from 'node:util'
import type { Write } from '../../access/kube/api.ts'
import { correctionLabel } from '../../access/kube/correction.ts'
import { tolerating } from '../../access/kube/errors.ts'
import { FailedError } from '../../base/errors.ts'
import type { Operation } from '../../engine/model.ts'
import type { Inventory } from '../../inventory/schema.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { World } from '../../model/steps/world.ts'
import { type Correction, objectOf, specOf, stateOf, withCorrections } from './correction.ts'
import { ciliumCorrections, corrected } from './corrections.ts'
import { networkPolicy } from './manifests.ts'

type Stored = Pick<Correction, 'policy' | 'manifest' | 'replaces'>
interface CorrectionChange {
  corrections: Stored[]
}
type Correcting = Operation<Facts, World, Inventory['cilium'], CorrectionChange>

export function correctionWrite({ manifest, replaces }: Pick<Correction, 'manifest' | 'replaces'>): Write {
  const object = objectOf(manifest)
  if (replaces === null) return { verb: 'create', object }
  const { name, namespace, labels = {} } = object.metadata
  return { verb: 'patch', kind: networkPolicy, name, namespace, patch: { metadata: { labels }, spec: object.spec } }
}

const editablePatch = (value: 'true' | null) => ({ annotations: { 'cni-migrate.io/editable': value } })

const changeOf = (all: readonly Correction[]): CorrectionChange | null =>
  all.length === 0
    ? null
    : { corrections: all.map(({ policy, manifest, replaces }) => ({ policy, manifest, replaces })) }

const policiesIn = (corrections: readonly Stored[]): string[] => [...new Set(corrections.map(({ policy }) => policy))]

const correcting: Omit<Correcting, 'name' | 'diff'> = {
  reads: ['kube'],
  // The owner may have applied some of them since the plan was made.
  mayShrink: true,
  joinsEarlierPlans: true,
  predict: (facts, _target, { corrections }) => withCorrections(facts, corrections),
  fingerprint: ({ corrections }) => corrections.map(({ manifest }) => manifest),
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
    for (const write of corrections.map(correctionWrite)) {
      // 409: an earlier try has created it. If somebody else has, `verify` finds that out.
      if (write.verb === 'create') await tolerating(409, () => kube.create(write.object))
      else await kube.patch(write.kind, write.name, write.namespace, write.patch)
    }
  },
  async verify(world, _target, { corrections }) {
    const facts = await world.look(['kube'])
    const missing = corrections.filter(({ manifest }) => stateOf(facts, objectOf(manifest)) !== 'there')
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

/** The corrections that are NetworkPolicies: see corrections.ts. */
export const policiesCorrected: Correcting = {
  ...correcting,
  name: 'policies.corrected',
  diff: (facts, _target, cilium) =>
    changeOf(corrected(facts, cilium).corrections.filter(({ apply }) => apply === 'before')),
}

/** Those that are CiliumNetworkPolicies. Cilium's operator creates that kind, and no agent is healthy before it has. */
export const nodesAllowed: Correcting = {
  ...correcting,
  name: 'policies.nodes-allowed',
  diff: (facts, _target, cilium) => changeOf(ciliumCorrections(facts, cilium)),
}
