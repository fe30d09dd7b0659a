import { InputError } from '../../base/errors.ts'
import { installMissing } from '../host.ts'
import { isKit } from '../kit.ts'
import { isDebianKernel, kernelsOfNodes, type VmChoice } from './choice.ts'
import { ensureKernel, type Kernel, readKernel } from './kernel.ts'

export const vmPackages = [
  ['qemu-system-x86', '/usr/bin/qemu-system-x86_64'],
  ['e2fsprogs', '/usr/sbin/mke2fs|/sbin/mke2fs'],
  ['cpio', '/usr/bin/cpio|/bin/cpio'],
] as const

/**
 * Refuses what can't work, before anything is downloaded.
 * @returns the name or file of each virtual machine's kernel
 * @throws InputError
 */
export function checkVms(choice: VmChoice | undefined, nodes: readonly { name: string }[], k3s: object): VmChoice {
  if (choice === undefined) return new Map()
  const kernels = kernelsOfNodes(choice, nodes)
  // The nodes get Debian for this machine's CPU.
  if (process.arch !== 'x64')
    throw new InputError(`--vm needs x86-64, and this machine is ${process.arch}`, { next: 'Run it without --vm.' })
  if (isKit(k3s)) {
    throw new InputError(
      '--vm needs a real K3s: the stand-in that imitates K3s runs from shared folders, which a virtual machine does not get',
      {
        next: 'Use --k3s stable, or leave out --vm.',
      },
    )
  }
  for (const named of new Set(kernels.values())) if (!isDebianKernel(named)) readKernel(named)
  return kernels
}

/** Installs QEMU if there are virtual machines, and gets the kernel of each. */
export async function prepareVms(vms: VmChoice, say: (line: string) => void): Promise<Map<string, Kernel>> {
  if (vms.size > 0) await installMissing(vmPackages, 'they build and run virtual machines', say)
  const kernels = new Map<string, Kernel>()
  for (const [node, named] of vms) kernels.set(node, await ensureKernel(named, say))
  return kernels
}
