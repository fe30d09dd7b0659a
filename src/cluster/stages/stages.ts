/** The way from the cluster as it is to the person's values. Pure. docs/facts/stages.md has the reasons for the order. */
import { isDeepStrictEqual } from 'node:util'
import semver from 'semver'
import type { Outage } from '../../engine/model.ts'
import { isMigrated } from '../cilium/health.ts'
import { kubeProxyRuns } from '../k3s/service-flags.ts'
import { addressesToMove } from '../load-balancer/way.ts'
import type { StepContext } from '../steps/declare.ts'
import { isNative, valuesAtEnd, valuesAtStart } from '../values/ends.ts'
import { claimsAddresses, dropsOtherPorts, protectingValues } from '../values/node-addresses.ts'
import { differences, isOn, taken, type Values, withValue } from '../values/paths.ts'
import { valueAt } from '../values/value-checks.ts'
import { mergeValues } from '../values/values.ts'
import { devicePaths, inForce, settingsBetween } from './settings.ts'

export interface Stage {
  /** Also the id of its last step, which `--until` and `rollback --to` take. */
  id: string
  title: string
  /** All values of the chart before the stage. */
  before: Values
  /** All values of the chart when the stage is done. */
  values: Values
  /** Whether it was seen on a real cluster, with this series of Cilium. */
  isProved: boolean
  /** Nodes with and without it do not reach each other's pods, so all agents restart at once. */
  isAtOnce?: true
  /** What it interrupts when the agents restart. */
  outage?: Outage
  /** Whose LoadBalancer addresses Cilium takes over, once it has the values. */
  takesOver?: 'MetalLB' | 'ServiceLB'
}

interface Way extends StepContext {
  start: Values
  /** After the stages before this one. */
  now: Values
  end: Values
}

/** null: the stage is not needed. */
type Next = (way: Way) => Omit<Stage, 'before'> | null

/** Those that were seen on a real cluster. `isProved` of a stage below says whether it has a form that was tried. */
const provedReleases = '1.19.x'

const servesServices = (values: Values) => isOn(values, 'kubeProxyReplacement')
const masquerades = (values: Values) => servesServices(values) && isOn(values, 'bpf.masquerade')
const routesInBpf = (values: Values) => masquerades(values) && !isOn(values, 'bpf.hostLegacyRouting')
const routesDirectly = (values: Values) => isNative(values) && isOn(values, 'autoDirectNodeRoutes')
const returnsDirectly = (values: Values) => ['dsr', 'hybrid'].includes(String(valueAt(values, 'loadBalancer.mode')))
const tunnelOf = (values: Values) => (isNative(values) ? null : inForce(values, 'tunnelProtocol'))

const podsApart: Outage = { what: 'pods on different nodes', expectedMs: 30_000 }

const versionOf = ({ facts, inventory }: StepContext) => facts.kube.cilium.chart?.version ?? inventory.cilium.version

/** First, because without kube-proxy every release from 1.19 on needs it. */
const nodeAddresses: Next = (way) => {
  const lacking = protectingValues(way.facts, { version: versionOf(way), values: way.now })
  const isWanted = way.end.defaultLBServiceIPAM === 'none' || addressesToMove(way) === 'ServiceLB'
  if (!claimsAddresses(way.now) || !('defaultLBServiceIPAM' in lacking) || !isWanted) return null
  const title = 'Pods reach the nodes beside ServiceLB'
  return { id: 'node-addresses', title, values: { ...way.now, ...lacking }, isProved: false }
}

/** With these, Cilium serves more of what kube-proxy serves. So they can't wait for a later stage. */
const likeKubeProxy = ['bpf.lbExternalClusterIP', 'nodePort.addresses', 'loadBalancer.serviceTopology', 'sctp.enabled']

const services: Next = ({ now, end, facts }) => {
  if (!servesServices(end) || (servesServices(now) && !kubeProxyRuns(facts))) return null
  // Without kube-proxy, NodePorts answer only on Cilium's devices.
  const ports = ['nodePort.range', 'nodePort.autoProtectPortRange', 'nodePort.directRoutingDevice']
  const wanted = taken(now, end, ['kubeProxyReplacement', ...ports, ...devicePaths(now, end), ...likeKubeProxy])
  return {
    id: 'services',
    title: 'Cilium serves Services, and kube-proxy goes',
    values: servesServices(now)
      ? wanted
      : mergeValues(
          { k8sServiceHost: '127.0.0.1', k8sServicePort: 6444, socketLB: { hostNamespaceOnly: true } },
          wanted,
        ),
    isProved: !differences(now, wanted).some((path) => likeKubeProxy.includes(path) && valueAt(end, path)),
    outage: {
      what: 'open connections from outside the cluster to Services and host ports. They end',
      expectedMs: 1_000,
    },
  }
}

