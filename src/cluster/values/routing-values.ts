import { isDeepStrictEqual } from 'node:util'
import { YAMLError } from 'yaml'
import { z } from 'zod'
import { FailedError } from '../../base/errors.ts'
import { parseYaml, rewritten, yamlText } from '../../base/yaml-text.ts'
import { isInCidr } from '../../model/facts/cidr.ts'
import { type RoutingMode, stageOf } from '../cilium/health.ts'
import { servesServices } from './datapath.ts'
import { isOn, taken } from './paths.ts'

const valuesSchema = z.looseObject({
  routingMode: z.string().nullish(),
  autoDirectNodeRoutes: z.union([z.boolean(), z.string()]).nullish(),
  ipv4NativeRoutingCIDR: z.string().nullish(),
  kubeProxyReplacement: z.union([z.boolean(), z.string()]).nullish(),
  tunnelPort: z.coerce.number().nullish(),
  annotations: z.looseObject({}).nullish(),
  nodePort: z.looseObject({}).nullish(),
  socketLB: z.looseObject({}).nullish(),
  updateStrategy: z.looseObject({ type: z.string().nullish() }).nullish(),
})
type Values = z.infer<typeof valuesSchema>

/** @throws FailedError when these cannot be values of Cilium's chart */
function read(values: string): Values {
  try {
    return valuesSchema.parse(parseYaml(values) ?? {})
  } catch (error) {
    if (!(error instanceof z.ZodError || error instanceof YAMLError)) throw error
    const why = error instanceof z.ZodError ? z.prettifyError(error) : error.message
    const next = "correct the release's values first: helm get values cilium -n kube-system shows them"
    throw new FailedError(`the values of the release kube-system/cilium are not valid: ${why}`, { next }, error)
  }
}

export interface RoutingWanted {
  mode: RoutingMode
  /** Cilium's pod range. With native routing, packets to it keep their source address. */
  podCidr: string
  podCidr6?: string | undefined
  /** The range was flannel's. Then the release may name it with a tunnel too, and that stays. */
  isKept?: boolean
  /** For a release that gets a tunnel, and names no port. */
  tunnelPort?: number
}

/**
 * The values with another routing mode, and everything else as it is. For a tunnel, autoDirectNodeRoutes must go too: an
 * agent with both exits.
 */
export function withRouting(values: string, { mode, podCidr, podCidr6, isKept, tunnelPort }: RoutingWanted): string {
  const now = read(values)

  // Values that leave the tunnel to the chart's default go back to that.
  const isDefault = mode === 'tunnel' && !now.tunnelProtocol
  const lacksPort = mode === 'tunnel' && now.routingMode === 'native' && !now.tunnelPort
  const own = now.ipv4NativeRoutingCIDR ?? undefined
  const nativeRange = own !== undefined && isInCidr(podCidr, own) ? own : podCidr
  return edited(values, {
    routingMode: !isDefault ? mode : now.routingMode === 'native' ? undefined : now.routingMode,
    autoDirectNodeRoutes: mode === 'native' ? true : undefined,
    ipv4NativeRoutingCIDR: mode === 'native' ? nativeRange : isKept || own !== podCidr ? own : undefined,
    ...(mode === 'native' && podCidr6 && { ipv6NativeRoutingCIDR: podCidr6 }),
    ...(lacksPort && { tunnelPort }),
  })
}

/** The same values, with an update strategy that restarts no agent until its pod is deleted. */
export const withoutRollout = (values: string): string =>
  edited(values, { updateStrategy: { ...read(values).updateStrategy, type: 'OnDelete' } })

const heldFor = 'cni-migrate.io/held-for'

/** With an annotation of the DaemonSet, which makes helm's new record differ from the last one. undefined: without it. */
export function markedFor(values: string, what: string | undefined): string {
  const all = Object.entries({ ...read(values).annotations, [heldFor]: what }).filter(([, one]) => one !== undefined)
  return edited(values, { annotations: all.length === 0 ? undefined : Object.fromEntries(all) })
}

