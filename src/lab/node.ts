import { randomBytes } from 'node:crypto'
import {
  chmodSync,
  chownSync,
  closeSync,
  existsSync,
  mkdirSync,
  openSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs'
import { dirname } from 'node:path'
import { FailedError } from '../base/errors.ts'
import { type Ended, mustRun, type ProgramOptions, run, startInBackground } from '../base/program.ts'
import { shellFile } from '../base/shell-file.ts'
import { createCgroups, removeCgroups } from './cgroups.ts'
import { waitUntil } from './host.ts'
import { cgroupOf, namespaceOf, nodeDir } from './layout.ts'
import { plug, plugTap, unplug } from './links.ts'
import type { Machine } from './machine.ts'
import type { OwnFile } from './own-file.ts'
import { childrenOf, killProcesses, type ProcessId, readProcessId, textOrNone } from './processes.ts'
import { emulatedFile, isEmulated, isVm, qemuCommand, qemuUser, signOfLife } from './vm/qemu.ts'
import { hangUp, overSsh } from './vm/ssh.ts'

const bootScript = shellFile(import.meta.url, './boot.sh')
const jailScript = shellFile(import.meta.url, './vm/jail.sh')
const initScript = shellFile(import.meta.url, './init.sh')

/** Writes the files that each node has for itself: names, host keys, authorized keys, and `files`. Starts nothing. */
export async function createMachine(
  machine: Machine,
  hosts: readonly { name: string; address: string }[],
  authorizedKey: string,
  files: readonly OwnFile[],
): Promise<void> {
  const dir = nodeDir(machine.lab, machine.name)
  for (const folder of ['upper', 'work', 'root', 'rancher', 'faults']) createFolder(`${dir}/${folder}`)
  const etcHosts = [
    '127.0.0.1\tlocalhost',
    '::1\t\tlocalhost ip6-localhost ip6-loopback',
    ...hosts.map(({ name, address }) => `${address}\t${name}`),
  ]
  const own: OwnFile[] = [
    { path: '/usr/lib/migrate-lab/init', content: `${initScript}\n`, mode: 0o755 },
    { path: '/etc/hostname', content: `${machine.name}\n`, mode: 0o644 },
    { path: '/etc/machine-id', content: `${randomBytes(16).toString('hex')}\n`, mode: 0o444 },
    { path: '/etc/hosts', content: `${etcHosts.join('\n')}\n`, mode: 0o644 },
    { path: '/etc/resolv.conf', content: 'nameserver 192.168.77.1\n', mode: 0o644 },
    { path: '/root/.ssh/authorized_keys', content: authorizedKey, mode: 0o600 },
    { path: '/home/operator/.ssh/authorized_keys', content: authorizedKey, mode: 0o600, uid: 1000 },
    { path: '/home/operatorpw/.ssh/authorized_keys', content: authorizedKey, mode: 0o600, uid: 1001 },
  ]
  for (const file of [...own, ...files]) writeOwnFile(machine, file)
  createOwnFolder(machine, '/etc/ssh')
  await mustRun(['ssh-keygen', '-A', '-f', `${dir}/upper`])
}

/** Writes into the node's layer of the overlay file system. The node must be off. */
function writeOwnFile(machine: Machine, file: OwnFile): void {
  const upper = `${nodeDir(machine.lab, machine.name)}/upper`
  createOwnFolder(machine, dirname(file.path), file.uid)
  const path = `${upper}${file.path}`
  writeFileSync(path, file.content)
  chmodSync(path, file.mode)
  if (file.uid !== undefined) chownSync(path, file.uid, 100)
}

/**
 * Creates a folder in the node's layer. It hides the shared folder of that name, so it needs the same mode and owner.
 */
export function createOwnFolder(machine: Machine, path: string, uid?: number): void {
  const upper = `${nodeDir(machine.lab, machine.name)}/upper`
  let made = upper
  for (const part of path.split('/').filter(Boolean)) {
    made = `${made}/${part}`
    if (existsSync(made)) continue
    const secret = part === '.ssh' || made === `${upper}/root` || made.startsWith(`${upper}/home/operator`)
    createFolder(made, secret ? 0o700 : 0o755)
    if (uid !== undefined && made !== `${upper}/home`) chownSync(made, uid, 100)
  }
}

/** Sets the mode explicitly, because `mkdir` depends on the user's umask. */
function createFolder(path: string, mode = 0o755): void {
  mkdirSync(path, { recursive: true })
  chmodSync(path, mode)
}

/** The node's host keys, as lines for known_hosts. */
export function hostKeysOf(machine: Machine): string[] {
  return ['ed25519', 'ecdsa', 'rsa'].map((type) => {
    const file = `${nodeDir(machine.lab, machine.name)}/upper/etc/ssh/ssh_host_${type}_key.pub`
    const [kind, key] = readFileSync(file, 'utf8').split(' ')
    return `${machine.address} ${kind} ${key}`
  })
}

const pidFile = (lab: string, node: string) => `${nodeDir(lab, node)}/pid`

/** The node's systemd or QEMU, with its PID on this machine. undefined: the node is off, or has not started to boot. */
export function leaderOf(lab: string, node: string): ProcessId | undefined {
  const supervisor = readProcessId(pidFile(lab, node))
  return supervisor === undefined ? undefined : childrenOf(supervisor.pid).find(isPidOneInside)
}

/** systemd-nspawn has other, short-lived children too. Only the node's systemd has the PID 1 inside. */
function isPidOneInside(id: ProcessId): boolean {
  const [, pids] = /^NSpid:\s+(.*)$/m.exec(textOrNone(`/proc/${id.pid}/status`)) ?? []
  return pids?.split('\t').at(-1) === '1'
}

/** Connects a node to the network and boots it. Resolves when root can log in over SSH. */
export async function powerOn(machine: Machine): Promise<void> {
  const { lab, name } = machine
  if (readProcessId(pidFile(lab, name)) !== undefined) throw new FailedError(`${name} is already on`)
  // A node that shut itself down has left its network behind.
  await powerOff(lab, name)
  await (isVm(lab, name) ? bootVm(machine) : bootContainer(machine))
}

async function bootContainer(machine: Machine): Promise<void> {
  const { lab, name, address } = machine
  const dir = nodeDir(lab, name)
  await plug(lab, name, address, machine.dualStack)
  const binds = [
    '--bind=/dev/kmsg',
    // containerd uses overlays, and an overlay cannot be inside another one.
    `--bind=${dir}/rancher:/var/lib/rancher`,
    `--bind=${dir}/faults:/var/lib/migrate-lab/faults`,
    ...machine.binds.map(([from, to]) => `--bind-ro=${from}:${to}`),
  ]
  const nspawn = [
    'systemd-nspawn',
    '--quiet',
    '--register=no',
    '--keep-unit',
    '--private-users=no',
    '--capability=all',
    `--network-namespace-path=/run/netns/${namespaceOf(lab, name)}`,
    '--kill-signal=SIGRTMIN+3',
    '--resolv-conf=off',
    '--timezone=off',
    '--link-journal=no',
    '--console=pipe',
    `--hostname=${name}`,
    ...binds,
    '-M',
    cgroupOf(lab, name),
    '-D',
    `${dir}/root`,
    '/usr/lib/migrate-lab/init',
  ]
  // containerd needs system calls that systemd-nspawn forbids by default, such as bpf and keyctl.
  const waitFor = start(machine, bootScript, [machine.rootfs, dir, 'env', 'SYSTEMD_SECCOMP=0', ...nspawn])
  await waitFor('sshd to answer with its host key', 60_000, async () => {
    // /run/nologin exists until users may log in.
    const leader = leaderOf(lab, name)
    return leader !== undefined && !existsSync(`/proc/${leader.pid}/root/run/nologin`) && (await answersSsh(machine))
  })
}

async function bootVm(machine: Machine): Promise<void> {
  const { lab, name } = machine
  const startQemu = async (emulated: boolean, timeoutMs: number) => {
    await plugTap(lab, name, qemuUser)
    const inLab = ['nsenter', `--net=/run/netns/${namespaceOf(lab, 'bridge')}`, '--']
    const args = [nodeDir(lab, name), String(qemuUser), ...qemuCommand(machine, emulated)]
    const waitFor = start(machine, jailScript, args, inLab)
    await waitFor('the kernel to start', timeoutMs, () => consoleOf(machine).includes(signOfLife))
    return waitFor
  }
  // Inside another virtual machine, KVM may open and yet run no kernel.
  const mayHaveKvm = existsSync('/dev/kvm') && !isEmulated(lab, name)
  let waitFor = mayHaveKvm ? await startQemu(false, 30_000).catch(() => undefined) : undefined
  if (waitFor === undefined) {
    await powerOff(lab, name)
    writeFileSync(emulatedFile(lab, name), '')
    waitFor = await startQemu(true, 300_000)
  }
  const mayLogIn = async () => (await overSsh(lab, name, ['test', '!', '-e', '/run/nologin'], {})).code === 0
  await waitFor('sshd to let users in', 600_000, mayLogIn)
}

const consoleFile = ({ lab, name }: Machine) => `${nodeDir(lab, name)}/console.log`
const consoleOf = (machine: Machine) => textOrNone(consoleFile(machine))

/**
 * Runs `script` as the node's process, in a mount namespace of its own.
 * @param before a command that enters other namespaces
 * @returns a wait that fails as soon as that process ends
 */
function start(machine: Machine, script: string, args: readonly string[], before: readonly string[] = []): BootWait {
  const { lab, name } = machine
  const cgroups = createCgroups(lab, name)
  const own = [pidFile(lab, name), String(cgroups.length), ...cgroups]
  const unshare = ['unshare', '--mount', '--propagation', 'slave', 'sh', '-eu', '-c', script, 'sh', ...own, ...args]
  const console = openSync(consoleFile(machine), 'w', 0o600)
  let exitCode: number | undefined
  void startInBackground(['env', '-i', `PATH=${process.env.PATH}`, ...before, ...unshare], console).then(({ code }) => {
    exitCode = code
  })
  closeSync(console)
  // The cause of a panic stands before it.
  const lastLines = () =>
    consoleOf(machine)
      .replace(/(Kernel panic.*)[\s\S]*/, '$1')
      .split('\n')
      .slice(-5)
      .join('\n')
  return async (what, timeoutMs, isReady) => {
    const waitingFor = () => `${what} on ${name}. The end of ${consoleFile(machine)}:\n${lastLines()}`
    await waitUntil({ waitingFor, timeoutMs }, async () => {
      if (exitCode === undefined && !consoleOf(machine).includes('Kernel panic')) return (await isReady()) || undefined
      throw new FailedError(
        `${name} did not boot${exitCode === undefined ? '' : ` (exit code ${exitCode})`}:\n${lastLines()}`,
        {
          host: name,
          next: `Read ${consoleFile(machine)}.`,
        },
      )
    })
  }
}

type BootWait = (what: string, timeoutMs: number, isReady: () => Promise<boolean> | boolean) => Promise<void>

async function answersSsh(machine: Machine): Promise<boolean> {
  const scan = ['ssh-keyscan', '-T', '2', '-t', 'ed25519', machine.address]
  const { stdout } = await run(['nsenter', `--net=/run/netns/${namespaceOf(machine.lab, 'operator')}`, '--', ...scan])
  return stdout.trim() === hostKeysOf(machine)[0]
}

/**
 * Switches a node off as a power failure does: all processes end at once; /run, interfaces and rules are lost. Its files
 * stay, and a container also keeps writes that were not synced. Works on a node in any state.
 */
export async function powerOff(lab: string, node: string): Promise<void> {
  const kill = async () => {
    const supervisor = readProcessId(pidFile(lab, node))
    if (supervisor !== undefined) await killProcesses([...childrenOf(supervisor.pid), supervisor])
  }
  await hangUp(lab, node)
  await kill()
  await unplug(lab, node)
  // A node that had only begun to boot may have written its pid since. Without its network, none boots later.
  await kill()
  rmSync(pidFile(lab, node), { force: true })
  await removeCgroups(lab, node)
}

/** Programs that only `execIn` finds: K3s and SSH do not. */
export const hiddenPrograms = '/usr/lib/migrate-lab/hidden'
const insidePath = `/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:${hiddenPrograms}`

/** Runs a program on a node as root. Only a virtual machine needs SSH and its network for that. */
export async function execIn(
  lab: string,
  node: string,
  argv: readonly [string, ...string[]],
  options: Pick<ProgramOptions, 'stdin'> = {},
): Promise<Ended> {
  const leader = leaderOf(lab, node)
  if (leader === undefined) throw new FailedError(`${node} is off`, { host: node })
  const env = ['env', '-i', '--chdir=/', `PATH=${insidePath}`, 'HOME=/root', 'LANG=C.UTF-8']
  if (isVm(lab, node)) return await overSsh(lab, node, [...env, ...argv], options)
  const enter = [
    'nsenter',
    `--target=${leader.pid}`,
    '--mount',
    '--uts',
    '--ipc',
    '--net',
    '--pid',
    '--root',
    '--wd=/',
  ] as const
  return await run([...enter, '--', ...env, ...argv], options)
}

/** `execIn` for a program that must end with 0. @returns its output */
export async function mustExecIn(lab: string, node: string, argv: readonly [string, ...string[]], stdin = '') {
  const { code, stdout, stderr } = await execIn(lab, node, argv, { stdin })
  if (code === 0) return stdout
  throw new FailedError(`${node}: ${argv.join(' ')} failed with exit code ${code}: ${stderr.trim()}`)
}
