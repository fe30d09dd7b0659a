import { lostText, lostValues, repairOf, restartAgents } from '../../cluster/values/lost-values.ts'
import { type NeededPath, needs } from '../../cluster/values/needs.ts'
import { diagnosed, notFound, point, type Rule } from './diagnosis.ts'

export const valuesLost: Rule = {
  id: 'lost-values',
  move: 'unknown',
  judge({ facts }) {
    // Only the inventory says whether clear text is meant, so `verify` judges that.
    const lost = lostValues(facts, true)
    const paths = Object.keys(lost) as NeededPath[]
    if (paths.length === 0) return notFound
    return diagnosed({
      title: 'Cilium has lost values that this cluster needs',
      what: `${lostText(lost)}.`,
      where: ['release kube-system/cilium'],
      figures: [{ what: 'values that Cilium lacks', value: paths.length, unit: 'count' }],
      points: paths.map((path) => point(`Cilium lacks ${path}`, true, needs[path].why)),
      disproof: '`helm get values cilium -n kube-system` shows these values',
      advice: [{ text: `To repair it, ${repairOf(lost)}.`, command: restartAgents }],
      source: 'docs/values.md#the-values-at-the-end',
    })
  },
}
