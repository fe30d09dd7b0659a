import { isIP } from 'node:net'
import { dirname } from 'node:path'
import { CoreV1Api, KubeConfig } from '@kubernetes/client-node'
import { asKubeError, openKube } from '../../access/kube/client.ts'
import { node as kubeNode } from '../../access/kube/objects.ts'
import { listOf } from '../../access/kube/read.ts'
import { openNodes } from '../../access/nodes.ts'
import { mustRun } from '../../access/ssh/run.ts'
import { createRedactor, type Secrets } from '../../access/ssh/secrets.ts'
import { connectTcp } from '../../access/tcp.ts'
import { FailedError, InputError, MigrateError } from '../../base/errors.ts'
import { resolveNode } from '../load.ts'
import { type ClusterNode, clusterNode } from './draft.ts'
import type { Host } from './hosts.ts'
import type { Source } from './source.ts'

interface Found {
  nodes: readonly ClusterNode[]
  hosts: readonly Host[]
}

interface Help {
  secrets: Secrets
  /** Gets what is waited for, and what could not be found out. */
  note(message: string): void
}

/**
 * Reads the nodes of a cluster from its API.
 * @throws MigrateError when no API answers
 */
export function findCluster(source: Source, help: Help): Promise<Found> {
  return source.kind === 'kubeconfig' ? withKubeconfig(source, help) : throughHosts(source.hosts, help)
}

async function withKubeconfig({ file, text }: { file: string; text: string }, { note }: Help): Promise<Found> {
  const config = new KubeConfig()
  const next = 'Name a server that ssh reaches instead: migrate init ADDRESS'
  try {
    config.loadFromString(text)
    config.makePathsAbsolute(dirname(file))
  } catch {
    // The parser's own message quotes the lines around the mistake, and may contain the private key.
    throw new InputError(
      `${file} is not a valid kubeconfig: each cluster needs a name and a server, each user a name, and each context a name and a cluster`,
      { next },
    )
  }
  const server = config.getCurrentCluster()?.server
  if (server === undefined)
    throw new InputError(`${file}: current-context names no context with a cluster of this file`, {
      next: `Choose one: kubectl --kubeconfig ${file} config use-context NAME`,
    })
  note(`asking the API at ${server}, the context ${config.getCurrentContext()} of ${file}`)
  try {
    const { items } = await config.makeApiClient(CoreV1Api).listNode()
    return { nodes: items.map((item) => clusterNode(kubeNode.parse(JSON.parse(JSON.stringify(item))))), hosts: [] }
  } catch (error) {
    throw new FailedError(asKubeError(error, `${file}: the API at ${server}`).message, { next }, error)
  }
}

/** Only K3s' servers have a kubeconfig, so hosts are asked until one has it. */
async function throughHosts(hosts: readonly Host[], help: Help): Promise<Found> {
  const failures: MigrateError[] = []
  for (const host of hosts) {
    try {
      const { nodes, addresses } = await ask(host, help)
      // Its address may be one that Kubernetes does not know, such as a name or a public address.
      const own = nodes.find((node) => node.addresses.some((address) => addresses.includes(address)))
      if (own === undefined) return { nodes, hosts }
      return { nodes, hosts: [{ ...host, name: own.name, address: await ownAddress(host, own) }, ...hosts] }
    } catch (error) {
      if (!(error instanceof MigrateError)) throw error
      failures.push(error)
      if (hosts.length > 1) help.note(error.message)
    }
  }
  const [first] = failures
  if (hosts.length === 1 && first?.context.next !== undefined) throw first
  const next =
    first?.context.next ??
    'Name a K3s server, because an agent cannot list the nodes. If K3s is still starting on that server, try again in a minute'
  if (hosts.length === 1 && first !== undefined) throw new FailedError(first.message, { next }, first)
  throw new FailedError(`none of ${hosts.length} hosts answered as a server of K3s`, { next })
}

/**
 * A virtual address moves to another server when K3s stops. So the node's own address is better, if ssh can reach it from here: a
 * public one may be the only way.
 */
async function ownAddress({ address, ssh }: Host, { addresses: [own] }: ClusterNode): Promise<string> {
  if (own === undefined || isIP(address) === 0 || ssh.proxyJump !== undefined) return address
  return (await connectTcp(own, ssh.port ?? 22)) === 'open' ? own : address
}

async function ask(host: Host, { secrets, note }: Help) {
  const name = host.name ?? host.address
  note(`asking ${name} for the nodes of the cluster`)
  const node = resolveNode({ ssh: {} }, { name, role: 'server', address: host.address, ssh: host.ssh }, process.cwd())
  const connections = openNodes({ nodes: [node] }, { secrets, redactor: createRedactor(), mode: 'read', note })
  const machine = connections.get(name)
  const kube = openKube([machine])
  try {
    const { stdout } = await mustRun(machine, { argv: ['ip', '-o', 'addr'], mode: 'read', timeoutMs: 30_000 })
    const found = await listOf(kube, { apiVersion: 'v1', kind: 'Node' }, kubeNode)
    return {
      nodes: found.map(clusterNode),
      addresses: [...stdout.matchAll(/inet6? ([^/\s]+)/g)].flatMap(([, address]) => address ?? []),
    }
  } finally {
    await kube.close()
    await connections.close('stays')
  }
}
