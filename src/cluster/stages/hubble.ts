import { isDeepStrictEqual } from 'node:util'
import { isOn, taken } from '../values/paths.ts'
import type { StageDefinition } from './stage.ts'

export const hubble: StageDefinition = {
  id: 'hubble',
  plan: ({ now, end }) =>
    isDeepStrictEqual(now.hubble, end.hubble)
      ? null
      : { title: 'Hubble', values: taken(now, end, ['hubble']), isProved: !isOn(end, 'hubble.ui.enabled') },
}
