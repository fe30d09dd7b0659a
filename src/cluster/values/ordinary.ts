/** The values with which a move ends if no stage restarts the agents after it: those of an ordinary Cilium on this cluster. Pure. */

import { z } from 'zod'
import { parseYaml } from '../../base/yaml-text.ts'
import type { Plan, PlannedStep } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { PlanningContext } from '../../model/steps/declare.ts'
import { stageOf } from '../cilium/health.ts'
import { routesInKernelByDefault } from '../cilium/release-table.ts'
import { deviceValues } from './device-values.ts'
import { ownValuesOfMove } from './from-the-start.ts'
import { withNeeded } from './needs.ts'
import { noEnvoyCheck, relayDomain } from './of-parts.ts'
import { differences, isOn, isUnder, taken, type Values, withValue } from './paths.ts'
import { masquerade } from './pinned.ts'
import { withLastingLink } from './portmap-link.ts'
import { withMatchMode } from './range-matching.ts'
import { valueAt } from './value-checks.ts'
import { ciliumValues, mergeValues, usesPortmap } from './values.ts'
import { writtenValues } from './written.ts'

/*
 * k8sServiceHost stays beside kube-proxy too. The agents have used it since the canary, and nothing has tried their way
 * through the API's Service. After the commit is too late to find that closed.
 */

/** They steer the move, keep flannel's interfaces out of Cilium's sight, or name the agent's image. */
const ofTheMove = [
  'podAnnotations',
  'secretsNamespaceAnnotations',
  'updateStrategy',
  'devices',
  'MTU',
  'bpf.vlanBypass',
  'extraInitContainers',
]

/** What the chart does anyway, from 1.16 to 1.21. */
const chartDefaults: Values = {
  kubeProxyReplacement: false,
  routingMode: 'tunnel',
  tunnelProtocol: 'vxlan',
  policyEnforcementMode: 'default',
  'ipam.mode': 'cluster-pool',
  'ipam.operator.clusterPoolIPv4MaskSize': 24,
  'cni.customConf': false,
  'cni.exclusive': true,
  'cni.uninstall': false,
  'operator.replicas': 2,
  'operator.unmanagedPodWatcher.restart': true,
}

/** Of the taints that nodes have for good, the chart's operator tolerates only those of the control plane. */
export const isEveryNodeTainted = ({ kube }: Pick<Facts, 'kube'>): boolean =>
  kube.nodes.every(({ taints }) =>
    taints.some((taint) => !/^node(-role)?\.(kubernetes|cilium)\.io\/|PreferNoSchedule/.test(taint)),
  )

/** An agent leaves the host's routes by itself only if iptables has no work for the pods. That would end their connections. */
const couldRouteInBpf = (values: Values): boolean =>
  isOn(values, 'kubeProxyReplacement') &&
  (isOn(values, 'bpf.masquerade') || String(values.enableIPv4Masquerade) === 'false')

/** The move's last values, without all that only the move needs. What the inventory says stays. */
export function ordinaryValues(context: PlanningContext): Values {
  const [inventory, { facts }] = [withMatchMode(context), context]
  const { cilium } = inventory
  const moving = ciliumValues(inventory, facts, 'enforcing')
  const needless = [
    ...ofTheMove,
    ...Object.keys(chartDefaults).filter((path) => valueAt(moving, path) === chartDefaults[path]),
    ...(isEveryNodeTainted(facts) ? [] : ['operator.tolerations']),
    ...(couldRouteInBpf(moving) || routesInKernelByDefault(cilium.version) ? [] : ['bpf.hostLegacyRouting']),
    ...(moving.routingMode === 'native' ? ['tunnelPort'] : []),
  ]
  const rest = needless.reduce((values, path) => withValue(values, path, undefined), moving)
  const plain = mergeValues(rest, ownValuesOfMove(cilium))
  const fitted = withNeeded(plain, deviceValues(facts, cilium, moving, plain))
  return usesPortmap(facts, inventory) ? withLastingLink(fitted, facts) : fitted
}

const valuesSet = z.object({ after: z.object({ values: z.string() }) })

/** The values that the first of these steps of a plan sets. */
export const valuesSetBy = (steps: readonly PlannedStep[], ...ids: string[]): string | undefined =>
  valuesSet.safeParse(steps.find(({ stepId }) => ids.includes(stepId))?.tasks[0]?.change).data?.after.values

/** The values with which a plan ends the move. */
const plannedEnd = ({ steps }: Plan): string | undefined => valuesSetBy(steps, 'cilium-alone', 'policies-on')

function plansOrdinaryEnd(plan: Plan): boolean {
  const values = plannedEnd(plan)
  return values !== undefined && stageOf(values) === undefined
}

/** Whether a values file asks the agents for nothing that an ordinary Cilium lacks. The chart has Hubble and Envoy on. */
function isOrdinaryForAgents(context: PlanningContext): boolean {
  const ordinary = ordinaryValues(context)
  const ofChart = { hubble: { enabled: true }, envoy: { enabled: true } }
  const end = [ofChart, writtenValues(context.inventory.cilium)].reduce(mergeValues, ordinary)
  return differences(ordinary, end).every((path) => isUnder(path, ['operator', 'dashboards']))
}

/**
 * If a stage must restart the agents anyway, `settings` removes what only the move needs. The user's values never come with the
 * move's last restart, because only a stage can be undone and corrected. A run ends as its plan says.
 */
const endsOrdinary = (context: PlanningContext): boolean =>
  context.begun === undefined
    ? context.inventory.cilium.wanted === undefined || isOrdinaryForAgents(context)
    : plansOrdinaryEnd(context.begun)

/** What the last step of the move installs. */
export function valuesAfterMove(context: PlanningContext): Values {
  const { facts, begun } = context
  const values = endsOrdinary(context)
    ? ordinaryValues(context)
    : ciliumValues(withMatchMode(context), facts, 'enforcing')
  const planned = begun && plannedEnd(begun)
  // The stages of a run start from exactly the values of its plan, and earlier releases had others here.
  return planned
    ? taken(values, parseYaml(planned) ?? {}, [noEnvoyCheck, relayDomain, masquerade, 'extraConfig.cni-config'])
    : values
}
