/**
 * What an agent refuses or ignores. The rules get the values as the chart hands them on (agent-flags.ts). Each
 * source is a file of github.com/cilium/cilium, read at 1.19.4, and on the main branch where 1.16 and 1.18 left it and
 * two months after 1.19 did.
 */

import {
  masqueradesOnlyWithNodePorts,
  refusesBigTcpInTunnel,
  refusesModeAnnotationWithHybrid,
  servesNodePortsAlone,
} from '../cilium/release-table.ts'
import type { Loss } from '../policies/proxy-users.ts'
import { isOn, type Values } from '../values/paths.ts'
import { valueAt } from '../values/value-checks.ts'

/** What is wrong with one key. */
export interface Problem {
  path: string
  level: 'blocks' | 'warns'
  /** Goes on from the key's name. */
  what: string
  instead: string
  /** With these, the owner can accept a problem that blocks. */
  names?: readonly string[]
  /** Where each of `names` happens. Absent: everywhere. */
  losses?: Loss[]
}

interface Rule extends Problem {
  /** Absent: in every release. */
  holdsIn?(version: string): boolean
  isBroken(values: Values): boolean
  source: string
}

type Test = (values: Values) => boolean
const on =
  (path: string): Test =>
  (values) =>
    isOn(values, path)
const off =
  (path: string): Test =>
  (values) =>
    String(valueAt(values, path)) === 'false'
const not =
  (test: Test): Test =>
  (values) =>
    !test(values)
const all =
  (...tests: Test[]): Test =>
  (values) =>
    tests.every((test) => test(values))
const any =
  (...tests: Test[]): Test =>
  (values) =>
    tests.some((test) => test(values))
const is =
  (path: string, ...words: string[]): Test =>
  (values) =>
    words.includes(String(valueAt(values, path)))
/** An empty text leaves the default. */
const isOther = (path: string, ...words: string[]): Test => not(is(path, 'undefined', 'null', '', ...words))

const replacesKubeProxy = on('kubeProxyReplacement')
/** In older releases, this part of the replacement can be had alone. */
const servesNodePorts = any(replacesKubeProxy, on('nodePort.enabled'))
const tunnels = not(is('routingMode', 'native'))
const masqueradesNothing = all(off('enableIPv4Masquerade'), any(off('enableIPv6Masquerade'), not(on('ipv6.enabled'))))
const usesDsr = all(replacesKubeProxy, is('loadBalancer.mode', 'dsr', 'hybrid'))
const usesIpsec = all(on('encryption.enabled'), not(is('encryption.type', 'wireguard')))
export const usesBbr = all(on('bandwidthManager.enabled'), on('bandwidthManager.bbr'))
const usesBbrInPods = all(usesBbr, not(on('bandwidthManager.bbrHostNamespaceOnly')))
const asksForLegacyRouting = on('bpf.hostLegacyRouting')
const routesInBpf = all(replacesKubeProxy, any(on('bpf.masquerade'), masqueradesNothing), not(asksForLegacyRouting))

const main = 'daemon/cmd/daemon_main.go'
const daemon = 'daemon/cmd/daemon.go'
const replacement = 'kube_proxy_replacement.go'
const balancer = 'pkg/loadbalancer/config.go'

const exits = (path: string, isBroken: Test, what: string, instead: string, source: string): Rule => ({
  path,
  isBroken,
  instead,
  source,
  level: 'blocks',
  what: `${what}, or Cilium's agent exits`,
})
const idle = (path: string, isBroken: Test, without: string, instead: string, source: string): Rule => ({
  path,
  isBroken,
  instead,
  source,
  level: 'warns',
  what: `does nothing without ${without}`,
})
const needs = (path: string, isMet: Test, other: string, source: string, isUsed = on(path)): Rule =>
  exits(path, all(isUsed, not(isMet)), `needs ${other.split(':')[0]}`, `write ${other}, or remove ${path}`, source)
const oneOf = (path: string, words: string[], source: string): Rule =>
  exits(
    path,
    isOther(path, ...words),
    `must be one of ${words.join(', ')}`,
    `write one of these, or remove ${path}`,
    source,
  )
const needsBpfRouting = (path: string, isUsed: Test, source: string): Rule =>
  exits(
    path,
    all(isUsed, not(routesInBpf)),
    'needs eBPF host routing',
    `write kubeProxyReplacement: true, bpf.masquerade: true and bpf.hostLegacyRouting: false, or remove ${path}`,
    source,
  )
const idleBesideKubeProxy = (path: string, source: string, isUsed = on(path)): Rule[] => {
  const rule = (isMet: Test) =>
    idle(
      path,
      all(isUsed, not(isMet)),
      "kube-proxy's replacement",
      `write kubeProxyReplacement: true, or remove ${path}`,
      source,
    )
  return [
    { ...rule(servesNodePorts), holdsIn: servesNodePortsAlone },
    { ...rule(replacesKubeProxy), holdsIn: (version) => !servesNodePortsAlone(version) },
  ]
}

const bandwidth = 'pkg/datapath/linux/bandwidth/bandwidth.go'
const bigTcp = 'pkg/datapath/linux/bigtcp/bigtcp.go'
const withReplacement = 'kubeProxyReplacement: true'
const withMasquerade = 'bpf.masquerade: true'

