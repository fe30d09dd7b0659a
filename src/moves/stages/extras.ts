import { taken } from '../../cluster/values/paths.ts'
import { changesUnder } from './settings.ts'
import type { StageDefinition } from './stage.ts'

/** Mutual authentication and local redirects wait for a policy that asks for them. Slices change only how agents learn of pods. */
const paths = ['authentication', 'localRedirectPolicy', 'localRedirectPolicies', 'ciliumEndpointSlice']

/** After `tunnel-off`, because the tunnel can't be kept with slices. */
export const extras: StageDefinition = {
  id: 'extras',
  plan: (context) =>
    changesUnder(context, paths)
      ? {
          title: 'Features that do not change how packets travel',
          values: taken(context.now, context.end, paths),
          isTested: false,
          canShare: true,
        }
      : null,
}
