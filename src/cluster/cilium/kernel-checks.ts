/** What this release of Cilium needs of each kernel. moves/preflight/kernel-checks.ts has what every release needs. Pure. */
import semver from 'semver'
import type { Finding } from '../../engine/model.ts'
import type { Inventory } from '../../inventory/schema.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { about, onEachNode, readAgain } from '../../model/steps/finding.ts'
import { minorOf, needsBtfForSockets, series } from './release-table.ts'
import { isAfterKnownSeries, isKernelEnough, linuxFor } from './releases.ts'

const architectures = ['x86_64', 'aarch64', 'arm64']

export const newEnough = about('kernel-version', 'the kernel is new enough for this release of Cilium')

/** @param instead how to get a release that runs on these kernels */
export function kernelVersion(facts: Facts, { cilium }: Inventory, instead?: string): Finding[] {
  const need = linuxFor(cilium.version)
  return onEachNode(facts, 'kernel', newEnough, ({ arch }, here, { host }) => {
    if (!architectures.includes(arch))
      return here.blocks(
        `the CPU architecture is ${arch}, and Cilium has images only for amd64 and arm64`,
        'this node cannot run Cilium: replace it, or remove it from the cluster',
      )
    const running = semver.coerce(host.kernel)
    if (running === null)
      return here.unknown(
        `the kernel's version "${host.kernel}" cannot be compared`,
        `make sure that the kernel is ${need.kernel} or later`,
      )
    if (!isKernelEnough(host.kernel, cilium.version))
      return here.blocks(
        `the kernel is ${host.kernel}. Cilium ${cilium.version} needs ${need.kernel} or later`,
        instead ? `update the kernel, or ${instead}` : 'update the kernel',
      )
    if (isAfterKnownSeries(cilium.version))
      return here.unsure(
        `the kernel is ${host.kernel}. migrate does not know what Cilium releases after ${minorOf(series[0].newest)} need`,
        `read "System Requirements" in the documentation of Cilium ${cilium.version}`,
      )
    return here.fine(`${host.kernel} on ${arch}`)
  })
}

interface BtfNeed {
  version: string
  /** What this release can't load without BTF. null: nothing, with these values. */
  cause: string | null
  /** The way out that needs no other kernel, if there is one. */
  instead: string | undefined
}

export const hasBtf = about('kernel-btf', 'the kernel has BTF')

export function kernelHasBtf(facts: Facts, { version, cause, instead }: BtfNeed): Finding[] {
  return onEachNode(facts, 'kernel', hasBtf, ({ btf }, here, { name }) => {
    if (btf === undefined)
      return cause ? here.unknown(`the saved facts of ${name} do not say whether its kernel has BTF`, readAgain) : []
    if (btf) return here.fine('in /sys/kernel/btf/vmlinux')
    const lacks = 'the kernel was built without CONFIG_DEBUG_INFO_BTF, like that of Raspberry Pi OS'
    const other = `boot ${name} with a kernel that has /sys/kernel/btf/vmlinux, such as Ubuntu's`
    return cause
      ? here.blocks(
          `${lacks}. Cilium ${version} needs BTF to load ${cause}`,
          instead ? `${instead}, or ${other}` : other,
        )
      : here.warns(
          `${lacks}. From ${needsBtfForSockets.first} on, Cilium needs BTF to replace kube-proxy`,
          `before you upgrade Cilium, ${other}`,
        )
  })
}