/** Of the rules for one key, the first that is broken is reported. */
export const agentRules: readonly Rule[] = [
  // Routing
  exits(
    'autoDirectNodeRoutes',
    all(on('autoDirectNodeRoutes'), tunnels),
    'needs native routing',
    'write routingMode: native, or remove autoDirectNodeRoutes',
    main,
  ),
  needs(
    'directRoutingSkipUnreachable',
    on('autoDirectNodeRoutes'),
    'autoDirectNodeRoutes: true',
    'pkg/option/config.go',
  ),
  oneOf('routingMode', ['tunnel', 'native'], 'pkg/option/config.go'),
  oneOf('tunnelProtocol', ['vxlan', 'geneve'], 'pkg/datapath/tunnel/tunnel.go'),

  // Masquerading
  { ...needs('bpf.masquerade', servesNodePorts, withReplacement, daemon), holdsIn: masqueradesOnlyWithNodePorts },
  needs('bpf.masquerade', not(masqueradesNothing), 'enableIPv4Masquerade: true', daemon),
  exits(
    'egressMasqueradeInterfaces',
    all(on('bpf.masquerade'), isOther('egressMasqueradeInterfaces')),
    'must be absent with bpf.masquerade',
    'remove egressMasqueradeInterfaces. eBPF masquerading uses the interfaces under devices',
    daemon,
  ),
  needs('ipMasqAgent.enabled', on('bpf.masquerade'), withMasquerade, daemon),
  needs('egressGateway.enabled', on('bpf.masquerade'), withMasquerade, 'pkg/egressgateway/manager.go'),
  exits(
    'installNoConntrackIptablesRules',
    all(on('installNoConntrackIptablesRules'), tunnels),
    'needs native routing',
    'remove installNoConntrackIptablesRules, or write routingMode: native and autoDirectNodeRoutes: true',
    main,
  ),
  needs('installNoConntrackIptablesRules', replacesKubeProxy, withReplacement, replacement),
  needs('installNoConntrackIptablesRules', any(on('bpf.masquerade'), masqueradesNothing), withMasquerade, replacement),

  // Services
  oneOf('loadBalancer.mode', ['snat', 'dsr', 'hybrid'], balancer),
  oneOf('loadBalancer.algorithm', ['random', 'maglev'], balancer),
  oneOf('maglev.tableSize', '251 509 1021 2039 4093 8191 16381 32749 65521 131071'.split(' '), 'pkg/maglev/maglev.go'),
  exits(
    'loadBalancer.mode',
    all(usesDsr, tunnels, not(all(is('tunnelProtocol', 'geneve'), is('loadBalancer.dsrDispatch', 'geneve')))),
    'needs native routing or Geneve for DSR',
    'write routingMode: native and autoDirectNodeRoutes: true, or remove loadBalancer.mode',
    replacement,
  ),
  needs(
    'loadBalancer.dsrDispatch',
    is('tunnelProtocol', 'geneve'),
    'tunnelProtocol: geneve',
    replacement,
    all(usesDsr, is('loadBalancer.dsrDispatch', 'geneve')),
  ),
  {
    ...exits(
      'bpf.lbModeAnnotation',
      all(on('bpf.lbModeAnnotation'), is('loadBalancer.mode', 'hybrid')),
      'must be off with the mode hybrid',
      'write loadBalancer.mode: dsr, or remove bpf.lbModeAnnotation',
      balancer,
    ),
    holdsIn: refusesModeAnnotationWithHybrid,
  },
  ...idleBesideKubeProxy('loadBalancer.mode', replacement, is('loadBalancer.mode', 'dsr', 'hybrid')),
  ...idleBesideKubeProxy('l2announcements.enabled', 'Documentation/network/l2-announcements.rst'),
  ...idleBesideKubeProxy('gatewayAPI.enabled', 'operator/pkg/gateway-api/cell.go'),
  ...idleBesideKubeProxy('ingressController.enabled', 'operator/pkg/ingress/cell.go'),

  // Speed
  needsBpfRouting('bandwidthManager.bbr', all(usesBbrInPods, asksForLegacyRouting), bandwidth),
  // The agent checks BBR before it falls back to legacy routing by itself, so then it does not exit.
  {
    ...needsBpfRouting('bandwidthManager.bbr', usesBbrInPods, bandwidth),
    level: 'warns',
    what: 'has no effect on pods without eBPF host routing',
  },
  idle(
    'bandwidthManager.bbr',
    all(on('bandwidthManager.bbr'), not(usesBbr)),
    'the bandwidth manager',
    'write bandwidthManager.enabled: true, or remove bandwidthManager.bbr',
    "the chart's cilium-configmap.yaml",
  ),
  ...['enableIPv4BIGTCP', 'enableIPv6BIGTCP'].flatMap((path) => [
    needsBpfRouting(path, on(path), bigTcp),
    exits(path, all(on(path), usesIpsec), 'must be off with IPsec', `remove ${path}`, bigTcp),
    {
      ...exits(path, all(on(path), tunnels), 'needs native routing', `remove ${path}`, bigTcp),
      holdsIn: refusesBigTcpInTunnel,
    },
  ]),

  // Encryption
  exits(
    'hostFirewall.enabled',
    all(on('hostFirewall.enabled'), usesIpsec),
    'must be off with IPsec',
    'write encryption.type: wireguard, or remove hostFirewall.enabled',
    daemon,
  ),
]
