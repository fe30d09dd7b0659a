/** Tries what tests with nodes need of this machine. User 0 is no proof: in a container, root may lack the capabilities. */
import { existsSync } from 'node:fs'
import { InputError, messageOf } from '../../src/base/errors.ts'
import { run } from '../../src/base/program.ts'
import { createCgroups, removeCgroups } from '../../src/lab/cgroups.ts'

/** Each runs in namespaces of its own, with programs that every Debian has. */
const trials = {
  'make namespaces': 'true',
  'mount file systems': 'mount -t tmpfs none /mnt && mount -t bpf none /mnt',
  'make device files': 'mount -t tmpfs none /mnt && mknod /mnt/null c 1 3',
  'configure a network': 'echo 1 > /proc/sys/net/ipv4/ip_forward',
  'use IPv6': 'echo 0 > /proc/sys/net/ipv6/conf/lo/disable_ipv6',
}

const refusal = (reason: string, advice: string) =>
  new InputError(`the tests with nodes can't run here: ${reason}`, {
    next: `${advice}\nNo test ran, and nothing was changed. npm test runs on any machine.`,
  })
const useAnother = 'Use a virtual machine with Debian or Ubuntu.'

/** @throws InputError with the reason, if this machine can't run them */
export async function probeMachine(): Promise<void> {
  if (process.platform !== 'linux') throw refusal('they need Linux', useAnother)
  if (process.getuid?.() !== 0) throw refusal('they need root', 'Put this before the command: sudo env "PATH=$PATH"')
  if (existsSync('/sys/fs/bpf/cilium'))
    throw refusal('this machine runs Cilium, and they remove its traces', useAnother)
  for (const [what, script] of Object.entries(trials)) {
    const { code, stderr } = await run([
      'unshare',
      '--mount',
      '--net',
      '--pid',
      '--fork',
      '--mount-proc',
      'sh',
      '-c',
      script,
    ])
    if (code !== 0) throw refusal(`root can't ${what} (${stderr.trim()})`, useAnother)
  }
  const lab = `probe${process.pid}`
  try {
    createCgroups(lab, 's1')
  } catch (error) {
    throw refusal(`root can't make cgroups (${messageOf(error)})`, useAnother)
  } finally {
    await removeCgroups(lab, 's1')
  }
}
