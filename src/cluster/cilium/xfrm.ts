import type { Rule } from '../../model/rules/rule.ts'
import { about, onEachNode } from '../../model/steps/finding.ts'
import { installAdvice } from '../host/programs.ts'
import { needsXfrmForDevices, needsXfrmForNeighbours } from './release-table.ts'

export const kernelHasXfrm: Rule = {
  checks: [about('kernel-xfrm', 'the kernel has XFRM_USER')],
  about: ['installs-cilium'],
  step: 'kernels-fit',
  reads: ['kernel', 'host'],
  when: ({ inventory: { cilium } }) => needsXfrmForDevices(cilium.version) || needsXfrmForNeighbours(cilium.version),
  find: (now, { inventory }, check) =>
    onEachNode(now, 'kernel', check, ({ xfrm, config }, here, node) => {
      if (xfrm !== false) return []
      const { name, host } = node
      const isModule = config?.options.XFRM_USER === 'm'
      return here.blocks(
        `${isModule ? 'the kernel module xfrm_user is not installed' : 'the kernel lacks CONFIG_XFRM_USER'}. Without it, the agent of Cilium ${inventory.cilium.version} exits, also without IPsec`,
        isModule && host.os.id === 'ubuntu'
          ? installAdvice(node, [`linux-modules-extra-${host.kernel}`])
          : `boot ${name} with a kernel that has CONFIG_XFRM_USER, and install its modules`,
      )
    }),
  reason:
    'Cilium lists this option only for IPsec. But its agent opens a netlink socket of that family when it starts, and exits with "protocol not supported". Only 1.17 and the later releases of 1.16 do without it.',
  remedy: 'Install the module `xfrm_user`, or boot a kernel that has the option.',
  restsOn: {
    report: 'cilium#36600, cilium#20901',
    source:
      'Cilium v1.19.6, pkg/datapath/neighbor/neighbor_reconciler.go and pkg/datapath/linux/route/reconciler/reconciler.go',
  },
  examples: [
    {
      fires: { 'a1.kernel.xfrm': false },
      remedy: { 'a1.kernel.xfrm': true },
      silent: { 'inventory.cilium.version': '1.17.18' },
    },
  ],
}
