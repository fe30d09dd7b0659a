import type { KubeApi, KubeObject } from '../../../access/kube/api.ts'
import { correctionLabel } from '../../../access/kube/correction.ts'
import { tolerating } from '../../../access/kube/errors.ts'
import { FailedError } from '../../../base/errors.ts'
import type { Operation } from '../../../engine/model.ts'
import type { Facts } from '../../../model/facts/facts.ts'
import { firstFew } from '../../../model/steps/finding.ts'
import type { World } from '../../../model/steps/world.ts'
import { namespacedName } from '../../pods/namespaced-name.ts'
import { manifestOf, networkPolicy, policyManifest } from '../manifests.ts'
import { objectOf } from './correction.ts'
import { correctionsLeft, judgedBy, type Left, needlessNow, withoutLeft } from './left.ts'

const labels = { 'app.kubernetes.io/managed-by': 'cni-migrate', [correctionLabel]: 'added' }

function manifestIn({ kube }: Facts, { apiVersion, kind, namespace, name }: Left): string {
  const isIt = (one: { namespace: string; name: string }) => one.namespace === namespace && one.name === name
  const policy = kind === networkPolicy.kind ? kube.policies.find(isIt) : undefined
  if (policy) return policyManifest(policy, labels)
  const rules = Object.entries(kube.cilium.corrections?.find(isIt)?.spec ?? {})
  const spec = Object.fromEntries(rules.filter(([, value]) => !Array.isArray(value) || value.length > 0))
  return manifestOf({ apiVersion, kind, metadata: { namespace, name, labels }, spec })
}

export async function deleteCorrections(kube: KubeApi, all: readonly Left[]): Promise<void> {
  for (const { apiVersion, kind, name, namespace } of all) await kube.delete({ apiVersion, kind }, name, namespace)
}

/** A policy that was edited is the owner's. The edit stays, because Cilium needs it. */
async function unlabelEdited(kube: KubeApi): Promise<void> {
  const edited: KubeObject[] = await kube.list(networkPolicy, { labelSelector: `${correctionLabel}=edited` })
  for (const { metadata } of edited)
    await kube.patch(networkPolicy, metadata.name, metadata.namespace, {
      metadata: { labels: { [correctionLabel]: null } },
    })
}

/** Deletes the corrections on which no connection depends, under the Cilium that runs. */
export const correctionsRemoved: Operation<Facts, World, undefined, { removed: (Left & { manifest: string })[] }> = {
  name: 'policies.corrections-removed',
  reads: judgedBy,
  diff(facts) {
    const removed = needlessNow(facts).map((one) => ({ ...one, manifest: manifestIn(facts, one) }))
    return removed.length > 0 ? { removed } : null
  },
  predict: (facts, _target, { removed }) => withoutLeft(facts, removed),
  // Whichever are needless by then.
  fingerprint: () => null,
  render: ({ removed }) => ({
    summary: `delete ${firstFew(removed.map(namespacedName))}`,
    diffs: removed.map((one) => ({ subject: `${one.kind} ${namespacedName(one)}`, before: one.manifest, after: null })),
  }),
  async apply({ kube }, _target, { removed }) {
    await deleteCorrections(kube, removed)
    await unlabelEdited(kube)
  },
  async verify(world, _target, { removed }) {
    const now = await world.look(['kube'])
    if (correctionsLeft(withoutLeft(now, removed).kube).length < correctionsLeft(now.kube).length)
      throw new FailedError('a deleted correction is back. If a GitOps tool deploys it, remove it from that source')
  },
  undo: {
    how: 'create the deleted corrections again',
    async run({ kube }, _target, { removed }) {
      for (const { manifest } of removed) await tolerating(409, () => kube.create(objectOf(manifest)))
    },
  },
}
