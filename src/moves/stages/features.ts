/** Stages that only give some keys their final values. */
import { isOn, taken, type Values } from '../../cluster/values/paths.ts'
import { valueAt } from '../../cluster/values/value-checks.ts'
import { changesUnder } from './settings.ts'
import type { Stage, StageDefinition } from './stage.ts'

/** It shares the restart of the stage before. */
const feature = (
  id: string,
  paths: string[],
  describe: (values: Values) => Pick<Stage, 'title' | 'isTested'>,
): StageDefinition => ({
  id,
  plan(context) {
    if (!changesUnder(context, paths)) return null
    const values = taken(context.now, context.end, paths)
    return { ...describe(values), values, canShare: true }
  },
})

export const hubble = feature('hubble', ['hubble'], (values) => ({
  title: 'Hubble',
  isTested: !isOn(values, 'hubble.ui.enabled'),
}))

/** Maglev chooses the pod only for a new connection from outside, and each node chooses by itself. */
export const maglev = feature('maglev', ['loadBalancer.algorithm', 'maglev'], (values) => {
  const isUsed = valueAt(values, 'loadBalancer.algorithm') === 'maglev'
  return { title: isUsed ? 'Maglev' : 'Maglev is switched off', isTested: isUsed }
})

/** Mutual authentication and local redirects wait for a policy that asks for them. Slices change only how agents learn of pods. */
const extraPaths = ['authentication', 'localRedirectPolicy', 'localRedirectPolicies', 'ciliumEndpointSlice']

/** After `tunnel-off`, because the tunnel can't be kept with slices. */
export const extras = feature('extras', extraPaths, () => ({
  title: 'Features that do not change how packets travel',
  isTested: false,
}))
