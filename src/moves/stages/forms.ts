/** Which forms of a stage need a gate of their own. Pure. */
import type { Form } from '../../cluster/cilium/tested.ts'
import { serviceLbRuns } from '../../cluster/k3s/service-flags.ts'
import { balancesInPods } from '../../cluster/values/datapath.ts'
import type { Values } from '../../cluster/values/paths.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { Stage } from './stage.ts'

export function formsOf(
  before: Values,
  { values, takesOver }: Pick<Stage, 'values' | 'takesOver'>,
  facts: Facts,
): Form[] {
  const forms: Form[] = []
  if (balancesInPods(values) && !balancesInPods(before)) forms.push('balances-in-pods')
  if (takesOver === 'ServiceLB' && serviceLbRuns(facts)) forms.push('from-servicelb')
  if (takesOver === 'MetalLB') forms.push('from-metallb')
  return forms
}
