/** Whether the stages lead to the person's values on this cluster, and what they cut or open on the way. Pure. */

import { ciliumPodRange, k3sPodRange } from '../../cluster/cilium/kept-range.ts'
import { isMigrated } from '../../cluster/cilium/standing.ts'
import { firewallKept, firewallKeptAfterMove } from '../../cluster/firewall/checks.ts'
import { backendOf } from '../../cluster/flannel/network.ts'
import { kubeProxyRuns } from '../../cluster/k3s/service-flags.ts'
import { devicesFit, onAllAddresses, vlansReachable } from '../../cluster/values/device-checks.ts'
import { hasMove, isNative, ownValues, valuesAtEnd } from '../../cluster/values/ends.ts'
import { encryptionCheck, encryptionKept } from '../../cluster/values/like-flannel.ts'
import { nodesSparedAtEnd } from '../../cluster/values/node-addresses.ts'
import { isOn, isSameValue, type Values } from '../../cluster/values/paths.ts'
import { policiesStayOn, stayOn } from '../../cluster/values/policies-off.ts'
import { cutsNothing, trafficNotCut } from '../../cluster/values/traffic-cut.ts'
import { inForce } from '../../cluster/values/usual-defaults.ts'
import { alwaysDangerous, dangersIn, valueAt } from '../../cluster/values/value-checks.ts'
import type { Finding } from '../../engine/model.ts'
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'
import type { Rule } from '../../model/rules/rule.ts'
import type { PlanningContext } from '../../model/steps/declare.ts'
import { about, type Check, orFine } from '../../model/steps/finding.ts'
import { isUnderway, runAtEnd, runAtStart, runSoFar, valuesSoFar, whereIs, yourValues } from './as-run.ts'

/** Up to 1.18, Cilium can serve them beside kube-proxy. */
const servesHostPorts = (values: Values): boolean =>
  ['kubeProxyReplacement', 'hostPort.enabled'].some((path) => isOn(values, path)) ||
  valueAt(values, 'cni.chainingMode') === 'portmap'

const hasHostPort = ({ hostNetwork, hostPorts }: Facts['kube']['pods'][number]): boolean =>
  !hostNetwork && hostPorts.length > 0

