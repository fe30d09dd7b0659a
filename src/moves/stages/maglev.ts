/** Maglev chooses the pod only for a new connection from outside, and each node chooses by itself. */

import { taken } from '../../cluster/values/paths.ts'
import { valueAt } from '../../cluster/values/value-checks.ts'
import { changesUnder } from './settings.ts'
import type { StageDefinition } from './stage.ts'

const paths = ['loadBalancer.algorithm', 'maglev']

export const maglev: StageDefinition = {
  id: 'maglev',
  plan(context) {
    if (!changesUnder(context, paths)) return null
    const values = taken(context.now, context.end, paths)
    const isOn = valueAt(values, 'loadBalancer.algorithm') === 'maglev'
    return { title: isOn ? 'Maglev' : 'Maglev is switched off', values, isTested: isOn, canShare: true }
  },
}
