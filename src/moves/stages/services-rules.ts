/** What stops working when Cilium serves Services, or serves them with other values. Pure. */

import { leasesStayRenewed } from '../../changes/load-balancer/leases.ts'
import { addressesToMove } from '../../changes/load-balancer/origin.ts'
import { releaseOf } from '../../changes/release/release-change.ts'
import { nodePortsSame } from '../../cluster/policies/node-ports.ts'
import { sameClients } from '../../cluster/policies/outside-clients.ts'
import { hasMove } from '../../cluster/values/ends.ts'
import { ciliumNodePorts, portsLeft } from '../../cluster/values/node-ports.ts'
import { isOn, type Values } from '../../cluster/values/paths.ts'
import { distributionOutlivesKubeProxy } from '../../cluster/values/topology.ts'
import type { Rule } from '../../model/rules/rule.ts'
import { about, newSince, orFine } from '../../model/steps/finding.ts'
import { hostPorts, hostPortsKept } from '../preflight/host-ports.ts'
import {
  affinityCheck,
  firewalldCheck,
  firewalldLetsCiliumServe,
  stickyServices,
} from '../preflight/kube-proxy-checks.ts'
import { limitsThatBegin, limitsWithoutKubeProxy, noLimit, noUser } from '../preflight/kube-proxy-limits.ts'
import { reachedDirectly, serviceLbBypassed } from '../preflight/local-addresses.ts'
import { nfsKept, nfsThroughServices } from '../preflight/volume-checks.ts'
import { runAtEnd, runSoFar } from './as-run.ts'
import { hangsConnections } from './settings.ts'
import { servesServices } from './stage.ts'
import { stagesOf } from './stages.ts'

export const stagesKeepServices: Rule = {
  checks: [
    about('stages-services', 'Cilium serves all that is served today'),
    noLimit,
    noUser,
    portsLeft,
    reachedDirectly,
    hostPortsKept,
  ],
  accepts: {
    'ceph-refused:NODE':
      "without kube-proxy, Ceph refuses Rook's monitors on that node, whose kernel is older than Linux 5.8",
    'clients-hidden:NAMESPACE/SERVICE':
      "that `Local` Service may see [ServiceLB's pod](traffic.md#without-kube-proxy) instead of its clients",
    'service-opens:NAMESPACE/SERVICE':
      "clients outside the cluster may get past that Service's policies as ServiceLB's pod",
    'outside-clients:NAMESPACE/SERVICE':
      "clients that a policy admits by `ipBlock` lose that Service behind ServiceLB's pod",
    'distribution-ends:NAMESPACE/SERVICE':
      'that Service [loses its `trafficDistribution` or topology hints](#affinity-kept)',
    'external-ip:NAMESPACE/SERVICE': "nodes or pods lose the Service's `externalIPs`",
    'large-datagrams:NAMESPACE/SERVICE':
      "with DSR, or through ServiceLB's pod, that Service [loses large UDP datagrams](traffic.md#with-dsr) from outside",
    'loopback-port:NAMESPACE/NAME':
      "a port stops answering on 127.0.0.1: a workload's host port before Linux 5.14, or a Service's NodePort outside your `nodePort.range`",
    'node-port-callers:NAMESPACE/NAME': "a policy cuts pods' calls of this Service's port on another node",
    'leases-lost': "Cilium's agents may be unable to renew the leases of so many Services",
  },
  about: ['applies-your-values'],
  step: 'stages-fit',
  reads: ['kube', 'k3s', 'unit', 'host', 'kernel', 'network', 'obstacles', 'installation'],
  when: (run) => servesServices(runAtEnd(run)),
  find(now, run, here) {
    const { inventory } = run
    const [start, end, { version }] = [runSoFar(now, run), runAtEnd(run), releaseOf(run)]
    const serving = { ...inventory, cilium: { ...inventory.cilium, kubeProxyReplacement: true } }
    const deadHostPorts = (values: Values) =>
      hostPorts(now, serving, ciliumNodePorts(values) ?? undefined).filter(({ level }) => level !== 'fine')
    if (run.effects.has('serves-services')) {
      const replacesServiceLb = isOn(end, 'l2announcements.enabled') && addressesToMove(run) === 'ServiceLB'
      return [
        ...limitsWithoutKubeProxy(now, end, version),
        ...distributionOutlivesKubeProxy(now, inventory, end),
        ...serviceLbBypassed(now, inventory.cilium, replacesServiceLb && !run.preset),
        ...deadHostPorts(end),
      ]
    }
    const found = [
      ...leasesStayRenewed(now, start, end),
      ...limitsThatBegin(now, start, end, version),
      ...newSince(deadHostPorts(start), deadHostPorts(end)),
    ]
    return orFine(found, here, 'the values add no limitation')
  },
  reason:
    'Cilium [serves Services differently](traffic.md#without-kube-proxy) from kube-proxy, and values such as DSR add limitations. Those that the installed values have already are not judged again.',
  remedy: 'Write the value that the finding names, change the Service, or keep kube-proxy.',
  restsOn: { source: 'Cilium v1.19.6, Documentation/network/kubernetes/kubeproxy-free.rst', report: 'cilium#44730' },
  examples: [{ fires: { values: { kubeProxyReplacement: true, nodePort: { range: '40000,30000' } } }, remedy: 'undo' }],
}

