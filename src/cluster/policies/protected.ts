import { isDeepStrictEqual } from 'node:util'
import type { KubeApi } from '../../access/kube/api.ts'
import {
  admissionBinding,
  admissionPolicy,
  type ProtectedPolicy,
  protectionName,
  readProtected,
} from '../../access/kube/protection.ts'
import { FailedError } from '../../base/errors.ts'
import { yamlText } from '../../base/yaml-text.ts'
import { type Operation, toDo } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { tryToWrite } from '../../model/steps/briefly.ts'
import type { World } from '../../model/steps/world.ts'
import { namespacedName } from '../pods/namespaced-name.ts'
import { networkPolicy } from './manifests.ts'
import { canProtect, correctedPolicies, editableAnnotation, editablePatch, protectionObjects } from './protection.ts'

interface ProtectionChange {
  before: ProtectedPolicy[]
  after: ProtectedPolicy[]
}

async function protectOnly(kube: KubeApi, policies: readonly ProtectedPolicy[]): Promise<void> {
  if (policies.length === 0) {
    for (const kind of [admissionBinding, admissionPolicy]) await kube.delete(kind, protectionName)
    return
  }
  for (const object of protectionObjects(policies)) {
    const { apiVersion, kind, metadata, spec } = object
    if ((await kube.get({ apiVersion, kind }, protectionName)) === null) await kube.create(object)
    else await kube.patch({ apiVersion, kind }, protectionName, undefined, { metadata, spec })
  }
}

/** An annotation from an earlier move says nothing about the corrections of this one. */
async function withdrawConsent(kube: KubeApi, { before, after }: ProtectionChange): Promise<void> {
  const newly = new Set(after.map(namespacedName)).difference(new Set(before.map(namespacedName)))
  for (const { metadata } of await kube.list(networkPolicy)) {
    const { namespace = '', name, annotations = {} } = metadata
    if (editableAnnotation in annotations && newly.has(namespacedName({ namespace, name })))
      await kube.patch(networkPolicy, name, namespace, { metadata: editablePatch(null) })
  }
}

const textOf = (policies: readonly ProtectedPolicy[]): string | null =>
  policies.length === 0 ? null : protectionObjects(policies).map(yamlText).join('---\n')

/** The admission policy names exactly the policies that have corrections: see protection.ts. Without any, it does not exist. */
export const policiesProtected: Operation<Facts, World, undefined, ProtectionChange> = {
  name: 'policies.protected',
  reads: ['kube'],
  diff({ kube }) {
    const [before, after] = [kube.protectedPolicies ?? [], correctedPolicies(kube)]
    return canProtect(kube) && !isDeepStrictEqual(before, after) ? { before, after } : null
  },
  predict: (facts, _target, { after }) => ({ ...facts, kube: { ...facts.kube, protectedPolicies: after } }),
  // Whichever corrections there are by then.
  fingerprint: () => null,
  render: ({ before, after }) => ({
    summary:
      after.length === 0
        ? 'remove the admission policy, because no correction is left'
        : `refuse changes of ${after.length === 1 ? '1 corrected NetworkPolicy' : `${after.length} corrected NetworkPolicies`}, and say how to make them`,
    diffs: [{ subject: `${admissionPolicy.kind} ${protectionName}`, before: textOf(before), after: textOf(after) }],
  }),
  async apply({ kube }, _target, change) {
    await withdrawConsent(kube, change)
    await protectOnly(kube, change.after)
  },
  async verify({ kube }, _target, { after }) {
    if (!isDeepStrictEqual(await readProtected(kube), after))
      throw new FailedError(`the ${admissionPolicy.kind} ${protectionName} is not as it was written`)
  },
  undo: {
    how: 'restore the admission policy, or delete it if there was none',
    async run(world, _target, { before }, task) {
      const [missed] = await tryToWrite(world, [before], (policies) => protectOnly(world.kube, policies))
      if (missed === undefined) return
      await task.note(
        `${toDo}admission policy`,
        `The admission policy for corrected NetworkPolicies is left as it is (${missed.why}). If no correction is left, delete it: kubectl delete validatingadmissionpolicybinding,validatingadmissionpolicy ${protectionName}`,
      )
    },
  },
}