export const markOf = (values: string): unknown => read(values).annotations?.[heldFor]

export const heldBack = (values: string, what: string): string => markedFor(withoutRollout(values), what)

/** What a stage may set only while its nodes restart. */
const heldPaths = ['updateStrategy', 'envoy.updateStrategy', 'operator.extraArgs']

/**
 * Takes back what a stage has added for that time, if one has.
 * @param before the values without it. If they have it too, it is another run's, and stays
 */
export const released = (values: string, before: Record<string, unknown>): string =>
  markOf(values) === undefined || markOf(values) === markOf(yamlText(before))
    ? values
    : markedFor(rewritten(values, taken(parseYaml(values), before, heldPaths)), undefined)

export const restartingOneByOne = (values: string): string =>
  markedFor(edited(values, { updateStrategy: { rollingUpdate: { maxUnavailable: 1 } } }), 'restart')

const forWaves = /^restart in waves \(stage \S+, strategy (\w+)\)$/

/** The mark differs from stage to stage, and lets another machine restore the strategy. */
export const heldForWaves = (values: string): string =>
  heldBack(
    values,
    `restart in waves (stage ${stageOf(values) ?? 'none'}, strategy ${read(values).updateStrategy?.type ?? 'default'})`,
  )

export const isHeldForWaves = (values: string): boolean => forWaves.test(String(markOf(values)))

/** Takes back what `restartingOneByOne` or `heldForWaves` has added, if one has. */
export function withoutPace(values: string): string {
  const mark = String(markOf(values))
  const [, type] = forWaves.exec(mark) ?? []
  if (type === undefined && mark !== 'restart') return values
  const { type: _, ...rest } = read(values).updateStrategy ?? {}
  const former = type === undefined ? {} : type === 'default' ? rest : { type, ...rest }
  return markedFor(edited(values, { updateStrategy: Object.keys(former).length > 0 ? former : undefined }), undefined)
}

/** Changes these keys. `undefined` removes a key. */
export function edited(values: string, edits: Readonly<Record<string, unknown>>): string {
  read(values)
  const wanted = Object.entries({ ...parseYaml(values), ...edits }).filter(([, value]) => value !== undefined)
  return rewritten(values, Object.fromEntries(wanted))
}

/** How the values set up routing. What they leave out has the chart's default. */
export function routingOf(values: string): { mode: RoutingMode; tunnelPort: number; strategy: string } {
  const { routingMode, tunnelPort, updateStrategy } = read(values)
  return {
    mode: routingMode === 'native' ? 'native' : 'tunnel',
    tunnelPort: tunnelPort || 8472,
    strategy: updateStrategy?.type ?? 'RollingUpdate',
  }
}

/** The keys for routing in the ConfigMap cilium-config, as the chart makes them from these values. null: absent. */
export function routingConfig(values: string): Record<string, string | null> {
  const all = read(values)
  const { mode } = routingOf(values)
  return {
    'routing-mode': mode,
    'auto-direct-node-routes': String(isOn(all, 'autoDirectNodeRoutes')),
    'ipv4-native-routing-cidr': all.ipv4NativeRoutingCIDR || null,
    'kube-proxy-replacement': String(servesServices(all)),
  }
}

/** Whether both set up the same routing and the same update strategy. */
export function sameRouting(a: string, b: string): boolean {
  const essence = (values: string) => [routingOf(values), routingConfig(values), markOf(values)]
  return isDeepStrictEqual(essence(a), essence(b))
}

/** How the ConfigMap differs from the values, or null. Someone changed it, or helm has not written it yet. */
export function configProblem(config: Readonly<Record<string, string>> | null, values: string): string | null {
  if (config === null) return 'the ConfigMap cilium-config does not exist'
  for (const [key, wanted] of Object.entries(routingConfig(values))) {
    const found = config[key] || null
    if (found !== wanted)
      return `the ConfigMap cilium-config has ${key}: ${found ?? 'nothing'}, not ${wanted ?? 'nothing'}`
  }
  return null
}
