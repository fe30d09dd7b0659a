/**
 * What an agent gets: the chart's ConfigMap, over it its environment, and over that its arguments. Checks speak of the chart's
 * keys, so each flag that they judge is read back as its key.
 */

import type { Trait } from '../../base/releases.ts'
import { isMark } from '../../model/facts/secrets.ts'
import {
  ignoresApiServerUrls,
  masqueradesInBpfByDefault,
  routesInKernelByDefault,
  runsEnvoyInAgentByDefault,
} from '../cilium/release-table.ts'
import { wordsAt } from './devices.ts'
import { isOn, isSameValue, type Values, withValue } from './paths.ts'
import { valueAt } from './value-checks.ts'

/** By the flag's name. */
export type Flags = Record<string, string>

/** As the chart's cilium-configmap.yaml and its DaemonSet write them, from 1.16 to 1.21. */
const keyOfFlag: Readonly<Flags> = {
  KUBERNETES_SERVICE_HOST: 'k8sServiceHost',
  KUBERNETES_SERVICE_PORT: 'k8sServicePort',
  'k8s-api-server-urls': 'k8s.apiServerURLs',
  'cluster-name': 'cluster.name',
  'cluster-id': 'cluster.id',
  ipam: 'ipam.mode',
  'enable-ipv6': 'ipv6.enabled',
  'datapath-mode': 'bpf.datapathMode',
  'cni-chaining-mode': 'cni.chainingMode',
  devices: 'devices',
  mtu: 'MTU',
  'routing-mode': 'routingMode',
  'tunnel-protocol': 'tunnelProtocol',
  'tunnel-port': 'tunnelPort',
  'auto-direct-node-routes': 'autoDirectNodeRoutes',
  'direct-routing-skip-unreachable': 'directRoutingSkipUnreachable',
  'ipv4-native-routing-cidr': 'ipv4NativeRoutingCIDR',
  'ipv6-native-routing-cidr': 'ipv6NativeRoutingCIDR',
  'enable-ipv4-masquerade': 'enableIPv4Masquerade',
  'enable-ipv6-masquerade': 'enableIPv6Masquerade',
  'enable-bpf-masquerade': 'bpf.masquerade',
  'enable-host-legacy-routing': 'bpf.hostLegacyRouting',
  'egress-masquerade-interfaces': 'egressMasqueradeInterfaces',
  'install-no-conntrack-iptables-rules': 'installNoConntrackIptablesRules',
  'kube-proxy-replacement': 'kubeProxyReplacement',
  'bpf-lb-sock': 'socketLB.enabled',
  'node-port-range': 'nodePort.range',
  'bpf-lb-mode': 'loadBalancer.mode',
  'bpf-lb-algorithm': 'loadBalancer.algorithm',
  'bpf-lb-dsr-dispatch': 'loadBalancer.dsrDispatch',
  'bpf-lb-acceleration': 'loadBalancer.acceleration',
  'default-lb-service-ipam': 'defaultLBServiceIPAM',
  'enable-l2-announcements': 'l2announcements.enabled',
  'enable-bandwidth-manager': 'bandwidthManager.enabled',
  'enable-bbr': 'bandwidthManager.bbr',
  'enable-ipv4-big-tcp': 'enableIPv4BIGTCP',
  'enable-ipv6-big-tcp': 'enableIPv6BIGTCP',
  'enable-host-firewall': 'hostFirewall.enabled',
  'enable-hubble': 'hubble.enabled',
  'hubble-listen-address': 'hubble.listenAddress',
  'enable-l7-proxy': 'l7Proxy',
  'external-envoy-proxy': 'envoy.enabled',
}
/** The chart has two keys for it. */
const wireguard = 'enable-wireguard'

const listOf = (value: unknown): unknown[] => (Array.isArray(value) ? value : [])

/** `CILIUM_ROUTING_MODE` sets `routing-mode`. */
const flagOfVariable = (name: string): string =>
  name.startsWith('CILIUM_') ? name.slice('CILIUM_'.length).toLowerCase().replaceAll('_', '-') : name

