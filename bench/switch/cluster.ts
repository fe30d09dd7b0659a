/** Nodes that are namespaces, each with sshd, the keeper and an uptime of its own. */
import { spawn } from 'node:child_process'
import { readFileSync, renameSync, writeFileSync } from 'node:fs'
import { createInterface } from 'node:readline'
import type { KubeApi } from '../../src/access/kube/api.ts'
import { openNodes } from '../../src/access/nodes.ts'
import { openBuilds } from '../../src/access/program/builds.ts'
import { createRedactor } from '../../src/access/ssh/secrets.ts'
import { mustRun, runInTerminal } from '../../src/base/program.ts'
import type { TaskContext } from '../../src/engine/model.ts'
import { installMissing, requireRoot } from '../../src/lab/host.ts'
import type { World } from '../../src/model/steps/world.ts'
import type { Layout } from '../../src/moves/in-place/layout.ts'
import { systemClock } from '../../src/run/connections.ts'

const here = import.meta.dirname
const keys = '/mnt'
const lan = '192.168.255.254'
/** Each way. Every second node is near, and the others are up to so far. */
export const longestDelayMs = 100

export const task: TaskContext = {
  runId: 'bench',
  signal: AbortSignal.timeout(1_800_000),
  remainingMs: () => 600_000,
  say: (line) => console.error(line),
  note: async (_key, message) => console.error(message),
}

const packages = [
  ['openssh-server', '/usr/sbin/sshd'],
  ['iproute2', '/usr/sbin/tc|/sbin/tc'],
  ['iptables', '/usr/sbin/iptables-nft|/sbin/iptables-nft'],
  ['conntrack', '/usr/sbin/conntrack|/sbin/conntrack'],
  ['curl', '/usr/bin/curl'],
  ['openssl', '/usr/bin/openssl'],
  ['python3', '/usr/bin/python3'],
] as const

/** Starts this benchmark again, as the first process of new namespaces: nothing outlasts it, and the machine's network is not touched. */
export async function inOwnNamespaces(): Promise<void> {
  // It ignores signals unless it asks for them.
  for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => process.exit(1))
  if (process.pid === 1) return
  requireRoot()
  await installMissing(packages, 'the nodes of this benchmark run them', console.log)
  await openBuilds(console.error)(process.arch === 'x64' ? 'amd64' : 'arm64')
  const spaces = ['--net', '--mount', '--pid', '--fork', '--kill-child', '--mount-proc']
  process.exit(await runInTerminal(['unshare', ...spaces, process.execPath, ...process.argv.slice(1)]))
}

/** Starts a program that answers in lines. */
function start(program: string, ...args: (string | number)[]) {
  const child = spawn(program, args.map(String), { stdio: ['pipe', 'pipe', 'inherit'] })
  const lines = createInterface(child.stdout)[Symbol.asyncIterator]()
  async function line(): Promise<string> {
    const { done, value } = await lines.next()
    if (done) throw new Error(`${program} has ended`)
    return value
  }
  return { child, line }
}

const rangeOf = (at: number) => `10.${40 + (at >> 8)}.${at & 255}.0/24`
const hostIn = (range: string, host: number) => range.replace('0/24', String(host))

function decide(object: unknown): void {
  writeFileSync(`${keys}/next`, JSON.stringify(object))
  renameSync(`${keys}/next`, `${keys}/decision`)
}

/** @param ranges how many nodes' routes each node has, its own included */
export async function makeCluster(count: number, ranges: number) {
  const prepare = `mount -t tmpfs none ${keys} && cd ${keys}
    ip link set lo up && ip link add lan type bridge && ip link set lan up && ip address add ${lan}/16 dev lan
    ssh-keygen -q -t ed25519 -N '' -f ssh
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=api -addext subjectAltName=IP:${lan} -keyout tls.key -out tls.crt`
  await mustRun(['sh', '-ec', prepare])
  decide({ data: { network: 'flannel' } })
  const places = []
  for (let at = 0; at < count; at++) {
    const [name, address, own] = [`n${at}`, `192.168.${1 + (at >> 7)}.${1 + (at & 127)}`, rangeOf(at)]
    const others = Array.from({ length: ranges - 1 }, (_none, after) => rangeOf((at + 1 + after) % ranges))
    const layout: Layout = { own, others, cluster: '10.40.0.0/13', mtu: 1450, pluginFolder: '/opt/cni/bin' }
    const spaces = ['--net', '--mount', '--time', '--boottime', at * 1_000]
    const node = start('unshare', ...spaces, 'sh', `${here}/node.sh`, name, address, own, lan, keys)
    await node.line()
    const delayMs = at % 2 === 0 ? 0 : longestDelayMs / (1 + ((at >> 1) % 4))
    places.push({ name, address, layout, pid: node.child.pid, delayMs, port: 20_000 + at })
  }
  const relays = places.flatMap(({ port, address, delayMs }) => (delayMs > 0 ? [`${port},${address},${delayMs}`] : []))
  await start(process.execPath, `${here}/lan.ts`, keys, ...relays).line()

  const hostKey = readFileSync(`${keys}/ssh.pub`, 'utf8').split(' ', 2).join(' ')
  const ssh = { user: 'root', identityFile: `${keys}/ssh`, configFile: '/dev/null', hostKey }
  const inventory = {
    nodes: places.map(({ name, address, port, delayMs }) =>
      delayMs > 0 ? { name, address: '127.0.0.1', ssh: { ...ssh, port } } : { name, address, ssh },
    ),
  }
  const secrets = { ask: () => Promise.reject(new Error('no key here has a passphrase')) }
  const nodes = openNodes(inventory, { secrets, redactor: createRedactor(), mode: 'write' })
  const kube: Partial<Record<keyof KubeApi, unknown>> = {
    get: async () => ({}),
    patch: async (_kind: unknown, _name: string, _namespace: string, patch: unknown) => decide(patch),
  }
  // A switch uses no more of the world than this.
  const world = { inventory, nodes, kube, clock: systemClock } as unknown as World
  await Promise.all(nodes.names.map((name) => nodes.get(name).reconnect()))

  const watched = places.map(({ pid, layout: { own, others } }) => [
    pid,
    hostIn(own, 9),
    hostIn(others.at(-1) ?? own, 200),
  ])
  const observer = start('python3', `${here}/observer.py`, ...watched.map(String))
  /** The ms from the first route that `work` changes on any node to the last. */
  async function spreadMs(work: () => Promise<unknown>): Promise<number> {
    observer.child.stdin.write('\n')
    await observer.line()
    await work()
    return Number(await observer.line())
  }
  return { world, places, spreadMs }
}
