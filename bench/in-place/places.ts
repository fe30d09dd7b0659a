import { readdirSync, readFileSync } from 'node:fs'
import ipaddr from 'ipaddr.js'
import { leaderOf } from '../../src/lab/node.ts'
import type { Pod } from './api.ts'

/** Processes end, and nodes lose their power, while they are read. */
function orNothing<Value>(read: () => Value): Value | undefined {
  try {
    return read()
  } catch (error) {
    if (['ENOENT', 'ESRCH', 'EINVAL'].includes((error as NodeJS.ErrnoException).code ?? '')) return undefined
    throw error
  }
}

/** The file of a node's network namespace. It differs after each boot. undefined: the node is off. */
export function namespaceOfNode(lab: string, node: string): string | undefined {
  const leader = leaderOf(lab, node)
  return leader && `/proc/${leader.pid}/ns/net`
}

/** The file of a pod's network namespace: that of its pause process, which lives as long as the sandbox. */
export function namespaceOfPod(lab: string, { node, uid }: Pod): string | undefined {
  const proc = `/proc/${leaderOf(lab, node ?? '')?.pid}/root/proc`
  const read = (pid: string, file: string) => orNothing(() => readFileSync(`${proc}/${pid}/${file}`, 'utf8')) ?? ''
  const pause = orNothing(() => readdirSync(proc))
    ?.filter((name) => /^\d+$/.test(name))
    .findLast((pid) => read(pid, 'comm') === 'pause\n' && read(pid, 'cgroup').replaceAll('_', '-').includes(uid))
  return pause && `${proc}/${pause}/ns/net`
}

/** The node's own addresses, among them those that flannel and Cilium take from the pods' range. */
export function addressesOfNode(lab: string, node: string): string[] {
  const routes = orNothing(() => readFileSync(`/proc/${leaderOf(lab, node)?.pid}/net/fib_trie`, 'utf8')) ?? ''
  return [...routes.matchAll(/([\d.]+)\n(?: +\/.*\n)*? +\/32 (?:host|link) LOCAL/g)].map(([, address = '']) => address)
}

export function ipv6AddressesOfNode(lab: string, node: string): string[] {
  const lines = orNothing(() => readFileSync(`/proc/${leaderOf(lab, node)?.pid}/net/if_inet6`, 'utf8')) ?? ''
  return (lines.match(/^\w{32}/gm) ?? []).map((hex) => String(ipaddr.fromByteArray([...Buffer.from(hex, 'hex')])))
}