function unreachable(context: PlanningContext, check: Check): Finding[] {
  const { inventory, facts } = context
  const [own, start, end] = [ownValues(context), runAtStart(context), runAtEnd(context)]
  const blocks = (path: string, why: string, fix: string) =>
    check.blocks(`${whereIs(context, path)}: ${path} is ${JSON.stringify(inForce(end, path))}. ${why}`, fix)
  const changes = (path: string) => !isSameValue(inForce(start, path), inForce(end, path))
  const write = (path: string) => `write ${path}: ${JSON.stringify(inForce(start, path))} there`
  const orMove = (podCidr: string) =>
    isMigrated(facts) ? '' : `. Or set cilium.podCidr in the inventory to ${podCidr}`

  const [list, mask] = ['ipam.operator.clusterPoolIPv4PodCIDRList', 'ipam.operator.clusterPoolIPv4MaskSize']
  const range = ciliumPodRange(facts, inventory.cilium.move)
  const pools = [valueAt(end, list) ?? range].flat()
  const usesPool = inForce(start, 'ipam.mode') === 'cluster-pool'
  const addresses = () => {
    // Only a range that the file's own pool agrees with: the next plan would advise against any other.
    const [pool] = [valueAt(own, list) ?? 'a free range'].flat()
    const restarting = pool === k3sPodRange(facts) ? '' : orMove(`${pool}, which restarts every pod`)
    const instead = inventory.cilium.move.kind === 'in-place' ? restarting : orMove('keep')
    if (changes('ipam.mode'))
      return blocks(
        'ipam.mode',
        'Running pods keep their addresses only if that value stays the same',
        write('ipam.mode') + instead,
      )
    if (!pools.includes(range))
      return blocks(
        list,
        `The pods have addresses of ${range}`,
        `write [${range}] there${orMove(pools.includes(k3sPodRange(facts)) ? 'keep, and write ipam.mode: kubernetes' : `${pools[0]}, which restarts every pod`)}`,
      )
    return usesPool && changes(mask) && blocks(mask, 'Each node has its part of the pod range already', write(mask))
  }

  const port = Number(start.tunnelPort ?? 8472)
  const hasVxlan = (values: typeof start) => !isNative(values) && inForce(values, 'tunnelProtocol') === 'vxlan'
  const identities = 'A change of this value gives every pod another identity, and policies drop its packets meanwhile'
  const found = [
    addresses(),
    changes('bpf.datapathMode') &&
      blocks('bpf.datapathMode', 'Running pods keep the kind of interface that they have', 'remove the line'),
    isOn(start, 'ipv6.enabled') &&
      !isOn(end, 'ipv6.enabled') &&
      blocks('ipv6.enabled', 'The pods have IPv6 addresses', 'remove the line'),
    isNative(end) &&
      isOn(start, 'autoDirectNodeRoutes') &&
      backendOf(facts) === 'host-gw' &&
      changes('autoDirectNodeRoutes') &&
      ![start, end].every((values) => isOn(values, 'bgpControlPlane.enabled')) &&
      blocks('autoDirectNodeRoutes', 'No node would have routes to the pods of the others', 'write true there'),
    ...['cluster.name', 'cluster.id'].filter(changes).map((path) => blocks(path, identities, write(path))),
    !isOn(end, 'kubeProxyReplacement') &&
      (isOn(own, 'kubeProxyReplacement') || !kubeProxyRuns(facts)) &&
      blocks(
        'kubeProxyReplacement',
        'K3s runs without kube-proxy, so nothing would serve Services',
        'write true there',
      ),
    servesHostPorts(start) &&
      !servesHostPorts(end) &&
      facts.kube.pods.some(hasHostPort) &&
      blocks(
        'cni.chainingMode',
        'Beside kube-proxy, only portmap serves host ports and ServiceLB',
        'write portmap there',
      ),
    hasVxlan(start) &&
      hasVxlan(end) &&
      Number(end.tunnelPort || 8472) !== port &&
      blocks(
        'tunnelPort',
        `The tunnel runs on port ${port}, and nodes with different ports don't reach each other`,
        'remove the line',
      ),
    hasVxlan(start) &&
      port !== inventory.cilium.tunnelPort &&
      check.blocks(`Cilium's tunnel runs on port ${port}`, `set cilium.tunnelPort in the inventory to ${port}`),
    ...dangersIn(own, alwaysDangerous, check, (path) => `remove ${path} from ${whereIs(context, path)}`),
  ].filter((one) => one !== false)
  return orFine(found, check, 'yes')
}

export const valuesReachable: Rule = {
  checks: [about('values-reachable', 'your values can be applied to a running cluster')],
  about: yourValues,
  step: 'stages-fit',
  reads: ['kube', 'k3s', 'unit', 'installation'],
  when: ({ preset }) => preset === undefined,
  onlyAtStart: true,
  find: (now, run, here) => [...unreachable(run, here), ...nodesSparedAtEnd(now, run.inventory.cilium, runAtEnd(run))],
  reason:
    "Running pods keep their addresses, their kind of interface and their identities. So the values that decide those cannot change, nor can the tunnel's port. Something must also go on serving Services and host ports.",
  remedy: 'Write the value that the cluster has.',
  restsOn: { source: 'Cilium v1.19.6, Documentation/network/concepts/ipam/index.rst', report: 'cilium#44430' },
  examples: [{ in: 'stages', fires: { 'values.cluster.id': 7 }, remedy: { 'values.cluster': undefined } }],
}

export const stagesKeepEncryption: Rule = {
  checks: [encryptionCheck],
  about: yourValues,
  step: 'stages-fit',
  reads: [],
  onlyAtStart: true,
  find: (_now, run) => encryptionKept(run, runAtStart(run), runAtEnd(run), (path) => whereIs(run, path)),
  reason: "Only Cilium's tunnel through its WireGuard encrypts all that flannel's WireGuard did.",
  remedy: 'Keep the tunnel and WireGuard. To accept clear text, set `cilium.allowClearText: true` in the inventory.',
  restsOn: { source: 'Cilium v1.19.6, Documentation/security/network/encryption-wireguard.rst' },
  examples: [
    {
      in: 'routing',
      fires: {
        'installed.encryption': { enabled: true, type: 'wireguard' },
        'kube.cilium.config.enable-wireguard': 'true',
      },
      remedy: { 'inventory.cilium.allowClearText': true },
    },
  ],
}

