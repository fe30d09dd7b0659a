import { randomBytes } from 'node:crypto'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { FailedError } from '../base/errors.ts'
import { mustRun } from '../base/program.ts'
import { commandLine, quote } from '../base/quote.ts'
import { bindsOf, nodeOnNodes, ownCommand } from './application.ts'
import { type Component, components } from './components.ts'
import type { LabDatastore } from './datastores.ts'
import { hostKinds, trustedZone, uplinkFile } from './hosts/kinds.ts'
import { type K3sConfigPlace, k3sFiles } from './k3s-files.ts'
import { buildKit, isKit, type LabK3s } from './kit.ts'
import { labDir, type PlannedNode } from './layout.ts'
import { createNetwork } from './links.ts'
import type { Machine } from './machine.ts'
import { createMachine, hiddenPrograms, hostKeysOf, mustExecIn, powerOn } from './node.ts'
import type { OwnFile } from './own-file.ts'
import type { PodNetwork } from './pod-network.ts'
import { copyRealK3s, hasSysResource, type RealK3s } from './real-k3s.ts'
import type { Scenario } from './scenarios/scenario.ts'
import { sshConfigText } from './ssh-config.ts'
import { ciliumFrom, defaultCilium, type LabState, writeInventory } from './state.ts'
import { createDisk } from './vm/disk.ts'
import type { Kernel } from './vm/kernel.ts'
import { isEmulated, isVm } from './vm/qemu.ts'

/** What the nodes get. */
interface Installed extends PodNetwork {
  k3s: LabK3s
  k3sConfig?: K3sConfigPlace
  datastore: LabDatastore
  running: readonly Component[]
  /** Digests of the images in the archives. */
  digests: readonly string[]
  /** Of the nodes that are virtual machines. */
  kernels: ReadonlyMap<string, Kernel>
}

/** Makes the nodes and their network, with K3s installed but not started, and the files of the operator's side. */
export async function bootMachines(
  state: LabState,
  scenario: Scenario,
  options: Installed,
  say: (line: string) => void,
): Promise<void> {
  const { name, nodes } = state
  const { k3s } = options
  const dir = labDir(name)
  say(`creating ${nodes.map((node) => node.name).join(', ')} and the network between them`)
  const identityFile = `${dir}/id_ed25519`
  await mustRun(['ssh-keygen', '-q', '-t', 'ed25519', '-N', '', '-C', `lab ${name}`, '-f', identityFile])
  const authorizedKey = readFileSync(`${identityFile}.pub`, 'utf8')
  const sudoPassword = randomBytes(12).toString('base64url')
  writeFileSync(`${dir}/operatorpw.password`, `${sudoPassword}\n`, { mode: 0o600 })
  const token = randomBytes(16).toString('hex')
  if (!isKit(k3s) && !hasSysResource())
    say('this machine lacks CAP_SYS_RESOURCE: containerd and Cilium are configured to work without it')
  const built = isKit(k3s) ? await buildKit(k3s, `${dir}/built`, say) : []
  writeMigrate(dir)
  writeSsh(name, nodes)
  await createNetwork(name, state.dualStack === true)
  const since = performance.now()
  const machines = nodes.map((node) => ({ node, machine: machineOf(state, node) }))
  await Promise.all(
    machines.map(({ node, machine }) => {
      const files = [
        ...k3sOf(options, scenario, nodes, node, token),
        ...built,
        ...(scenario.files ?? []),
        ...hostFiles(machine, scenario),
      ]
      return createMachine(machine, nodes, authorizedKey, files)
    }),
  )
  const knownHosts = machines.flatMap(({ machine }) => hostKeysOf(machine))
  writeFileSync(`${dir}/known_hosts`, `${knownHosts.join('\n')}\n`, { mode: 0o600 })
  await Promise.all(
    machines.map(async ({ node, machine }) => {
      const kernel = options.kernels.get(node.name)
      if (!isKit(k3s)) await installOn(machine, k3s, kernel, say)
      await powerOn(machine)
      await finishMachine(state, node.name, sudoPassword, scenario.firewalls?.has(node.name) ?? true)
      if (isEmulated(name, node.name)) say(`${node.name} is emulated, and slow: KVM does not work on this machine`)
    }),
  )
  say(`all nodes answer SSH after ${((performance.now() - since) / 1000).toFixed(1)} s`)
  writeInventory(dir, name, nodes, ciliumOf(dir, options))
}

async function installOn(machine: Machine, k3s: RealK3s, kernel: Kernel | undefined, say: (line: string) => void) {
  if (kernel === undefined) return copyRealK3s(k3s, machine)
  say(`writing the disk of ${machine.name}, with K3s and its images`)
  copyRealK3s({ ...k3s, archives: [] }, machine)
  await createDisk(machine, kernel, k3s.archives)
  say(`waiting until ${machine.name} has booted Linux ${kernel.release}`)
}

const inPlace = { podCidr: 'keep' }

