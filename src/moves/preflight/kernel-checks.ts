import { installAdvice } from '../../cluster/host/programs.ts'
import { proxiedPolicies, proxyLostNames, redirectsByNetfilter } from '../../cluster/policies/proxy-users.ts'
import type { Finding } from '../../engine/model.ts'
import type { Inventory } from '../../inventory/schema.ts'
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'
import { about, firstFew, onEachNode } from '../../model/steps/finding.ts'

/** Without these, no agent starts, or no packet gets through the tunnel. */
const essential = [
  'BPF',
  'BPF_SYSCALL',
  'NET_CLS_BPF',
  'NET_CLS_ACT',
  'NET_SCH_INGRESS',
  'CGROUPS',
  'CGROUP_BPF',
  'VXLAN',
  'FIB_RULES',
]
/** Cilium masquerades with iptables here, and kube-proxy stays. */
const masquerading = ['NETFILTER_XT_SET', 'IP_SET', 'IP_SET_HASH_IP', 'NETFILTER_XT_MATCH_COMMENT']
/** For policies on layer 7 and with DNS names. */
const proxy = [
  'NETFILTER_XT_TARGET_TPROXY',
  'NETFILTER_XT_TARGET_MARK',
  'NETFILTER_XT_TARGET_CT',
  'NETFILTER_XT_MATCH_MARK',
  'NETFILTER_XT_MATCH_SOCKET',
]

const options = (names: readonly string[]) => names.map((name) => `CONFIG_${name}`).join(', ')

/** Ubuntu keeps some modules in a package of their own. Elsewhere they usually went with an upgrade of the kernel's package. */
function modulesAdvice(node: NodeFacts): string {
  const { os, kernel } = node.host
  if (os.id === 'ubuntu')
    return installAdvice(node, [`linux-modules-extra-${kernel.endsWith('-raspi') ? 'raspi' : '$(uname -r)'}`])
  return `if the kernel was upgraded, reboot ${node.name}. Otherwise install the package with the modules of ${kernel}`
}

export const hasOptions = about('kernel-options', 'the kernel has the options that Cilium uses')

export function kernelOptions(facts: Facts, hasTunnel: boolean): Finding[] {
  const isUsed = (name: string) => name.toUpperCase() !== 'VXLAN' || hasTunnel
  return onEachNode(facts, 'kernel', hasOptions, ({ config, ...kernel }, here, node) => {
    const missingModules = kernel.missingModules.filter(isUsed)
    if (missingModules.length > 0)
      return here.blocks(`these kernel modules are not installed: ${missingModules.join(', ')}`, modulesAdvice(node))
    if (config === null)
      return here.unknown(
        "the kernel's configuration is neither in /proc/config.gz nor in /boot nor in /lib/modules",
        'run "modprobe configs", or copy the file config-$(uname -r) to /boot',
      )
    const without = (names: readonly string[]) => names.filter((name) => config.options[name] === undefined)
    const missing = without([...essential, ...masquerading].filter(isUsed))
    const fix = 'use a kernel that was built with these options'
    if (missing.length > 0) return here.blocks(`the kernel lacks ${options(missing)}, according to ${config.file}`, fix)
    const forProxy = options(without(proxy))
    if (forProxy === '') return here.fine(`according to ${config.file}`)
    const cut = redirectsByNetfilter(facts) ? [] : proxiedPolicies(facts, [node.name])
    return cut.length === 0
      ? here.warns(`the kernel lacks ${forProxy}. Policies on layer 7 and with DNS names will not work`, fix)
      : here.harms(
          proxyLostNames(cut),
          `the kernel lacks ${forProxy}, so pods lose what these policies allow on layer 7 or by DNS name: ${firstFew(cut)}`,
          fix,
        )
  })
}

export const hasBpfMount = about('bpf-filesystem', 'the BPF file system is mounted')

export function bpfMounted(facts: Facts): Finding[] {
  return onEachNode(facts, 'kernel', hasBpfMount, ({ mounts }, here) =>
    mounts.some(({ type, path }) => type === 'bpf' && path === '/sys/fs/bpf')
      ? here.fine('at /sys/fs/bpf')
      : here.blocks(
          'no BPF file system is mounted at /sys/fs/bpf',
          "mount it now and at every boot: echo 'bpffs /sys/fs/bpf bpf defaults 0 0' >> /etc/fstab && mount /sys/fs/bpf",
        ),
  )
}

export const sparesPackets = about('reverse-path-filter', "reverse path filtering does not drop Cilium's packets")

export function rpFilter(facts: Facts, { cilium }: Inventory): Finding[] {
  const isByHand = [cilium.wanted?.values, cilium.values].some((one) => Object(one?.sysctlfix).enabled === false)
  return onEachNode(facts, 'kernel', sparesPackets, (kernel, here, node) => {
    if (kernel.lateRpFilter.length > 0)
      return here.blocks(
        `${firstFew(kernel.lateRpFilter)} sets rp_filter and is read after Cilium's 99-zzz-override_cilium.conf`,
        'rename the file so that it sorts before 99-zzz',
      )
    const strict = ['all', 'default'].filter((which) => kernel.sysctls[`net.ipv4.conf.${which}.rp_filter`] === '1')
    const settings = strict.map((which) => `net.ipv4.conf.${which}.rp_filter`).join(' and ')
    if (!kernel.sysctlWritable && (strict.length > 0 || !isByHand))
      return strict.length > 0
        ? here.blocks(
            `${settings} is 1 (strict), and Cilium cannot change it, because /etc/sysctl.d is read-only`,
            "set net.ipv4.conf.*.rp_filter to 0 in the system's own configuration",
          )
        : here.warns(
            '/etc/sysctl.d is read-only, so Cilium cannot keep systemd from setting rp_filter on new interfaces',
            'set net.ipv4.conf.*.rp_filter to 0 yourself, and sysctlfix.enabled to false under cilium.values in the inventory',
          )
    // An interface filters by the higher of `all` and its own value, which it has from `default`. Cilium sets only `all`.
    if (strict.includes('all') && kernel.sysctls['net.ipv4.conf.default.rp_filter'] === '0')
      return here.harms(
        [`source-filter-off:${node.name}`],
        'only net.ipv4.conf.all.rp_filter makes this node drop packets with a forged source, and Cilium sets that to 0',
        'set it for each interface instead: put net.ipv4.conf.default.rp_filter=1 and net.ipv4.conf.*.rp_filter=1 into a file in /etc/sysctl.d, and run: sysctl --system',
      )
    return here.fine(
      strict.length > 0
        ? 'rp_filter is strict now, and Cilium turns it off for its own interfaces'
        : 'rp_filter is not strict',
    )
  })
}