export const stagesKeepPolicies: Rule = {
  checks: [
    about('stages-policies', 'the stages neither switch policies off nor drop what passes today'),
    stayOn,
    cutsNothing,
  ],
  accepts: {
    'policies-off': 'your Helm values turn NetworkPolicies off, as `policyAuditMode: true` does',
    'default-deny': 'a stage sets `policyEnforcementMode: always`, so pods lose all traffic that no policy allows',
    'host-firewall':
      "a stage turns on `hostFirewall.enabled`, which drops replies on the nodes' open connections, also of SSH and etcd",
  },
  about: ['applies-your-values'],
  step: 'stages-fit',
  reads: ['kube', 'k3s', 'unit'],
  find(now, run, here) {
    const placeOf = (path: string) => whereIs(run, path)
    const opened = policiesStayOn(now, runSoFar(now, run), runAtEnd(run), placeOf)
    return orFine([...opened, ...trafficNotCut(now, valuesSoFar(now, run), valuesAtEnd(run), placeOf)], here, 'yes')
  },
  reason:
    'A few values change what Cilium enforces for every pod or node, also under `extraConfig`, `extraArgs` or `extraEnv`.',
  remedy: 'Remove that value.',
  restsOn: { source: 'Cilium v1.19.6, Documentation/security/policy-creation.rst', report: 'cilium#25448' },
  examples: [{ in: 'stages', fires: { 'values.policyEnforcementMode': 'always' }, remedy: 'undo' }],
}

export const stagesKeepFirewalls: Rule = {
  checks: [about('stages-firewalls', "the nodes' firewalls work as before in every stage")],
  accepts: {
    'firewall-rule:RULE': "this rule of a host's firewall stops working in a stage, or begins to drop pods' packets",
  },
  about: ['applies-your-values', 'repairs-routing'],
  step: 'stages-fit',
  reads: ['kube', 'k3s', 'unit', 'host', 'network', 'firewall', 'netfilter'],
  find(now, run, here) {
    const hasTunnel = ({ network }: NodeFacts) => network.links.some(({ name }) => name === 'cilium_vxlan')
    // After a change that stopped half-way, the tunnel's port is no news.
    if (run.effects.has('repairs-routing') && Object.values(now.nodes).some(hasTunnel))
      return here.fine('a node has the tunnel')
    const kept = hasMove(run) && run.made.length === 0 ? firewallKeptAfterMove : firewallKept
    return kept(now, run.inventory, runSoFar(now, run), runAtEnd(run))
  },
  reason:
    'Without kube-proxy, with eBPF host routing or with another routing mode, packets take other ways through a node, and [pass other rules](../firewalls.md).',
  remedy: 'Run the commands that the finding prints, or do without that value.',
  restsOn: { own: 'src/cluster/firewall/datapath.ts' },
  examples: [{ in: 'to-tunnel', fires: { 'installed.routingMode': 'native' }, remedy: 'undo' }],
}

export const stagesKeepDevices: Rule = {
  checks: [about('stages-devices', "the nodes' interfaces stay in use in every stage"), vlansReachable, onAllAddresses],
  accepts: {
    'node-ports:NODE/INTERFACE':
      'without kube-proxy, NodePorts, host ports or the addresses of Services no longer answer on some or all addresses of this interface',
    'unmasqueraded:NETWORK': "this network sees the pods' own addresses, because Cilium does not use its interface",
  },
  about: [...yourValues, 'repairs-routing'],
  step: 'stages-fit',
  reads: ['kube', 'k3s', 'unit', 'host', 'network'],
  when: ({ made, effects }) => made.length === 0 || effects.has('applies-your-values'),
  find(now, run, here) {
    const installed = hasMove(run) && !isUnderway(now, run) ? undefined : runSoFar(now, run)
    const endsKubeProxy = run.effects.has('serves-services') && kubeProxyRuns(run.facts)
    return orFine(devicesFit(now, runAtEnd(run), installed, endsKubeProxy), here, 'yes')
  },
  reason:
    'Cilium serves Services only on its devices, and drops the tagged frames of other VLANs there. What the installed values cut off already only warns. NodePorts and host ports answer on one IPv4 and one IPv6 address of each device, unless `nodePort.addresses` lists ranges of both families.',
  remedy: 'Add the interface to `devices`, or write `bpf.vlanBypass` or `nodePort.addresses` as the finding says.',
  restsOn: { source: 'Cilium v1.19.6, pkg/datapath/linux/devices_controller.go' },
  examples: [{ in: 'stages', fires: { values: { kubeProxyReplacement: true, devices: ['eth9'] } }, remedy: 'undo' }],
}
