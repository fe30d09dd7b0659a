import { existsSync } from 'node:fs'
import { hostKinds } from '../hosts/kinds.ts'
import { ipv6Of, macOf, network, nodeDir } from '../layout.ts'
import type { Machine } from '../machine.ts'

/** QEMU's user and group. Debian and systemd give this id to no account. */
export const qemuUser = 65_533
export const diskSize = '20G'
/** What initrd.sh writes to the console first. */
export const signOfLife = 'migrate-lab: the kernel runs'

/** Has `kernel`, `initrd` and `disk`. QEMU sees it as /vm. */
export const vmDir = (lab: string, node: string): string => `${nodeDir(lab, node)}/vm`
export const isVm = (lab: string, node: string): boolean => existsSync(vmDir(lab, node))
/** This file exists once KVM was found missing or broken. */
export const emulatedFile = (lab: string, node: string): string => `${vmDir(lab, node)}/emulated`
export const isEmulated = (lab: string, node: string): boolean => existsSync(emulatedFile(lab, node))

/** QEMU with a disk, a network card on the tap device of the node's name, and the console on its output. */
export function qemuCommand(
  { name, address, dualStack, host }: Pick<Machine, 'name' | 'address' | 'dualStack' | 'host'>,
  emulated: boolean,
): string[] {
  const kernelArguments = [
    'console=ttyS0 quiet',
    // They cost much under emulation, and protect only the guest.
    'mitigations=off init_on_alloc=0 cryptomgr.notests',
    // With random addresses, QEMU translates a program again at every start.
    // With precise timers, every short sleep of a Go program costs an interrupt.
    ...(emulated ? ['norandmaps highres=off'] : []),
    // firewalld needs longer than the usual 90 s.
    ...(emulated ? ['systemd.default_timeout_start_sec=600'] : []),
    // On a busy machine the timers seem broken.
    'no_timer_check tsc=reliable',
    // Its udev must not rename eth0.
    ...(host === undefined ? [] : ['net.ifnames=0', hostKinds[host].security.kernelArguments]),
    `lab_address=${address}/${network.prefixLength} lab_gateway=${network.gateway}`,
    ...(dualStack ? [`lab_address6=${ipv6Of(address)}/64 lab_gateway6=${ipv6Of(network.gateway)}`] : []),
  ]
  const options = [
    // Nehalem has x86-64-v2, but no AVX and no AES, which are slow to emulate.
    emulated ? ['-accel', 'tcg', '-cpu', 'Nehalem'] : ['-accel', 'kvm', '-cpu', 'host'],
    // One emulated CPU is too little for K3s, a run and Cilium's start together.
    ['-smp', '2', '-m', '3G'],
    ['-nodefaults', '-no-user-config', '-display', 'none', '-serial', 'stdio'],
    ['-sandbox', 'on,obsolete=deny,elevateprivileges=deny,spawn=deny'],
    ['-kernel', '/vm/kernel', '-initrd', '/vm/initrd', '-append', kernelArguments.join(' ')],
    // What the guest has flushed survives QEMU's end in this machine's cache.
    ['-drive', 'file=/vm/disk,format=raw,if=virtio,cache=unsafe'],
    ['-netdev', `tap,id=lab,ifname=${name},script=no,downscript=no`],
    ['-device', `virtio-net-pci,netdev=lab,mac=${macOf(address)},romfile=`],
    ['-device', 'virtio-rng-pci'],
  ]
  return ['qemu-system-x86_64', ...options.flat()]
}
