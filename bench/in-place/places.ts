import { readdirSync, readFileSync, statSync } from 'node:fs'
import { basename } from 'node:path'
import ipaddr from 'ipaddr.js'
import { z } from 'zod'
import { leaderOf } from '../../src/lab/node.ts'
import { type Pod, wholeJson } from './api.ts'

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

const resultSchema = z.object({
  cniArgs: z.array(z.tuple([z.string(), z.string()])),
  result: z.object({
    interfaces: z.array(z.object({ sandbox: z.string().optional() })),
    ips: z.tuple([z.object({ address: z.string() })], z.unknown()),
  }),
})

export interface Sandbox {
  name: string
  address: string
  /** Of its network namespace. */
  file: string
  /** When it got its network. */
  bornMs: number
}

/** The sandboxes whose network containerd has set up. That is before their containers start, and before the API has their addresses. */
export function sandboxesOf(lab: string, node: string): Sandbox[] {
  const root = `/proc/${leaderOf(lab, node)?.pid}/root`
  const folder = `${root}/var/lib/cni/results`
  return (orNothing(() => readdirSync(folder)) ?? []).flatMap((entry) => {
    const path = `${folder}/${entry}`
    const read = orNothing(() => ({ text: readFileSync(path, 'utf8'), bornMs: statSync(path).mtimeMs }))
    const cached = entry.endsWith('-eth0') && resultSchema.safeParse(wholeJson(read?.text ?? '')).data
    if (!read || !cached) return []
    const netns = cached.result.interfaces.find(({ sandbox }) => sandbox)?.sandbox ?? ''
    return {
      name: new Map(cached.cniArgs).get('K8S_POD_NAME') ?? '',
      address: cached.result.ips[0].address.replace(/\/.*/, ''),
      file: `${root}/run/netns/${basename(netns)}`,
      bornMs: read.bornMs,
    }
  })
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
