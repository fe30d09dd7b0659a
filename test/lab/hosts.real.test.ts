import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { exitCodes } from '../../src/base/errors.ts'
import { networkGuards } from '../../src/changes/guard/network-guards.ts'
import { readPlanFile } from '../../src/engine/plan-file.ts'
import { components } from '../../src/lab/components.ts'
import { waitUntil } from '../../src/lab/host.ts'
import type { HostKind } from '../../src/lab/hosts/kinds.ts'
import { find, type Lab, list } from '../../src/lab/lab.ts'
import { defaultKernel } from '../../src/lab/vm/choice.ts'
import { type Operator, operatorOf } from './support/default-k3s/operator.ts'
import { kubectl } from './support/default-k3s/ways.ts'
import { accept } from './support/edit-inventory.ts'
import { freshLab, takeDown } from './support/fresh-lab.ts'
import { onNode } from './support/lab-access.ts'
import { labNode } from './support/lab-node.ts'
import { traces } from './support/traces.ts'
import { fewPods, heldDuring, podsOf, wrongWays } from './support/vm/few-pods.ts'

// A move in place with agents that are virtual machines, one with the habits of RHEL and one with those of Ubuntu.
// Each test starts where the one before it ended. REAL_LAB names a lab that stays.
const { REAL_LAB } = process.env
const name = REAL_LAB ?? 'real-hosts'
const host = new Map<string, HostKind>([
  ['a1', 'rhel-like'],
  ['a2', 'ubuntu-like'],
])
let lab: Lab
let operator: Operator

beforeAll(async () => {
  const isThere = REAL_LAB !== undefined && list().some((one) => one.name === name && one.complete)
  const vm = new Map([...host.keys()].map((node) => [node, defaultKernel]))
  const shape = { servers: 1, agents: host.size, vm, host }
  lab = isThere ? find(name) : await freshLab({ name, ...shape, twin: fewPods, disabled: components, say: console.log })
  operator = await operatorOf(lab)
  // Emulated, Cilium's operator starts too slowly for its liveness probe.
  const values = { operator: { replicas: 1, nodeSelector: { 'kubernetes.io/hostname': 's1' } } }
  if (!operator.hasInventory()) await operator.init({ podCidr: 'keep', values })
  accept(operator, 'bandwidth-limit:few/door')
})
afterAll(() => (REAL_LAB === undefined ? takeDown(name) : undefined))

/** What a restart changes. */
const pods = async () =>
  (await podsOf(lab))
    .filter((pod) => pod.namespace === 'few')
    .map(({ name, address, restarts }) => ({ name, address, restarts }))

/** An emulated node is late at will, so this asks that nothing is lost, and only prints how long it took. */
async function expectNothingLost(what: string, work: () => Promise<unknown>): Promise<void> {
  expect(await wrongWays(lab)).toEqual([])
  const [before, since] = [await pods(), performance.now()]
  const held = async (to: string, during: () => Promise<unknown>) => {
    const silenceMs = await heldDuring(lab, during, to)
    console.log(`${what}: the longest silence of the connection to ${to} was ${silenceMs} ms`)
    expect.soft(silenceMs, `the connection to ${to}`).not.toBeNull()
  }
  // What was lost matters most when the work has failed.
  const tried = () => work().catch((error) => expect.soft(error, what).toBeUndefined())
  await held('guarded', () => held('door', tried))
  console.log(`${what} took ${Math.round((performance.now() - since) / 1000)} s`)
  expect.soft(await pods()).toEqual(before)
  expect.soft(await wrongWays(lab)).toEqual([])
}

const waysRecover = () => expect.poll(() => wrongWays(lab), { interval: 1_000 }).toEqual([])

const lines = async (node: string, ...commands: string[]) =>
  (await onNode(lab, node, ['set -e', ...commands].join('\n'))).trim().split('\n')

async function expectOnCilium(): Promise<void> {
  for (const { name } of lab.nodes)
    expect(await lines(name, 'cat /run/cni-migrate-handover/network')).toEqual(['cilium'])
}

