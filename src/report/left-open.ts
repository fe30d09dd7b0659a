/** Places in the runbooks at which a cluster must not stay. Ids of steps never change, so this holds for old plans too. */
import { visible } from '../base/visible.ts'
import { stillSuspended } from '../cluster/pods/suspended.ts'
import type { Plan } from '../engine/model.ts'
import { isInForce, notUndone, type RunState } from '../engine/state.ts'
import { firstFew } from '../model/steps/finding.ts'
import { paragraph } from './table.ts'

/** Each begins with a change of a step in `from`, and ends with the checkpoint `to`. */
const spans = [
  {
    from: ['stop-agents', 'stop-servers', 'policies-off-flags'],
    to: 'policies-on',
    what: 'NetworkPolicies may not be enforced',
  },
  ...['agents', 'routing-agents-1'].map((to) => ({
    from: ['routing-values'],
    to,
    what: 'If a Cilium agent restarts, the pods on its node lose their network',
  })),
  { from: ['cilium-uninstalled'], to: 'services-served', what: 'Pods may fail to start, or to reach each other' },
]

function stoppedNodes({ steps }: RunState): string[] {
  const tasks = (verb: string) =>
    ['servers', 'agents'].flatMap((role) => [...(steps.get(`${verb}-${role}`)?.tasks.values() ?? [])])
  const started = tasks('start').flatMap(({ status, target }) => (status === 'done' ? target : []))
  return tasks('stop').flatMap((task) =>
    notUndone(task).length > 0 && !started.includes(task.target) ? task.target : [],
  )
}

/** What harms the cluster for as long as the run stays where it is. Empty: nothing that is known. */
export function leftOpenText(plan: Plan, state: RunState, width: number): string {
  if (state.finished !== null || state.isTakenOver) return ''
  return harmsText(plan, state, width) + suspendedText(stillSuspended(plan, state), width)
}

function suspendedText(titles: readonly string[], width: number): string {
  if (titles.length === 0) return ''
  const text = `Still suspended until the run is finished or rolled back: ${firstFew(titles)}`
  return `${paragraph(visible(text), width, '', '  ').join('\n')}\n`
}

function harmsText({ steps }: Plan, state: RunState, width: number): string {
  const stopped = stoppedNodes(state)
  const harms = [
    ...(stopped.length > 0 ? [`K3s is stopped on ${stopped.join(', ')}. Pods there are evicted after 5 min`] : []),
    ...spans
      .filter(({ to }) => steps.some(({ stepId }) => stepId === to) && !state.checkpoints.includes(to))
      .filter(({ from }) => from.some((stepId) => isInForce(state, stepId)))
      .map(({ what, to }) => `${what}, until the step ${to} is done`),
  ]
  const lines = harms.flatMap((harm) => paragraph(visible(harm), width, '  ', '    '))
  return harms.length === 0 ? '' : `Do not leave the cluster in this state:\n${lines.join('\n')}\n`
}
