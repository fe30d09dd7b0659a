/**
 * Removes the admission policy that 0.30 to 0.33 added. It refuses changes of corrected NetworkPolicies. K3s answers a refused
 * upgrade of a HelmChart by uninstalling that release, with its volume claims. So nothing ever restores it.
 */
import type { KubeApi } from '../../../access/kube/api.ts'
import type { KubeFacts } from '../../../access/kube/facts.ts'
import {
  type ProtectedPolicy,
  protectionKinds,
  protectionName,
  readProtected,
} from '../../../access/kube/protection.ts'
import { FailedError } from '../../../base/errors.ts'
import { type Finding, type Operation, toDo } from '../../../engine/model.ts'
import type { Retired } from '../../../engine/session.ts'
import type { Facts } from '../../../model/facts/facts.ts'
import { tryToRead, tryToWrite } from '../../../model/steps/briefly.ts'
import { about } from '../../../model/steps/finding.ts'
import type { World } from '../../../model/steps/world.ts'

const title = `the admission policy ${protectionName}`
const harm = 'can make K3s delete an application whose NetworkPolicy changes'
const byHand = `kubectl delete --ignore-not-found validatingadmissionpolicybinding,validatingadmissionpolicy ${protectionName}`

async function remove(kube: KubeApi): Promise<void> {
  for (const kind of protectionKinds) await kube.delete(kind, protectionName)
}

export const admissionRemoved: Operation<Facts, World, undefined, { before: ProtectedPolicy[] }> = {
  name: 'policies.protected',
  reads: ['kube'],
  diff: ({ kube }) => (kube.protectedPolicies ? { before: kube.protectedPolicies } : null),
  predict({ kube: { protectedPolicies: _, ...kube }, ...facts }) {
    return { ...facts, kube }
  },
  fingerprint: () => null,
  render: () => ({ summary: `remove ${title}`, diffs: [] }),
  apply: ({ kube }) => remove(kube),
  async verify({ kube }) {
    if (await readProtected(kube)) throw new FailedError(`${title} is still there`)
  },
  undo: { notNeeded: `that admission policy ${harm}` },
}

/** For every run and rollback, whatever its plan has. An API that is down or refuses stops neither. */
export async function retireAdmission(world: Pick<World, 'kube' | 'clock'>): Promise<Retired | null> {
  const found = await tryToRead(world, { isRollback: true }, readProtected(world.kube))
  if (!('answer' in found) || found.answer === undefined) return null
  const [missed] = await tryToWrite(world, [world.kube], remove)
  return missed === undefined
    ? { key: 'admission policy removed', message: `removed ${title} of an earlier release, because it ${harm}` }
    : { key: `${toDo}admission policy`, message: `${title} ${harm}, and is left (${missed.why}). Run: ${byHand}` }
}

const check = about('corrections-protected', 'no admission policy of an earlier release refuses changes of policies')

export const admissionGone = ({ protectedPolicies }: KubeFacts): Finding[] =>
  protectedPolicies ? [check.warns(`${title} ${harm}`, `remove it now: ${byHand}`)] : []