function flagsOfArguments(args: readonly string[]): [string, string][] {
  return args.flatMap((word, at) => {
    const [, name, value] = /^--([\w-]+)(?:=(.*))?$/s.exec(word) ?? []
    const next = args[at + 1]
    return name === undefined ? [] : [[name, value ?? (next === undefined || next.startsWith('-') ? 'true' : next)]]
  })
}

type Sources = { config?: unknown; env?: unknown; args?: unknown }

/** Each flag that is given to an agent, the weakest first. */
export const allFlagsIn = ({ config, env, args }: Sources): [string, unknown][] => [
  ...Object.entries(Object(config)),
  ...listOf(env).map((one): [string, unknown] => [flagOfVariable(String(Object(one).name)), Object(one).value]),
  ...flagsOfArguments(listOf(args).map(String)),
]

/** Only those that checks judge: others may hold a secret. */
export function flagsIn(sources: Sources): Flags {
  const judged = allFlagsIn(sources).filter(
    ([name, value]) => (Object.hasOwn(keyOfFlag, name) || name === wireguard) && /^(str|num|bool)/.test(typeof value),
  )
  return Object.fromEntries(judged.map(([name, value]) => [name, String(value).slice(0, 1000)]))
}

/** Where nothing was rendered: the flags that do not simply repeat their key. */
export function flagsExpected(values: Values, version: string): Flags {
  const isChained = !['', 'none'].includes(String(valueAt(values, 'cni.chainingMode') ?? ''))
  const hasEnvoyPods =
    String(values.l7Proxy) !== 'false' &&
    (valueAt(values, 'envoy.enabled') ?? !runsEnvoyInAgentByDefault(String(values.upgradeCompatibility)))
  const isNewDefault = (has: Trait, path: string) =>
    has(version) && has(String(values.upgradeCompatibility || version)) && (valueAt(values, path) ?? null) === null
  const ofChart = {
    'external-envoy-proxy': hasEnvoyPods,
    ...(ignoresApiServerUrls(version) && { 'k8s-api-server-urls': '' }),
    ...(isNewDefault(masqueradesInBpfByDefault, 'bpf.masquerade') && { 'enable-bpf-masquerade': true }),
    ...(isNewDefault(routesInKernelByDefault, 'bpf.hostLegacyRouting') && { 'enable-host-legacy-routing': true }),
    ...(isChained && {
      'install-no-conntrack-iptables-rules': false,
      'enable-host-legacy-routing': valueAt(values, 'bpf.hostLegacyRouting') ?? true,
    }),
  }
  return flagsIn({
    config: { ...ofChart, ...Object(values.extraConfig) },
    env: values.extraEnv,
    args: values.extraArgs,
  })
}

const typed = (text: string): unknown => (/^(true|false|0|[1-9]\d{0,8})$/.test(text) ? JSON.parse(text) : text)

const says = (values: Values, path: string, text: string): boolean =>
  isSameValue(valueAt(values, path), text) || wordsAt(values, path).join() === wordsAt({ text }, 'text').join()

/** The flags that say something else than their key. One that is masked as a secret says nothing. */
export const flagsAgainst = (values: Values, flags: Flags): { flag: string; text: string; path: string }[] =>
  Object.entries(flags).flatMap(([flag, text]) => {
    const path = keyOfFlag[flag]
    return path === undefined || isMark(text) || says(values, path, text) ? [] : [{ flag, text, path }]
  })

/** The values that say what these flags do. */
export function withFlags(values: Values, flags: Flags): Values {
  const read = flagsAgainst(values, flags).reduce(
    (result, { path, text }) => withValue(result, path, text === '' ? undefined : typed(text)),
    values,
  )
  if (flags[wireguard] === 'true')
    return withValue(withValue(read, 'encryption.enabled', true), 'encryption.type', 'wireguard')
  return flags[wireguard] === 'false' && usesWireguard(read) ? withValue(read, 'encryption.enabled', false) : read
}

export const usesWireguard = (values: Values): boolean =>
  isOn(values, 'encryption.enabled') && valueAt(values, 'encryption.type') === 'wireguard'
