/** Whether the values with which a move ends fit the nodes and the Services. Pure. */

import { asBeforeMove } from '../../cluster/cilium/before-move.ts'
import { kubeProxyRuns } from '../../cluster/k3s/service-flags.ts'
import { devicesFit, onAllAddresses, vlansReachable } from '../../cluster/values/device-checks.ts'
import { deviceKnown, mtuFits, mtuRight } from '../../cluster/values/mtu-checks.ts'
import { nodePortsFit, portsLeft } from '../../cluster/values/node-ports.ts'
import { policiesOff, policiesStayOn, stayOn } from '../../cluster/values/policies-off.ts'
import { cutsNothing, trafficNotCut } from '../../cluster/values/traffic-cut.ts'
import { breaksNoMove, valuesSafe } from '../../cluster/values/value-checks.ts'
import { ciliumValues } from '../../cluster/values/values.ts'
import { isBlocking } from '../../engine/model.ts'
import type { Rule } from '../../model/rules/rule.ts'
import { limitsWithoutKubeProxy, noLimit, noUser } from './kube-proxy-limits.ts'
import { reachedDirectly, serviceLbBypassed } from './local-addresses.ts'

export const interfacesFitMove: Rule = {
  checks: [deviceKnown, mtuRight, vlansReachable, onAllAddresses],
  accepts: {
    'node-ports:NODE/INTERFACE':
      'without kube-proxy, Services no longer answer on some or all addresses of this interface',
    'unmasqueraded:NETWORK': "this network sees the pods' own addresses, and needs a route to them",
  },
  about: ['switches-pods'],
  step: 'ranges-free',
  ...asBeforeMove(['kube', 'unit', 'k3s', 'host', 'network', 'kernel'], (now, { inventory }) => {
    const found = mtuFits(now, inventory)
    // Without the nodes' interfaces there are no values.
    return found.some(isBlocking) ? found : [...found, ...devicesFit(now, ciliumValues(inventory, now, 'enforcing'))]
  }),
  reason:
    "Left to itself, Cilium would take the smaller MTU of flannel's interface and keep it. So the move names the interface and the MTU. Cilium drops tagged frames of VLANs that it does not know, and serves Services only on its own interfaces.",
  remedy: 'Set `cilium.devices` and `cilium.mtu`.',
  restsOn: { source: 'Cilium v1.19.6, pkg/mtu/manager.go and pkg/datapath/tables/node_address.go' },
  examples: [{ fires: { 'inventory.cilium.mtu': 9_000 }, remedy: { 'inventory.cilium.mtu': 1_500 } }],
}

export const moveServesServices: Rule = {
  checks: [noLimit, portsLeft, noUser, reachedDirectly],
  accepts: {
    'external-ip:NAMESPACE/SERVICE': "nodes or pods lose the Service's `externalIPs`",
    'loopback-port:NAMESPACE/NAME': 'a host port or NodePort stops answering on 127.0.0.1',
    'clients-hidden:NAMESPACE/SERVICE': "that `Local` Service may see ServiceLB's pod instead of its clients",
    'service-opens:NAMESPACE/SERVICE': "clients outside may get past that Service's policies as ServiceLB's pod",
    'large-datagrams:NAMESPACE/SERVICE': 'that Service loses large UDP datagrams from outside',
  },
  about: ['switches-pods'],
  step: 'ranges-free',
  ...asBeforeMove(['kube', 'unit', 'k3s', 'host', 'network', 'kernel', 'obstacles'], (now, { inventory }) => {
    const { cilium } = inventory
    const values = mtuFits(now, inventory).some(isBlocking) ? {} : ciliumValues(inventory, now, 'enforcing')
    if (!values.kubeProxyReplacement) return []
    return cilium.kubeProxyReplacement && kubeProxyRuns(now)
      ? [...limitsWithoutKubeProxy(now, values, cilium.version), ...serviceLbBypassed(now, cilium)]
      : nodePortsFit(now, values)
  }),
  reason:
    'With `cilium.kubeProxyReplacement`, Cilium takes the packets of Services before kube-proxy does. [Some traffic](traffic.md#without-kube-proxy) then stops. The range of NodePorts must leave each node 1,000 ephemeral ports, and contain no host port. An SCTP Service can have no NodePort, and its `targetPort` must equal its `port`. A host port on a loopback address needs Linux 5.14. A connected UDP socket keeps sending to a pod that is gone, unless the kernel lets Cilium close sockets. Of these limits, only the range was tested.',
  remedy: 'Do what the finding says, or keep kube-proxy.',
  restsOn: { report: 'cilium#44730', source: 'Cilium v1.19.6, Documentation/network/kubernetes/kubeproxy-free.rst' },
  examples: [
    {
      in: 'restarts',
      fires: { 'inventory.cilium.kubeProxyReplacement': true, 'kube.services.5.localOnly': true },
      remedy: { 'inventory.cilium.kubeProxyReplacement': false },
    },
  ],
}

const inInventory = (): string => 'cilium.values in the inventory'

export const valuesFitMove: Rule = {
  checks: [breaksNoMove, cutsNothing, stayOn],
  accepts: { [policiesOff]: 'your Helm values turn NetworkPolicies off, as `policyAuditMode: true` does' },
  about: ['switches-pods'],
  step: 'installer-ready',
  ...asBeforeMove(['kube', 'unit', 'k3s'], (now, { inventory }) => [
    ...valuesSafe(inventory, now),
    // Only a stage can be undone alone, so no name accepts these values for the move itself.
    ...trafficNotCut(now, {}, inventory.cilium.values, inInventory).map(({ accept: _, ...finding }) => finding),
    ...policiesStayOn(now, {}, inventory.cilium.values, inInventory),
  ]),
  reason: '`cilium.values` override the values on which the move relies, and hold from the first agent on.',
  remedy: 'Remove the value. Most can go into the values file, which the run applies after the move.',
  restsOn: { own: 'the steps that install Cilium', report: 'cilium#25448' },
  examples: [{ fires: { 'inventory.cilium.values.cleanState': true }, remedy: 'undo' }],
}
