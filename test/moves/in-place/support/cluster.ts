/** Two nodes, a machine outside that has the API server, and the commands of a run in their order. */
import { execFileSync } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { buildSync } from 'esbuild'
import { afterAll, beforeAll, describe, expect } from 'vitest'
import { mustRun } from '../../../../src/base/program.ts'
import { makeHost, standin, support } from './host.ts'
import { lanAddress, makeNode, type TestNode } from './node.ts'
import { startPod } from './pods.ts'

/** Prints what the keeper does only after a switch. Its rule for flannel's chain comes last. */
const keeperHasToDo = {
  cilium: `[ -e /var/lib/cni-migrate/handover/strict ] || exit 0
    ls /sys/class/net/cni0/brif | grep ^lxc || :
    iptables -t nat -S FLANNEL-POSTRTG 1 | grep -v cni-migrate || :`,
  flannel: "iptables-save | grep -E '^-A (KUBE-ROUTER|FLANNEL|FORWARD).*cni-migrate' || :",
}

let built: string

function build() {
  built = mkdtempSync(join(tmpdir(), 'handover-'))
  const make = (command: string, ...args: string[]) => execFileSync(command, args, { cwd: built, stdio: 'pipe' })
  make(`${standin}/build.sh`, built)
  make('clang', '-O2', '-o', 'killer', `${support}/killer.c`)
  // Node would strip their types at each start, which takes longer than the rest of it.
  buildSync({
    entryPoints: ['agent', 'api-server', 'peer'].map((name) => `${support}/${name}.ts`),
    bundle: true,
    platform: 'node',
    format: 'esm',
    outdir: built,
    outExtension: { '.js': '.mjs' },
  })
  for (const name of ['server', 'kubelet'])
    make(
      'openssl',
      ...`req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=${name}`.split(' '),
      ...`-addext subjectAltName=IP:${lanAddress} -keyout ${name}.key -out ${name}.crt`.split(' '),
    )
}

export function describeOnNodes(title: string, tests: () => void) {
  // Some start thousands of programs one after the other, and a busy machine lets each wait.
  describe(title, { timeout: 300_000 }, () => {
    beforeAll(build, 60_000)
    afterAll(() => rmSync(built, { recursive: true }))
    tests()
  })
}

/** Waits for what a keeper does by itself. */
export const eventually = <T>(look: () => T) => expect.poll(look, { interval: 50 })

async function makeLan() {
  const host = await makeHost(built)
  await host.sh(`ip link add lan up type bridge && ip address add ${lanAddress}/24 dev lan`)
  let peer: ReturnType<typeof host.start> | undefined
  return {
    ...host,
    name: 'outside',
    address: lanAddress,
    peer: () => (peer ??= host.start('peer', ['outside'])),
    // From the test's PID namespace: no other knows both hosts.
    plugIn: ({ pid }, port: string, index: number) =>
      mustRun([
        'nsenter',
        `--net=/proc/${host.pid}/ns/net`,
        'ip',
        'link',
        'add',
        port,
        'index',
        `${index}`,
        ...`master lan up type veth peer name eth0 index 2 netns ${pid}`.split(' '),
      ]),
  }
}

/** Longer than a test may take, so that only the tests of the lease see one run out. */
const longLeaseMs = 600_000
/** How early and how late a request may come, on a machine that may be busy. */
export const anyTime = { earlyMs: 60_000, lateMs: 60_000 }

/** On flannel, without pods. `uplinkPeer`: see `makeNode`. */
export async function makeCluster({ uplinkPeer = undefined } = {}) {
  const outside = await makeLan()
  const [api, ...nodes] = await Promise.all([
    outside.start('api-server', [built]),
    makeNode(0, outside, built, uplinkPeer),
    makeNode(1, outside, built),
  ])
  const onAll = <T>(work: (node: TestNode) => T) => Promise.all(nodes.map(work))
  const cluster = {
    nodes,
    outside,
    onAll,
    tellAll: (name: string, given = {}) => onAll((node) => node.tell(name, given)),
    api,
    decide: (network: string | null) => api.call('decide', network),
    standBy: (network = 'flannel') => onAll((node) => node.tell(...node.commands.standBy(network))),
    plugIn: () => onAll((node) => node.tell(...node.commands.plugIn)),
    standDown: (network: string) => onAll((node) => node.tell(...node.commands.standDown(network))),
    async installCilium() {
      await cluster.standBy()
      await onAll((node) => node.startAgent())
    },
    /** Up to the switch. */
    async adopt() {
      await cluster.installCilium()
      await cluster.plugIn()
      await cluster.tellAll('adopt')
    },
    /** The command that switches a node at a moment that all can keep. */
    async request(network: string, leaseMs = longLeaseMs) {
      if (network === 'cilium') await cluster.tellAll('get-ready')
      const said = await cluster.tellAll('measure', { network })
      // The namespaces have one uptime.
      const atMs = Math.max(...said.map(({ aheadMs, uptimeMs }) => uptimeMs + Math.min(aheadMs, 10_000)))
      return ['propose', { network, atMs, forMs: leaseMs, ...anyTime }]
    },
    propose: async (network: string, leaseMs?: number) => cluster.tellAll(...(await cluster.request(network, leaseMs))),
    networks: () => nodes.map((node) => node.network()),
    /** Asks until all know the decision, as a run does. */
    hearOf: (network: string) => eventually(() => cluster.tellAll('ask')).toEqual([{ network }, { network }]),
    async switchTo(network: string) {
      await cluster.propose(network)
      await cluster.decide(network)
      await cluster.hearOf(network)
      await onAll((node) => eventually(() => node.sh(keeperHasToDo[network])).toBe(''))
    },
    /** From the trial to the end of the run. */
    async finish() {
      await cluster.tellAll('commit')
      await onAll((node) => node.setFlannel(false))
      await cluster.standDown('cilium')
    },
    /** From the end of the run back to the trial. */
    async unfinish() {
      await cluster.standBy('cilium')
      await cluster.plugIn()
      await onAll((node) => node.setFlannel(true))
      await cluster.tellAll('uncommit')
    },
    /** From flannel with adopted pods back to the beginning. */
    async cleanUp() {
      await cluster.tellAll('release')
      await onAll((node) => node.uninstallCilium())
      await cluster.standDown('flannel')
    },
  }
  return cluster
}
export type Cluster = Awaited<ReturnType<typeof makeCluster>>

/** On flannel, with a pod on each node. */
export async function twoPods(options = {}) {
  const cluster = await makeCluster(options)
  const [n0, n1] = cluster.nodes
  const [here, there] = await Promise.all([startPod(n0, 'here'), startPod(n1, 'there')])
  return { cluster, n0, n1, here, there }
}