const settings: Next = ({ now, end }) => {
  // Before any node routes natively, so that none masquerades packets between pods.
  const range = !isNative(now) && routesDirectly(end) ? ['ipv4NativeRoutingCIDR'] : []
  const paths = [...settingsBetween(now, end), ...differences(now, end).filter((path) => range.includes(path))]
  const isAtConnect =
    servesServices(now) && isOn(now, 'socketLB.hostNamespaceOnly') && !isOn(end, 'socketLB.hostNamespaceOnly')
  if (paths.length === 0 && !isAtConnect) return null
  return {
    id: 'settings',
    title: 'Your settings, in place of those of the move',
    values: taken(now, end, isAtConnect ? [...paths, 'socketLB.hostNamespaceOnly'] : paths),
    isProved: !isAtConnect,
    ...(isAtConnect && { outage: { what: 'open connections of pods to Services. They end', expectedMs: 1_000 } }),
  }
}

const masquerading: Next = ({ now, end }) => {
  if (masquerades(now) || !masquerades(end)) return null
  // Packets are then masqueraded only on Cilium's devices.
  const values = mergeValues(taken(now, end, devicePaths(now, end)), {
    bpf: { masquerade: valueAt(end, 'bpf.masquerade'), hostLegacyRouting: true },
  })
  return { id: 'masquerading', title: 'eBPF masquerading', values, isProved: true }
}

const hostRouting: Next = ({ now, end }) =>
  routesInBpf(now) || !routesInBpf(end)
    ? null
    : {
        id: 'host-routing',
        title: 'eBPF host routing',
        values: taken(now, end, ['bpf.hostLegacyRouting']),
        isProved: true,
        outage: { what: 'open connections of pods to nodes and to the outside. They end', expectedMs: 1_000 },
      }

/** With it, an agent that routes natively keeps its tunnel, and accepts what other nodes still send through it. */
const keepsTunnel = 'egressGateway.enabled'

const nativeRouting: Next = ({ now, end }) => {
  if (isNative(now) || !routesDirectly(end)) return null
  const paths = ['routingMode', 'autoDirectNodeRoutes', 'ipv4NativeRoutingCIDR', 'directRoutingSkipUnreachable']
  const stage = { id: 'native-routing', title: 'Native routing', values: taken(now, end, paths) }
  const canKeepTunnel =
    routesInBpf(now) &&
    now.enableIPv4Masquerade !== false &&
    !isOn(now, 'ciliumEndpointSlice.enabled') &&
    (now.identityAllocationMode ?? 'crd') === 'crd'
  return canKeepTunnel
    ? { ...stage, values: withValue(stage.values, keepsTunnel, true), isProved: true }
    : { ...stage, isProved: false, isAtOnce: true, outage: podsApart }
}

const tunnelOff: Next = ({ start, now, end }) => {
  const isOurs = isOn(now, keepsTunnel) && !(isOn(start, keepsTunnel) && isOn(end, keepsTunnel))
  if (!isNative(now) || !isNative(end) || !isOurs) return null
  const values = taken(withValue(now, keepsTunnel, undefined), end, ['tunnelPort', 'tunnelProtocol'])
  return { id: 'tunnel-off', title: 'The tunnel goes', values, isProved: true }
}

const needsDsr = ({ now, end }: Way) =>
  isNative(now) && servesServices(now) && returnsDirectly(end) && !returnsDirectly(now)
/** With it, an agent answers what another node forwards with DSR, and does not yet forward so itself. */
const understandsDsr = 'bpf.lbModeAnnotation'

const dsrReady: Next = (way) => {
  if (!needsDsr(way) || isOn(way.now, understandsDsr)) return null
  const values = withValue(taken(way.now, way.end, ['loadBalancer.dsrDispatch']), understandsDsr, true)
  return { id: 'dsr-ready', title: 'Every node understands DSR', values, isProved: false }
}

