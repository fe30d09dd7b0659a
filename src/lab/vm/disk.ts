import { chmodSync, chownSync, copyFileSync, mkdirSync, rmSync } from 'node:fs'
import { mustRun } from '../../base/program.ts'
import { shellFile } from '../../base/shell-file.ts'
import { unpackerOf } from '../archives.ts'
import { nodeDir } from '../layout.ts'
import type { Machine } from '../machine.ts'
import { createOwnFolder } from '../node.ts'
import type { Kernel } from './kernel.ts'
import { diskSize, qemuUser, vmDir } from './qemu.ts'
import { writeSshConfig } from './ssh.ts'

const buildScript = shellFile(import.meta.url, './build-disk.sh')
const initrdScript = shellFile(import.meta.url, './initrd.sh')

/**
 * Makes a virtual machine of a node that has never run. K3s is unpacked and the archives are imported here, because
 * that takes an emulated node many minutes.
 */
export async function createDisk(machine: Machine, kernel: Kernel, archives: readonly string[]): Promise<void> {
  const [dir, vm] = [nodeDir(machine.lab, machine.name), vmDir(machine.lab, machine.name)]
  mkdirSync(vm)
  writeSshConfig(machine.lab, machine.name, machine.address)
  copyFileSync(kernel.image, `${vm}/kernel`)
  if (kernel.config !== undefined) {
    createOwnFolder(machine, '/boot')
    copyFileSync(kernel.config, `${dir}/upper/boot/config-${kernel.release}`)
  }
  const alone = ['unshare', '--mount', '--propagation', 'slave', '--net', '--pid', '--fork', '--kill-child'] as const
  const images = archives.flatMap((archive) => [unpackerOf(archive) ?? 'gzip', archive])
  const args = [machine.rootfs, dir, kernel.release, kernel.modules ?? '', diskSize, initrdScript, ...images]
  await mustRun([...alone, 'sh', '-eu', '-c', buildScript, 'build-disk', ...args])
  chmodSync(vm, 0o755)
  chmodSync(`${vm}/kernel`, 0o644)
  chownSync(`${vm}/disk`, qemuUser, qemuUser)
  for (const copied of ['scratch', 'rancher', 'upper/usr']) rmSync(`${dir}/${copied}`, { recursive: true })
}