export const connectionsKept: Rule = {
  checks: [about('service-connections-kept', "the pods' open connections to Services go on")],
  accepts: { 'connections-hang': "the pods' open connections to Services hang" },
  about: ['applies-your-values'],
  step: 'stages-fit',
  reads: [],
  onlyAtStart: true,
  find: (_now, run, here) =>
    stagesOf(run).some(({ before, values }) => hangsConnections(before, values) && servesServices(values))
      ? here.harms(
          ['connections-hang'],
          "without socketLB.hostNamespaceOnly, the pods' open connections to Services hang, such as those to a database. Nothing resets them, so you must restart those pods",
          'write socketLB.hostNamespaceOnly: true in your values',
        )
      : [],
  reason:
    "An agent that begins to translate at the pods' sockets forgets how it has translated their open connections.",
  remedy: 'Write `socketLB.hostNamespaceOnly: true`.',
  restsOn: { seen: 'a stage that removed this value made the open connections of pods hang' },
  examples: [
    {
      fires: { values: { kubeProxyReplacement: true, socketLB: { hostNamespaceOnly: false } } },
      remedy: { 'values.socketLB.hostNamespaceOnly': true },
    },
  ],
}

export const clientsTolerateChange: Rule = {
  checks: [affinityCheck, firewalldCheck, nfsKept, sameClients],
  accepts: {
    'volume-hangs:NAMESPACE/CLAIM':
      "that volume's NFS or SMB mount hangs once its server's pod is replaced, because a kernel lacks the fix for cilium#21541",
  },
  about: ['serves-services', 'ends-tunnel', 'starts-tunnel'],
  step: 'stages-fit',
  reads: ['kube', 'host', 'firewall', 'obstacles'],
  find: (now, run) => [
    ...(run.effects.has('serves-services')
      ? [...firewalldLetsCiliumServe(now), ...nfsThroughServices(now), stickyServices(now)]
      : []),
    ...(hasMove(run) ? [] : nodePortsSame(now)),
  ],
  reason:
    "kube-proxy and Cilium do not know each other's sessions. Some kernels cannot mount a volume through Cilium's Services. Which client a policy sees behind a NodePort depends on the routing, and on who serves Services.",
  remedy: "Tell the users of these Services, update the kernel, or let pods use the Service's own name.",
  restsOn: { report: 'cilium#21541, cilium#35388' },
  examples: [
    {
      fires: { 'values.kubeProxyReplacement': true, 'kube.services.0.sticky': true },
      remedy: { 'kube.services.0.sticky': false },
    },
  ],
}