const dsr: Next = (way) =>
  needsDsr(way)
    ? {
        id: 'dsr',
        title: 'Direct server return (DSR)',
        values: taken(way.now, way.end, ['loadBalancer.mode', 'loadBalancer.dsrDispatch', understandsDsr]),
        isProved: false,
        outage: {
          what: 'open connections from outside the cluster to a pod on another node. They end',
          expectedMs: 1_000,
        },
      }
    : null

const hubble: Next = ({ now, end }) =>
  isDeepStrictEqual(now.hubble, end.hubble)
    ? null
    : { id: 'hubble', title: 'Hubble', values: taken(now, end, ['hubble']), isProved: !isOn(end, 'hubble.ui.enabled') }

/** With it, the operator gives out addresses, and the agents still leave those alone that ServiceLB publishes. */
const sparesNodes = '--default-lb-service-ipam=none'
const argsOf = ({ extraArgs }: Values): unknown[] => (Array.isArray(extraArgs) ? extraArgs : [])

/** After the others, because an agent that restarts stops announcing. */
const addresses: Next = (way) => {
  if (!servesServices(way.now) || !isOn(way.end, 'l2announcements.enabled')) return null
  const values = taken(way.now, way.end, ['l2announcements', 'defaultLBServiceIPAM', 'enableLBIPAM'])
  const from = addressesToMove(way)
  const isUnread = Boolean(way.facts.balancers?.error)
  if (from === null && !isUnread && isDeepStrictEqual(values, way.now)) return null
  return {
    id: 'addresses',
    title: from === null ? 'L2 announcements' : `LoadBalancer addresses, from ${from} to Cilium`,
    values:
      from === 'ServiceLB' && dropsOtherPorts(versionOf(way)) && !argsOf(values).includes(sparesNodes)
        ? { ...values, extraArgs: [...argsOf(values), sparesNodes] }
        : values,
    isProved: from === 'MetalLB',
    ...(from !== null && { takesOver: from }),
  }
}

const addressesAlone: Next = ({ now, end }) => {
  if (!argsOf(now).includes(sparesNodes) || argsOf(end).includes(sparesNodes)) return null
  const args = argsOf(now).filter((one) => one !== sparesNodes)
  return {
    id: 'addresses-alone',
    title: 'The agents lose what they needed beside ServiceLB',
    values: withValue(now, 'extraArgs', args.length === 0 ? undefined : args),
    isProved: false,
    outage: { what: 'LoadBalancer addresses, while the agent that announces them restarts', expectedMs: 20_000 },
  }
}

/** In this order. What none of them covers comes last. */
const order: readonly Next[] = [
  nodeAddresses,
  services,
  settings,
  masquerading,
  hostRouting,
  nativeRouting,
  tunnelOff,
  dsrReady,
  dsr,
  hubble,
  addresses,
  addressesAlone,
]

function rest(now: Values, end: Values): Stage {
  const stage = { id: 'unproved', title: 'The rest of your values', before: now, values: end, isProved: false }
  const isApart = tunnelOf(now) !== tunnelOf(end) || isOn(now, 'encryption.enabled') !== isOn(end, 'encryption.enabled')
  return isApart ? { ...stage, isAtOnce: true, outage: podsApart } : stage
}

/**
 * The stages that are left, in their order. Where flannel still runs, the first is `move`. The last has `valuesAtEnd`.
 * Empty: the cluster has the person's values.
 */
export function stagesOf(context: StepContext): Stage[] {
  const [start, end] = [valuesAtStart(context), valuesAtEnd(context)]
  const stages: Stage[] = []
  const now = () => stages.at(-1)?.values ?? start
  for (const next of order) {
    const stage = next({ ...context, start, now: now(), end })
    if (stage !== null) stages.push({ ...stage, before: now() })
  }
  const last = stages.at(-1)
  // What the stages before have made idle, such as the port of a tunnel that is gone, needs no restart of its own.
  if (last && settingsBetween(last.values, end).length === differences(last.values, end).length) last.values = end
  else if (differences(now(), end).length > 0) stages.push(rest(now(), end))

  const isTried = semver.satisfies(semver.coerce(versionOf(context)) ?? '', provedReleases)
  return [
    ...(isMigrated(context.facts)
      ? []
      : [{ id: 'move', title: 'From flannel to Cilium', before: {}, values: start, isProved: true }]),
    ...stages.map((stage) => ({ ...stage, isProved: stage.isProved && isTried })),
  ]
}
