import { podsBehind } from '../../access/kube/services.ts'
import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import type { Effect, Finding } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { trialRuns } from '../../model/rules/effects.ts'
import type { Rule } from '../../model/rules/rule.ts'
import { about, firstFew, namesOf } from '../../model/steps/finding.ts'
import type { Purpose } from './facts.ts'

/** `of`: only runs with this effect make the write. `ifRefused`: what follows. Without it, the run needs the write. */
const meanings: Record<Purpose, { what: string; of?: Effect; ifRefused?: string }> = {
  chart: { what: "write Cilium's chart and values to" },
  label: { what: "set the label for Cilium's agents on" },
  decision: { what: 'record which network the pods use in' },
  cordon: { what: 'cordon', of: 'moves-node-by-node' },
  policy: { what: 'correct' },
  suspend: { what: 'suspend', of: 'suspends-cronjobs' },
  taint: {
    what: 'taint a node, such as',
    ifRefused:
      'A node that joins in the trial (before flannel is removed) then gets pods, and policies on the other nodes refuse these pods',
  },
  service: {
    what: 'set publishNotReadyAddresses on',
    of: 'keeps-services',
    ifRefused: "Clients may then be refused for some seconds when K3s restarts on the node of a Service's pods",
  },
}

const exempt = 'let that admission policy or webhook allow the user system:admin during the run'

/** The Services that a restart of K3s surely interrupts. A write that got no answer may pass later. */
function interrupted({ kube, writes = [] }: Facts): string[] {
  const denied = writes.filter(({ refusal }) => /denied|forbidden/i.test(refusal ?? '')).map(({ object }) => object)
  return kube.services
    .filter((one) => denied.includes(`Service ${namespacedName(one)}`))
    .filter((one) => podsBehind(kube.pods, one).every(({ probed, ready }) => probed || !ready))
    .map(namespacedName)
}

const check = about('writes-allowed', 'the API accepts the writes of the run')

function writesAllowed(facts: Facts, counts: (purpose: Purpose) => boolean): Finding[] {
  const { kube, writes = [] } = facts
  if (!kube.reachable) return [check.unknown('the API does not answer, so no write was tried')]
  const tried = writes.filter(({ purpose }) => counts(purpose))
  const refused = tried.filter(({ refusal }) => refusal !== null)
  if (refused.length === 0) return [check.fine(`${tried.length} dry runs passed`)]
  return [...Map.groupBy(refused, ({ purpose }) => purpose)].map(([purpose, own]) => {
    const { what, ifRefused } = meanings[purpose]
    const objects = firstFew(own.map(({ object }) => object))
    const detail = `the API does not let migrate ${what} ${objects} (${own[0]?.refusal})`
    const cut = purpose === 'service' ? interrupted(facts) : []
    if (cut.length > 0)
      return check.harms(
        namesOf('service-interrupted', cut),
        `${detail}. When K3s restarts on the node of their pods, these Services refuse all clients for some seconds: ${firstFew(cut)}`,
        exempt,
      )
    return ifRefused === undefined ? check.blocks(detail, exempt) : check.warns(`${detail}. ${ifRefused}`, exempt)
  })
}

export const apiAcceptsWrites: Rule = {
  checks: [check],
  accepts: {
    'service-interrupted:NAMESPACE/SERVICE':
      'that Service refuses its clients for some seconds when K3s restarts, because the API does not let the run set `publishNotReadyAddresses`',
  },
  about: ['installs-cilium', 'applies-your-values', 'moves-addresses', 'keeps-services', 'ends-trial'],
  step: 'writes-allowed',
  reads: ['kube', 'writes'],
  // Saved facts of an earlier release lack the answers.
  when: (run) => (run.made.length === 0 ? run.facts.writes !== undefined : trialRuns(run)),
  find: (now, { made, effects }) =>
    writesAllowed(now, (purpose) => {
      const { of } = meanings[purpose]
      return made.length === 0 ? of === undefined || effects.has(of) : purpose === 'service'
    }),
  reason:
    'An admission policy or a webhook could stop the run half-way, so pre-flight sends each kind of write as a dry run. Those of Services are tried again before the commit. The dry runs miss policies that apply to deletions or to the API group `cilium.io`.',
  remedy: 'Let that policy or webhook allow the user `system:admin` during the run.',
  restsOn: { own: 'the steps that write to the API' },
  examples: [
    {
      fires: { writes: [{ purpose: 'label', object: 'Node a1', refusal: 'denied' }] },
      remedy: { 'writes.0.refusal': null },
    },
  ],
}
