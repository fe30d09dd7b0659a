import { existsSync, readdirSync, readFileSync, rmdirSync, rmSync, writeFileSync } from 'node:fs'
import { mustRun, run } from '../base/program.ts'
import { ipv6Of, isNamespaceOf, macOf, namespaceOf, network, places } from './layout.ts'

const namespaces = '/run/netns'
/** This file exists if there was no /run/netns before the first lab. Then the last lab removes that folder again. */
const marker = `${places.state}/.made-run-netns`

async function addNamespace(name: string): Promise<void> {
  if (!existsSync(namespaces)) writeFileSync(marker, '')
  await mustRun(['ip', 'netns', 'add', name])
  await mustRun(['ip', '-n', name, 'link', 'set', 'lo', 'up'])
}

/**
 * Creates the lab's bridge and the operator's side, each in its own namespace. This machine's own network is not used.
 */
export async function createNetwork(lab: string, dualStack: boolean): Promise<void> {
  const bridge = namespaceOf(lab, 'bridge')
  await addNamespace(bridge)
  const gateway = `${network.gateway}/${network.prefixLength}`
  await mustRun(['ip', '-n', bridge, 'link', 'add', 'br0', 'type', 'bridge', 'stp_state', '0', 'forward_delay', '0'])
  await mustRun(['ip', '-n', bridge, 'address', 'add', gateway, 'dev', 'br0'])
  await mustRun(['ip', '-n', bridge, 'link', 'set', 'br0', 'up'])
  // Connections from a node to the internet fail at once instead of hanging.
  await mustRun(['ip', '-n', bridge, 'route', 'add', 'unreachable', 'default'])
  await mustRun(['ip', 'netns', 'exec', bridge, 'sysctl', '-q', '-w', 'net.ipv4.ip_forward=1'])
  // iptables of this namespace must not filter packets between nodes.
  const calls = ['iptables', 'ip6tables', 'arptables'].map((table) => `net.bridge.bridge-nf-call-${table}=0`)
  await mustRun(['ip', 'netns', 'exec', bridge, 'sysctl', '-q', '-w', ...calls])
  if (dualStack) await addIpv6(bridge, 'br0', network.gateway)
  await plug(lab, 'operator', network.operator, dualStack)
}

/** Creates the namespace of a node, with an eth0 that is connected to the lab's bridge. */
export async function plug(lab: string, node: string, address: string, dualStack: boolean): Promise<void> {
  const bridge = namespaceOf(lab, 'bridge')
  const own = namespaceOf(lab, node)
  await addNamespace(own)
  const peer = ['peer', 'name', node, 'netns', bridge]
  await mustRun(['ip', '-n', own, 'link', 'add', 'eth0', 'address', macOf(address), 'type', 'veth', ...peer])
  await mustRun(['ip', '-n', bridge, 'link', 'set', node, 'master', 'br0', 'up'])
  await mustRun(['ip', '-n', own, 'address', 'add', `${address}/${network.prefixLength}`, 'dev', 'eth0'])
  await mustRun(['ip', '-n', own, 'link', 'set', 'eth0', 'up'])
  await mustRun(['ip', '-n', own, 'route', 'add', 'default', 'via', network.gateway])
  if (!dualStack) return
  await addIpv6(own, 'eth0', address)
  await mustRun(['ip', '-n', own, 'route', 'add', 'default', 'via', ipv6Of(network.gateway)])
}

const addIpv6 = (namespace: string, link: string, address: string) =>
  mustRun(['ip', '-n', namespace, 'address', 'add', `${ipv6Of(address)}/64`, 'dev', link, 'nodad'])

/** Creates the tap device of a virtual machine on the lab's bridge. `user` may open it. */
export async function plugTap(lab: string, node: string, user: number): Promise<void> {
  const bridge = namespaceOf(lab, 'bridge')
  await mustRun(['ip', '-n', bridge, 'tuntap', 'add', node, 'mode', 'tap', 'user', String(user)])
  await mustRun(['ip', '-n', bridge, 'link', 'set', node, 'master', 'br0', 'up'])
}

/** Pulls the cable of a node that is on, or puts it back. */
export async function setCable(lab: string, node: string, state: 'up' | 'down'): Promise<void> {
  await mustRun(['ip', '-n', namespaceOf(lab, 'bridge'), 'link', 'set', node, state])
}

/** Removes the namespace of a node, with all its links, routes and rules, as a power failure does. */
export async function unplug(lab: string, node: string): Promise<void> {
  // The kernel cleans up a deleted namespace later, but the next link needs this one's name now.
  await run(['ip', '-n', namespaceOf(lab, 'bridge'), 'link', 'delete', node])
  if (existsSync(`${namespaces}/${namespaceOf(lab, node)}`)) {
    await mustRun(['ip', 'netns', 'delete', namespaceOf(lab, node)])
  }
}

export function namespacesOf(lab: string): string[] {
  return existsSync(namespaces) ? readdirSync(namespaces).filter((name) => isNamespaceOf(lab, name)) : []
}

/** Deletes all namespaces of the lab, and with the last lab also the folder that `ip netns` created. */
export async function removeNetwork(lab: string): Promise<void> {
  for (const name of namespacesOf(lab)) await mustRun(['ip', 'netns', 'delete', name])
  if (existsSync(marker) && readdirSync(namespaces).length === 0) {
    if (isMounted(namespaces)) await mustRun(['umount', namespaces])
    rmdirSync(namespaces)
    rmSync(marker)
  }
}

function isMounted(path: string): boolean {
  return readFileSync('/proc/self/mounts', 'utf8').includes(` ${path} `)
}
