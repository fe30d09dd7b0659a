import { lifeboatAnswers, lifeboatCheck, nodesCheck, silentNodes } from '../../changes/guard/checks.ts'
import { managerPaused } from '../../changes/release/ownership.ts'
import { ciliumBroken, ciliumFails } from '../../cluster/cilium/agent-checks.ts'
import { k3sRunning } from '../../cluster/k3s/cluster-health.ts'
import { isBlocking } from '../../engine/model.ts'
import type { Rule } from '../../model/rules/rule.ts'
import { onlyWarning } from '../../model/steps/finding.ts'

export const recoveryCanBegin: Rule = {
  checks: [lifeboatCheck, nodesCheck, ciliumBroken],
  about: ['removes-cilium'],
  step: 'lifeboat-answers',
  // In this incident the API comes and goes, and nothing may wait for a second reading.
  reads: [],
  when: ({ isIncident }) => isIncident,
  onlyAtStart: true,
  final: true,
  find: (_now, { facts, inventory }) => [
    lifeboatAnswers(facts, inventory),
    ...silentNodes(facts),
    ciliumFails(facts),
    ...(facts.installation?.error ? [] : managerPaused(facts, 'remove')),
    ...k3sRunning(facts).filter(isBlocking).map(onlyWarning),
  ],
  reason:
    "`cilium-crashloop-recovery` needs only one server that answers, and waits for the other nodes later. It can't be rolled back, so it refuses a Cilium that works.",
  remedy: 'Set `lifeboat` to a server that answers. To replace a working Cilium, use `cilium-to-flannel`.',
  restsOn: { own: 'the step cilium-agents, which reaches the API through that server' },
  examples: [{ in: 'recovery', fires: { silent: { s1: 's1: no answer in 10 s' } }, remedy: 'undo' }],
}
