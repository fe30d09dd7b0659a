import { isOn, taken } from '../../cluster/values/paths.ts'
import { changesUnder } from './settings.ts'
import type { StageDefinition } from './stage.ts'

export const hubble: StageDefinition = {
  id: 'hubble',
  plan(context) {
    if (!changesUnder(context, ['hubble'])) return null
    const values = taken(context.now, context.end, ['hubble'])
    return { title: 'Hubble', values, isTested: !isOn(values, 'hubble.ui.enabled'), canShare: true }
  },
}
