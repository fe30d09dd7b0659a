/** One setting of the agent, however the values give it. Pure. */
import { allFlagsIn } from './agent-flags.ts'
import type { Values } from './paths.ts'
import { valueAt } from './value-checks.ts'

export type Switch = readonly [key: string, flag: string, value: string]

/** The keys of these values that set it: the chart's own key, or one that passes the agent's flag on. */
export function keysThatSet(values: Values, [key, flag, wanted]: Switch): string[] {
  const raw = { extraArgs: { args: values.extraArgs }, extraEnv: { env: values.extraEnv } }
  return [
    ...[key, `extraConfig.${flag}`].filter((path) => String(valueAt(values, path)) === wanted),
    ...Object.entries(raw).flatMap(([path, source]) =>
      allFlagsIn(source).some(([name, value]) => name === flag && String(value) === wanted) ? path : [],
    ),
  ]
}