function ciliumOf(dir: string, { k3s, digests }: Installed): { version: string } {
  if (isKit(k3s)) return { version: k3s.cilium, ...(k3s.movesInPlace && inPlace) }
  if (k3s.chart === undefined) return { version: defaultCilium.version, ...inPlace }
  return { ...inPlace, ...ciliumFrom(dir, k3s.chart, { sysResource: hasSysResource(), imported: digests }) }
}

/** Puts this program on the operator's PATH as `migrate`. */
function writeMigrate(dir: string): void {
  mkdirSync(`${dir}/bin`)
  // A drill starts it hundreds of times, so its compiled code is kept.
  const program = commandLine(ownCommand())
  const text = `#!/bin/sh\nexport NODE_COMPILE_CACHE=${quote(`${dir}/compiled`)}\nexec ${program} "$@"\n`
  writeFileSync(`${dir}/bin/migrate`, text, { mode: 0o755 })
}

/** The `ssh` of the lab's shell knows the nodes, as an owner's does. `migrate init` asks it. */
function writeSsh(lab: string, nodes: readonly PlannedNode[]): void {
  const dir = labDir(lab)
  writeFileSync(`${dir}/ssh_config`, sshConfigText(lab, nodes))
  mkdirSync(`${dir}/shell`)
  writeFileSync(`${dir}/shell/ssh`, `#!/bin/sh\nexec /usr/bin/ssh -F ${quote(`${dir}/ssh_config`)} "$@"\n`, {
    mode: 0o755,
  })
}

export const machineOf = (state: LabState, node: PlannedNode): Machine => ({
  lab: state.name,
  name: node.name,
  address: node.address,
  dualStack: state.dualStack === true,
  rootfs: state.hosts?.[node.name]?.rootfs ?? state.rootfs,
  host: state.hosts?.[node.name]?.kind,
  binds: bindsOf(state.kit?.shares),
})

function hostFiles({ name, host, address, dualStack }: Machine, { firewalls }: Scenario): OwnFile[] {
  if (host === undefined) return []
  const trusted = firewalls?.get(name)
  return [uplinkFile(host, address, dualStack), ...(trusted === undefined ? [] : [trustedZone(trusted)])]
}

function k3sOf(
  options: Installed,
  scenario: Scenario,
  nodes: readonly PlannedNode[],
  node: PlannedNode,
  token: string,
): OwnFile[] {
  const off = components.filter((component) => !options.running.includes(component))
  const files = k3sFiles({
    node,
    firstServer: nodes[0]?.address ?? node.address,
    token,
    datastore: options.datastore,
    network: options,
    place: options.k3sConfig ?? 'default',
    // With a kit, CoreDNS is part of the workload.
    disable: isKit(options.k3s) ? [...off, 'coredns'] : off,
    ...(scenario.k3sFlags === undefined ? {} : { own: scenario.k3sFlags(node.name) }),
  })
  if (!isKit(options.k3s)) return files
  const { program, curl } = options.k3s
  const installed = (name: string, from: string) => ({
    path: `/usr/local/bin/${name}`,
    content: readFileSync(from),
    mode: 0o755,
  })
  return [...files, installed('k3s', program), ...(curl === undefined ? [] : [installed('curl', curl)])]
}

/** Settings that are easier to make with the node's own programs than in its files. */
async function finishMachine(state: LabState, node: string, sudoPassword: string, hasFirewall: boolean): Promise<void> {
  const inside = (argv: readonly [string, ...string[]], stdin = '') => mustExecIn(state.name, node, argv, stdin)
  await inside(['chpasswd'], `operatorpw:${sudoPassword}\n`)
  for (const name of ['kubectl', 'crictl', 'ctr']) await inside(['ln', '-s', 'k3s', `/usr/local/bin/${name}`])
  if (state.kit === undefined) {
    // A release of K3s brings its own, so few hosts have these.
    await inside(['mkdir', '-p', hiddenPrograms])
    await inside(['mv', '/usr/sbin/ipset', '/usr/sbin/conntrack', hiddenPrograms])
  }
  if (state.iptables === 'legacy') {
    for (const family of ['iptables', 'ip6tables']) {
      await inside(['update-alternatives', '--quiet', '--set', family, `/usr/sbin/${family}-legacy`])
    }
  }
  // After the choice of iptables, whose rules ufw writes.
  const host = state.hosts?.[node]
  if (host !== undefined && hasFirewall) await inside(hostKinds[host.kind].firewallOn)
  // A virtual machine would lose these in a power failure.
  if (isVm(state.name, node)) await inside(['sync'])
  if (state.kit === undefined) return
  await inside([nodeOnNodes, '--version']).catch(({ message }: Error) => {
    const hint = `This Node.js (${process.execPath}) needs libraries that Debian does not have by default. Use the Node.js that npm ci installs.`
    throw new FailedError(`${message}\n${hint}`)
  })
}
