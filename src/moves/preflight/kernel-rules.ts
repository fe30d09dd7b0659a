/** What Cilium needs of the nodes' kernels, and what it changes there. */
import { takeReleaseWithout } from '../../changes/release/other-release.ts'
import { hasBtf, kernelHasBtf, kernelVersion, newEnough } from '../../cluster/cilium/kernel-checks.ts'
import { ipv6StaysOff, staysOff } from '../../cluster/firewall/ipv6-off.ts'
import { backendOf } from '../../cluster/flannel/network.ts'
import { btfNeededAtEnd } from '../../cluster/values/btf.ts'
import type { Rule } from '../../model/rules/rule.ts'
import { bpfMounted, hasBpfMount, hasOptions, kernelOptions, rpFilter, sparesPackets } from './kernel-checks.ts'

export const kernelsFit: Rule = {
  checks: [newEnough, hasOptions, hasBtf, hasBpfMount],
  accepts: {
    'proxy-unreachable:NAMESPACE/NAME':
      'pods lose what this policy of Cilium allows on layer 7 or by DNS name, because a kernel lacks the options for that',
  },
  about: ['installs-cilium'],
  step: 'kernels-fit',
  reads: ['unit', 'k3s', 'host', 'kernel', 'kube'],
  onlyAtStart: true,
  find(now, { inventory }) {
    const { cilium } = inventory
    // Every release that it names runs on these kernels.
    const instead = takeReleaseWithout((release) => release === cilium.version, now, cilium)
    return [
      ...kernelVersion(now, inventory, instead),
      ...kernelOptions(now, backendOf(now) !== 'host-gw'),
      ...kernelHasBtf(now, { version: cilium.version, cause: btfNeededAtEnd(now, cilium), instead }),
      ...bpfMounted(now),
    ]
  },
  reason:
    "If Cilium's agent can't load its eBPF programs, no pod starts on its node. Without `/sys/fs/bpf` on the host, the agent's maps end with its pod, and a restart can cut the node off.",
  remedy: 'Boot a kernel that fits, install its modules, or choose [an older release of Cilium](../versions.md).',
  restsOn: { report: 'cilium#28755', source: 'Cilium v1.19.6, Documentation/operations/system_requirements.rst' },
  examples: [
    { fires: { 'a1.host.kernel': '5.4.0-200-generic' }, remedy: { 'a1.host.kernel': '5.15.0-130-generic' } },
    { fires: { 'a1.kernel.mounts': [] }, remedy: { 'a1.kernel.mounts+': { type: 'bpf', path: '/sys/fs/bpf' } } },
  ],
}

export const sysctlsFit: Rule = {
  checks: [sparesPackets, staysOff],
  accepts: {
    'source-filter-off:NODE':
      'that node, which drops forged sources only by `net.ipv4.conf.all.rp_filter`, stops doing so',
    'ipv6-on:NODE/INTERFACE': 'Cilium switches IPv6 on for that interface, where you have switched it off',
  },
  about: ['installs-cilium'],
  step: 'kernels-fit',
  reads: ['unit', 'k3s', 'network', 'kernel'],
  find: (now, { inventory }) => [...rpFilter(now, inventory), ...ipv6StaysOff(now)],
  reason:
    "Strict reverse path filtering drops Cilium's packets. So Cilium turns it off for `all` and for its own interfaces, in a file of `/etc/sysctl.d` that loses to one that sorts later. With an IPv6 pod range, it also switches IPv6 on for every interface.",
  remedy: 'Set `rp_filter` for each interface, in a file that sorts before `99-zzz`. Drop IPv6 in the firewall.',
  restsOn: {
    report: 'cilium#10645, cilium#20072',
    source: 'Cilium v1.19.6, tools/sysctlfix/main.go and pkg/datapath/loader/base.go',
  },
  examples: [
    {
      fires: { 'a1.kernel.sysctls': { 'net.ipv4.conf.all.rp_filter': '1' } },
      remedy: { 'a1.kernel.sysctls': { 'net.ipv4.conf.default.rp_filter': '1' } },
    },
  ],
}
