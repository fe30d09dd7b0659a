/** Nodes and API of the clusters of history.ts. The simulator answers; only the marks of runbook.ts are added. */
import { randomUUID } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import type { KubeApi } from '../../../src/access/kube/api.ts'
import { KubeError, KubeUnreachableError } from '../../../src/access/kube/errors.ts'
import { readOnly } from '../../../src/access/nodes.ts'
import { UnreachableError } from '../../../src/access/ssh/errors.ts'
import type { Command, Node, Nodes, Outcome } from '../../../src/access/ssh/node.ts'
import { stateFolder } from '../../../src/access/ssh/state-folder.ts'
import type { Inventory } from '../../../src/inventory/schema.ts'
import { dryRequest, serve } from '../../simulator/api/requests.ts'
import { makeCluster } from '../../simulator/cluster/make.ts'
import { attemptFromOutside } from '../../simulator/cluster/reach.ts'
import type { ApiRequest, ClusterState, NodeState } from '../../simulator/cluster/state.ts'
import { runCommand } from '../../simulator/node/run-command.ts'
import { happen, type Present, presentOf } from './history.ts'

export { readOnlyKube } from '../../../src/access/kube/client.ts'

const bases: ClusterState[] = []
const baseOf = (agents: number): ClusterState => {
  bases[agents] ??= makeCluster({ servers: 1, agents, hostPort: false, flags: 'config' }, 1)
  return bases[agents]
}

type Simulated = Pick<Inventory, 'file' | 'nodes'>
const clusters = new Map<string, Simulated>()
const isSilent = (now: Present, name: string) => now.off?.includes(name) || Date.now() < (now.cutUntilMs ?? 0)
const exited = (code: number): Outcome => ({ kind: 'exited', code, stdout: '', stderr: '', durationMs: 1 })

async function mark({ file, nodes }: Simulated, name: string, command: string, connection: string): Promise<Outcome> {
  const now = presentOf(file)
  const key = `${name} ${command.split(' ').at(-1)}`
  if (command.startsWith('test ')) return exited(now.files[key] ? 0 : 1)
  const { changeMs, fault, lineMs = 0 } = now.nature
  const strikes = command === 'touch /run/mark-switch' && !now.isSpent ? fault : undefined
  const lock = now.files[`${name} ${stateFolder}/lock/owner`]
  happen(file, {
    change: { command, connection, pid: process.pid, lockPid: lock ? JSON.parse(lock.text).pid : null },
    ...(strikes !== 'fail' && { files: { [key]: command.startsWith('rm ') ? null : { text: '', mode: 0o644 } } }),
    ...(strikes && { isSpent: true }),
    ...(strikes === 'lose-node' && { off: [nodes.at(-1)?.name ?? ''] }),
    ...(strikes === 'lose-line' && { cutUntilMs: Date.now() + lineMs }),
  })
  if (strikes === 'fail') return exited(1)
  await sleep(changeMs)
  while (presentOf(file).hangs) await sleep(100)
  if (strikes !== 'lose-line' && !isSilent(presentOf(file), name)) return exited(0)
  return { kind: 'unknown', reason: 'the connection was lost', stdout: '', stderr: '', durationMs: changeMs }
}

async function run(cluster: Simulated, name: string, command: Command, connection: string): Promise<Outcome> {
  const now = presentOf(cluster.file)
  if (isSilent(now, name)) throw new UnreachableError(`${name}: no answer`, { host: name })
  const sent = { ...command, stdin: Buffer.from(command.stdin ?? '').toString() }
  const [, own] = /^# (.* \/run\/mark-\w+)\n/.exec(sent.stdin.slice(0, 100)) ?? []
  if (command.argv[0] === 'true') return exited(0)
  if (own !== undefined) return await mark(cluster, name, own, connection)
  const base = baseOf(cluster.nodes.length - 1)
  const node = { ...base.nodes[name], files: { ...base.nodes[name]?.files } } as NodeState
  for (const [key, file] of Object.entries(now.files)) {
    const [of, path = ''] = key.split(' ')
    if (of === name && file === null) delete node.files[path]
    if (of === name && file !== null) node.files[path] = file
  }
  const before = { ...node.files }
  const { tookMs, ...ended } = runCommand({ ...base, nodes: { ...base.nodes, [name]: node } }, node, sent)
  const changed = Object.keys({ ...before, ...node.files }).filter((path) => before[path] !== node.files[path])
  const files = Object.fromEntries(changed.map((path) => [`${name} ${path}`, node.files[path] ?? null]))
  if (changed.length > 0) happen(cluster.file, { files })
  return { kind: 'exited', ...ended, durationMs: tookMs }
}

export function openNodes(cluster: Simulated, { mode }: { mode: 'read' | 'write' }): Nodes {
  const connection = randomUUID()
  const openedMs = Date.now()
  clusters.set(connection, cluster)
  return {
    names: cluster.nodes.map(({ name }) => name),
    get(name) {
      const node: Node = {
        name,
        run: (command) => run(cluster, name, command, connection),
        connect: () => Promise.reject(new Error('the simulated API is not reached through the nodes')),
        reconnect: async () => undefined,
      }
      return Object.assign(mode === 'read' ? readOnly(node) : node, { connection })
    },
    async close() {
      clusters.delete(connection)
      happen(cluster.file, { openedMs })
    },
  }
}

export function openKube([server]: (Node & { connection: string })[]): KubeApi {
  const { file, nodes } = clusters.get(server?.connection ?? '') as Simulated
  const ask = async (request: ApiRequest) => {
    const now = presentOf(file)
    if (isSilent(now, 's1')) throw new KubeUnreachableError('the Kubernetes API does not answer on any server')
    const base = baseOf(nodes.length - 1)
    const key = 'Lease kube-system/cni-migrate'
    const objects = { ...base.objects, ...(now.lease && { [key]: now.lease }) } as ClusterState['objects']
    const answer = serve({ ...base, objects }, request)
    if (objects[key] !== (now.lease ?? undefined)) happen(file, { lease: objects[key] ?? null })
    if (answer.kind === 'kube-error' && answer.status !== 404) throw new KubeError(answer.status, answer.message)
    return Object(answer)
  }
  const within = (namespace?: string) => (namespace === undefined ? {} : { namespace })
  const used: Partial<KubeApi> = {
    list: async (kind, options) => (await ask({ verb: 'list', ...kind, ...options })).objects ?? [],
    get: async (kind, name, namespace) => (await ask({ verb: 'get', ...kind, name, ...within(namespace) })).object,
    create: async (object) => (await ask({ verb: 'create', object })).object,
    delete: async (kind, name, namespace) => void (await ask({ verb: 'delete', ...kind, name, ...within(namespace) })),
    dryRun: async (write) => void (await ask(dryRequest(write))),
    raw: (path) => ask({ verb: 'raw', path }),
    close: async () => undefined,
  }
  return used as KubeApi
}

export const tryTcp = async (address: string, port: number) => attemptFromOutside(baseOf(0), address, port)
