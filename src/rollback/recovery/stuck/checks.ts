import { apiCheck } from '../../../changes/guard/checks.ts'
import type { Finding } from '../../../engine/model.ts'
import type { Facts } from '../../../model/facts/facts.ts'
import type { Rule } from '../../../model/rules/rule.ts'
import { about, firstFew, orFine, readAgain } from '../../../model/steps/finding.ts'
import type { StuckNamespace } from './facts.ts'
import { finalizersKept, finalizersNamed } from './named-finalizers.ts'
import { describePod, heldByFinalizers, isPod, remedyOf, stuckNamespaces, stuckPods, titleOf } from './stuck.ts'

const nothingStuck = about('nothing-stuck', 'nothing is stuck')

/** What is still stuck at the end of a run: steps may have been skipped, and not everything can be freed. */
export function stillStuck(facts: Facts): Finding[] {
  const fix = 'to see what the object waits for: migrate plan --runbook stuck-pods --diff'
  const pods = stuckPods(facts).map(({ pod, why }) => nothingStuck.warns(describePod(facts, pod, why), fix))
  const namespaces = stuckNamespaces(facts).map(({ name, remaining }) =>
    nothingStuck.warns(`the namespace ${name} is still Terminating, with ${remaining.length} objects in it`, fix),
  )
  return orFine([...pods, ...namespaces], nothingStuck, 'yes')
}

const canBeFreed = about('stuck-can-be-freed', 'everything that is stuck can be freed')

/** What is stuck and not touched by any step, with the reason. */
export function stuckLeftAlone(facts: Facts): Finding[] {
  if (facts.stuck === undefined) return [canBeFreed.unknown('the saved facts do not say what is stuck', readAgain)]
  if (facts.stuck.error !== null)
    return [canBeFreed.blocks(facts.stuck.error, "read K3s' log on the servers: journalctl -u k3s")]
  const pods = stuckPods(facts).flatMap(({ pod, why }) => {
    const remedy = remedyOf(facts, pod)
    if (remedy.do !== 'nothing') return []
    const detail = `${describePod(facts, pod, why)}. migrate leaves this pod alone: ${remedy.because}`
    return [canBeFreed.on(pod.node ?? undefined).warns(detail, remedy.fix)]
  })
  const namespaces = stuckNamespaces(facts).flatMap((namespace) => [
    ...kindsNotListed(facts, namespace),
    ...objectsNotTouched(facts, namespace),
  ])
  return orFine([...pods, ...namespaces], canBeFreed, 'yes')
}

const conditionsOf = ({ conditions }: StuckNamespace): string =>
  conditions.map(({ type, message }) => `. ${type}: ${message}`).join('')

/** A namespace is finalized only when it is known to be empty. */
function kindsNotListed(facts: Facts, namespace: StuckNamespace): Finding[] {
  const { name, unread } = namespace
  if (unread.length === 0) return []
  const kinds = firstFew(unread.map(({ what, why }) => `${what} (${why})`))
  const silent = (facts.stuck?.silentApis ?? []).map((api) => `${api.name} (${api.message})`)
  return [
    canBeFreed.warns(
      `the namespace ${name} may not be empty: some kinds of objects cannot be listed: ${kinds}${conditionsOf(namespace)}`,
      silent.length === 0
        ? 'repair the API that serves these kinds'
        : `these APIServices do not answer: ${firstFew(silent)}. Repair their pods, which may be on the old network. If you do not need one: kubectl delete apiservice NAME`,
    ),
  ]
}

function objectsNotTouched(facts: Facts, namespace: StuckNamespace): Finding[] {
  const held = new Set(heldByFinalizers(facts).map(({ uid }) => uid))
  const objects = namespace.remaining
    .filter((object) => !isPod(object) && !held.has(object.uid))
    .map((object) => {
      const why = object.dueMs === null ? 'not deleted yet' : object.finalizers.join(', ') || 'being deleted'
      return `${titleOf(object)} (${why})`
    })
  if (objects.length === 0) return []
  return [
    canBeFreed.warns(
      `the namespace ${namespace.name} has objects that migrate leaves alone: ${firstFew(objects)}${conditionsOf(namespace)}`,
      'wait until Kubernetes deletes them; if it does not, read their events',
    ),
  ]
}

export const stuckCanBeFreed: Rule = {
  checks: [canBeFreed, finalizersKept, apiCheck],
  accepts: {
    'finalizer-removed:FINALIZER':
      "[`stuck-pods`](../runbooks.md#stuck-pods) removes this finalizer from every stuck object, so its controller can't clean up after them",
  },
  about: ['frees-stuck-objects'],
  step: 'left-alone',
  reads: ['stuck', 'kube', 'host', 'sandboxes', 'containers'],
  onlyAtStart: true,
  find: (now, { inventory }) =>
    now.kube.reachable
      ? [...stuckLeftAlone(now), ...finalizersNamed(now, inventory.accept)]
      : apiCheck.blocks(now.kube.error ?? 'no reason given', "read K3s' log on a server: journalctl -u 'k3s*'"),
  reason:
    "`stuck-pods` names each stuck object that it leaves alone, and says why. A finalizer's controller may be alive and need it, so the run removes only the finalizers that you have accepted.",
  remedy: 'Repair the controller or the node that the finding names.',
  restsOn: { own: 'the steps of stuck-pods' },
  examples: [{ in: 'stuck', fires: { 'stuck.error': 'the server is unable to handle the request' }, remedy: 'undo' }],
}
