/**
 * What an agent refuses or ignores. The rules get the values as the chart hands them on (agent-flags.ts). Each
 * source is a file of github.com/cilium/cilium, read at 1.19.4, and on the main branch where 1.16 and 1.18 left it and
 * two months after 1.19 did.
 */

import {
  masqueradesInBpfByDefault,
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

export const usesBbr = (values: Values): boolean =>
  isOn(values, 'bandwidthManager.enabled') && isOn(values, 'bandwidthManager.bbr')

const main = 'daemon/cmd/daemon_main.go'
const daemon = 'daemon/cmd/daemon.go'
const options = 'pkg/option/config.go'
const replacement = 'kube_proxy_replacement.go'
const balancer = 'pkg/loadbalancer/config.go'
const bandwidth = 'pkg/datapath/linux/bandwidth/bandwidth.go'
const bigTcp = 'pkg/datapath/linux/bigtcp/bigtcp.go'
const withReplacement = 'kubeProxyReplacement: true'
const withMasquerade = 'bpf.masquerade: true'
const withBpfRouting = `${withReplacement}, ${withMasquerade} and bpf.hostLegacyRouting: false`
const withNativeRouting = 'routingMode: native and autoDirectNodeRoutes: true'

/** Of the problems of one key, the first is reported. */
export function agentProblems(values: Values, version: string): Problem[] {
  const on = (path: string) => isOn(values, path)
  const is = (path: string, ...words: string[]) => words.includes(String(valueAt(values, path)))
  /** An empty text leaves the default. */
  const isSet = (path: string) => !is(path, 'undefined', 'null', '')

  const replacesKubeProxy = on('kubeProxyReplacement')
  /** In older releases, this part of the replacement can be had alone. */
  const hasNodePorts = replacesKubeProxy || on('nodePort.enabled')
  const servesNodePorts = servesNodePortsAlone(version) ? hasNodePorts : replacesKubeProxy
  const tunnels = !is('routingMode', 'native')
  const masquerades =
    !is('enableIPv4Masquerade', 'false') || (on('ipv6.enabled') && !is('enableIPv6Masquerade', 'false'))
  const masqueradesInIptables = masquerades && !on('bpf.masquerade')
  const routesInBpf = replacesKubeProxy && !masqueradesInIptables && !on('bpf.hostLegacyRouting')
  const usesIpsec = on('encryption.enabled') && !is('encryption.type', 'wireguard')

  const problems: Problem[] = []
  const exits = (path: string, what: string, instead: string, source: string) =>
    problems.push({ path, level: 'blocks', what: `${what}, or Cilium's agent exits (${source})`, instead })
  const warns = (path: string, what: string, other: string, source: string) =>
    problems.push({ path, level: 'warns', what: `${what} (${source})`, instead: `write ${other}, or remove ${path}` })
  function needs(path: string, isMet: boolean, other: string, source: string, isUsed = on(path)): void {
    if (isUsed && !isMet) exits(path, `needs ${other.split(':')[0]}`, `write ${other}, or remove ${path}`, source)
  }
  function oneOf(path: string, words: string[], source: string): void {
    if (isSet(path) && !is(path, ...words))
      exits(path, `must be one of ${words.join(', ')}`, `write one of these, or remove ${path}`, source)
  }
  function idleBesideKubeProxy(path: string, source: string, isUsed = on(path)): void {
    if (isUsed && !servesNodePorts)
      warns(path, "does nothing without kube-proxy's replacement", withReplacement, source)
  }
  const lacksBpfRouting = (path: string, source: string) =>
    exits(path, 'needs eBPF host routing', `write ${withBpfRouting}, or remove ${path}`, source)

  // Routing
  if (on('autoDirectNodeRoutes') && tunnels)
    exits(
      'autoDirectNodeRoutes',
      'needs native routing',
      'write routingMode: native, or remove autoDirectNodeRoutes',
      main,
    )
  needs('directRoutingSkipUnreachable', on('autoDirectNodeRoutes'), 'autoDirectNodeRoutes: true', options)
  oneOf('routingMode', ['tunnel', 'native'], options)
  oneOf('tunnelProtocol', ['vxlan', 'geneve'], 'pkg/datapath/tunnel/tunnel.go')

  // Masquerading
  if (masqueradesOnlyWithNodePorts(version)) needs('bpf.masquerade', hasNodePorts, withReplacement, daemon)
  if (!masqueradesInBpfByDefault(version)) {
    needs('bpf.masquerade', masquerades, 'enableIPv4Masquerade: true', daemon)
    if (on('bpf.masquerade') && isSet('egressMasqueradeInterfaces')) {
      const instead = 'remove egressMasqueradeInterfaces. eBPF masquerading uses the interfaces under devices'
      exits('egressMasqueradeInterfaces', 'must be absent with bpf.masquerade', instead, daemon)
    }
  }
  needs('ipMasqAgent.enabled', on('bpf.masquerade'), withMasquerade, daemon)
  needs('egressGateway.enabled', on('bpf.masquerade'), withMasquerade, 'pkg/egressgateway/manager.go')
  const noConntrack = 'installNoConntrackIptablesRules'
  if (on(noConntrack) && tunnels)
    exits(noConntrack, 'needs native routing', `remove ${noConntrack}, or write ${withNativeRouting}`, main)
  needs(noConntrack, replacesKubeProxy, withReplacement, replacement)
  needs(noConntrack, !masqueradesInIptables, withMasquerade, replacement)

  // Services
  const [mode, dispatch] = ['loadBalancer.mode', 'loadBalancer.dsrDispatch']
  oneOf(mode, ['snat', 'dsr', 'hybrid'], balancer)
  oneOf('loadBalancer.algorithm', ['random', 'maglev'], balancer)
  oneOf('maglev.tableSize', '251 509 1021 2039 4093 8191 16381 32749 65521 131071'.split(' '), 'pkg/maglev/maglev.go')
  if (replacesKubeProxy && is(mode, 'dsr', 'hybrid')) {
    const hasGeneve = is('tunnelProtocol', 'geneve')
    if (tunnels && !(hasGeneve && is(dispatch, 'geneve')))
      exits(
        mode,
        'needs native routing or Geneve for DSR',
        `write ${withNativeRouting}, or remove ${mode}`,
        replacement,
      )
    needs(dispatch, hasGeneve, 'tunnelProtocol: geneve', replacement, is(dispatch, 'geneve'))
  }
  if (refusesModeAnnotationWithHybrid(version) && on('bpf.lbModeAnnotation') && is(mode, 'hybrid')) {
    const instead = 'write loadBalancer.mode: dsr, or remove bpf.lbModeAnnotation'
    exits('bpf.lbModeAnnotation', 'must be off with the mode hybrid', instead, balancer)
  }
  idleBesideKubeProxy(mode, replacement, is(mode, 'dsr', 'hybrid'))
  idleBesideKubeProxy('l2announcements.enabled', 'Documentation/network/l2-announcements.rst')
  idleBesideKubeProxy('gatewayAPI.enabled', 'operator/pkg/gateway-api/cell.go')
  idleBesideKubeProxy('ingressController.enabled', 'operator/pkg/ingress/cell.go')

  // Speed
  const bbr = 'bandwidthManager.bbr'
  if (usesBbr(values) && !on('bandwidthManager.bbrHostNamespaceOnly') && !routesInBpf) {
    // The agent checks BBR before it falls back to legacy routing by itself, so then it does not exit.
    if (on('bpf.hostLegacyRouting')) lacksBpfRouting(bbr, bandwidth)
    warns(bbr, 'has no effect on pods without eBPF host routing', withBpfRouting, bandwidth)
  }
  if (on(bbr) && !usesBbr(values)) {
    const source = "the chart's cilium-configmap.yaml"
    warns(bbr, 'does nothing without the bandwidth manager', 'bandwidthManager.enabled: true', source)
  }
  for (const path of ['enableIPv4BIGTCP', 'enableIPv6BIGTCP'].filter(on)) {
    if (!routesInBpf) lacksBpfRouting(path, bigTcp)
    if (usesIpsec) exits(path, 'must be off with IPsec', `remove ${path}`, bigTcp)
    if (tunnels && refusesBigTcpInTunnel(version)) exits(path, 'needs native routing', `remove ${path}`, bigTcp)
  }

  // Encryption
  if (on('hostFirewall.enabled') && usesIpsec) {
    const instead = 'write encryption.type: wireguard, or remove hostFirewall.enabled'
    exits('hostFirewall.enabled', 'must be off with IPsec', instead, daemon)
  }
  return problems
}
