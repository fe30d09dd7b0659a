/** For rules that compare flannel with the Cilium to come, and must stay right once the move has started that Cilium. Pure. */
import type { Facts, FamilyName } from '../../model/facts/facts.ts'
import type { Rule, Situation } from '../../model/rules/rule.ts'

export const isMove = ({ allEffects }: Situation): boolean => allEffects.has('switches-pods')

const ofApi: readonly FamilyName[] = ['kube', 'obstacles']

const withoutRun = (now: Facts, { nodes }: Facts): Facts => ({
  ...now,
  nodes,
  kube: { ...now.kube, cilium: { ...now.kube.cilium, config: null, chart: null } },
})

/** Once the run has begun, the rule gets the owner's objects as they are now, the nodes as the plan found them, and no Cilium. */
export const asBeforeMove = (reads: readonly FamilyName[], find: Rule['find']): Pick<Rule, 'reads' | 'find'> => ({
  reads: ({ made }) => (made.length === 0 ? reads : reads.filter((one) => ofApi.includes(one))),
  find: (now, run, here) => find(run.made.length === 0 ? now : withoutRun(now, run.facts), run, here),
})