const habits = {
  'ubuntu-like': {
    shows: ['networkctl status eth0', 'ufw status verbose', 'aa-status'],
    shown: /^cgroup2fs\n.*10-netplan-eth0\.network.*deny \(incoming\).*cri-containerd\.apparmor\.d/s,
    restarts: ['systemctl restart systemd-networkd', 'netplan apply', 'ufw reload'],
  },
  'rhel-like': {
    shows: [
      'nmcli -g GENERAL.STATE,GENERAL.CONNECTION device show eth0',
      'firewall-cmd --get-zone-of-interface=eth0',
      'sysctl -n net.ipv4.conf.eth0.rp_filter net.ipv4.conf.cni0.rp_filter',
      'getenforce',
      'test ! -e /usr/sbin/tc',
    ],
    shown: /^cgroup2fs\n100 \(connected\)\neth0\npublic\n1\n1\nEnforcing$/,
    restarts: ['systemctl restart NetworkManager', 'nm-online -sq', 'firewall-cmd --reload'],
  },
}

test.for([...host])('%s has cgroup v2, and is %s', async ([node, kind]) => {
  const { shows, shown } = habits[kind]
  expect((await lines(node, 'stat -f -c %T /sys/fs/cgroup', ...shows)).join('\n')).toMatch(shown)
})

test('the plan names the ports that the firewalls close, and its commands open them', async () => {
  const file = join(operator.home, 'plan.json')
  await operator.ends(exitCodes.blocked, ['plan', '-o', file])
  const { findings } = (await readPlanFile(file)).plan
  const closed = findings.filter(({ id, level, target }) => id === 'ports-open' && level === 'blocks' && target)
  expect(new Set(closed.map(({ target }) => target))).toEqual(new Set(host.keys()))
  await Promise.all(
    [...host.keys()].map((node) =>
      lines(node, ...closed.flatMap(({ target, fix = '' }) => (target === node ? fix : []))),
    ),
  )
})

async function restartAndReload(): Promise<void> {
  await Promise.all([...host].map(([node, kind]) => lines(node, ...habits[kind].restarts)))
  // firewalld's reload empties iptables, so a NodePort is closed until kube-proxy notices.
  await waysRecover()
}

test('running pods move to the trial', async () => {
  const command = operator.newestRun() === undefined ? 'run' : 'resume'
  await expectNothingLost('The move to the trial', () =>
    operator.ends(exitCodes.stopped, [command, '--until', 'trial', '--yes']),
  )
  await expectOnCilium()
})

test('in the trial, the network managers are restarted and the firewalls reloaded', async () => {
  await expectNothingLost('The restarts and reloads', restartAndReload)
  await expectOnCilium()
})

test('in the trial, pods start on the agents and are reached', async () => {
  await kubectl(lab, "-n few delete pod -l 'app in (guarded, door)'")
  await kubectl(lab, '-n few wait --for=condition=Ready pod --all --timeout=300s')
  await waysRecover()
})

test('the move goes on to its end', async () => {
  await expectNothingLost('The rest of the move', () => operator.must('resume', '--yes'))
  for (const { name } of lab.nodes) expect(await onNode(lab, name, 'ip -brief link')).not.toMatch(/^(flannel|cni0)/m)
})

test('the rollback leaves nothing', async () => {
  await expectNothingLost('The rollback', () => operator.must('rollback', '--yes'))
  for (const { name } of lab.nodes) expect(await traces(lab, name)).toBe('')
})

test('under SELinux, a guard restores the link, a route and the rules of a node that is cut off', async () => {
  const rhel = 'a1'
  const node = labNode(lab, rhel)
  const guards = networkGuards({ get: () => node }, 600_000)
  const [route, rule] = ['192.0.2.0/24 via 192.168.77.1', 'OUTPUT -t raw -d 192.0.2.1 -j DROP']
  await lines(rhel, `ip route add ${route}`, `iptables -A ${rule}`)
  await guards.arm(rhel, 'r1', { agent: false, tables: ['ip-nft raw'] }, 15_000)
  await lines(rhel, `iptables -D ${rule}`, '(sleep 1; ip link set eth0 down) > /dev/null 2>&1 &')
  const fired = await waitUntil({ waitingFor: () => 'the guard', timeoutMs: 300_000, everyMs: 2_000 }, async () => {
    // The node does not answer until then.
    const state = await guards.look(rhel, 'r1').catch(() => undefined)
    return state?.kind === 'fired' ? state : undefined
  })
  expect(fired).toMatchObject({ whole: true, failed: [], done: expect.arrayContaining(['set eth0 up']) })
  expect(await lines(rhel, `ip route delete ${route}`, `iptables -D ${rule}`, 'getenforce')).toEqual(['Enforcing'])
  await guards.forget(rhel, 'r1')
})
