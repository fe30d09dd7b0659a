import { afterAll, beforeAll, expect, test } from 'vitest'
import type { Node } from '../../src/access/ssh/node.ts'
import { mustRun } from '../../src/base/program.ts'
import { GuardFiredError, networkGuards } from '../../src/changes/guard/network-guards.ts'
import { type Lab, power } from '../../src/lab/lab.ts'
import { namespaceOf } from '../../src/lab/layout.ts'
import { freshLab, takeDown } from './support/fresh-lab.ts'
import { onNode } from './support/lab-access.ts'
import { labNode } from './support/lab-node.ts'
import { reached } from './support/reach-of-nodes.ts'

// Machines only: what a real systemd makes of a guard.
const name = 'guard-machine'
const run = 'r1'
/** For a guard that must not fire during its test. */
const hourMs = 3_600_000
let lab: Lab
let node: Node

beforeAll(async () => {
  lab = await freshLab({ name, servers: 1, agents: 0, cluster: false })
  node = labNode(lab, 's1')
})
afterAll(() => takeDown(name))

const guards = networkGuards({ get: () => node })
const withAgent = { agent: true, tables: [] }
const withoutAgent = { agent: false, tables: [] }
const arm = (afterMs: number) => guards.arm('s1', run, withAgent, afterMs)
async function fired() {
  await expect.poll(() => guards.look('s1', run), { interval: 200 }).toMatchObject({ kind: 'fired' })
  return await guards.look('s1', run)
}
const left = () =>
  onNode(
    lab,
    's1',
    "ls /var/lib/cni-migrate 2>/dev/null; ls -d /etc/systemd/system/cni-migrate* /etc/systemd/system/*/cni-migrate* 2>/dev/null; systemctl list-units --all --plain --no-legend 'cni-migrate*'",
  )

test('a disarmed guard leaves nothing on the node', async () => {
  expect(await arm(hourMs)).toBe('armed')
  expect(await guards.look('s1', run)).toEqual({ kind: 'armed' })
  await guards.disarm('s1', run)
  expect(await guards.look('s1', run)).toEqual({ kind: 'none' })
  expect(await left()).toBe('')
  await guards.disarm('s1', run)
})

test.each([
  ["is early by the 10 s of the guard's look", false, '59min 50s'],
  ['is on time for a guard that fires without a look', true, '1h'],
])('its timer %s, and systemd may delay it by a second at most', async (_what, always, time) => {
  await guards.arm('s1', run, { ...withAgent, always }, hourMs)
  const timer = await onNode(lab, 's1', 'systemctl show -p TimersMonotonic -p AccuracyUSec cni-migrate-r1-guard.timer')
  expect(timer).toContain(`OnActiveUSec=${time} ;`)
  expect(timer).toMatch(/^AccuracyUSec=(1s|\d+[mu]s)$/m)
  await guards.disarm('s1', run)
})

test('renewing or arming it again restarts its time, and keeps what it saved first', async () => {
  await arm(hourMs)
  const due = () => onNode(lab, 's1', 'systemctl show -p NextElapseUSecMonotonic --value cni-migrate-r1-guard.timer')
  const first = await due()
  await guards.renew('s1', run)
  const second = await due()
  expect(second).not.toBe(first)
  await onNode(lab, 's1', 'ip address add 192.0.2.1/32 dev lo')
  expect(await arm(hourMs)).toBe('renewed')
  expect(await due()).not.toBe(second)
  expect(await onNode(lab, 's1', 'cat /var/lib/cni-migrate/r1/guard/network')).not.toContain('"192.0.2.1"')
  await onNode(lab, 's1', 'ip address del 192.0.2.1/32 dev lo')
  await guards.disarm('s1', run)
  await expect(guards.renew('s1', run)).rejects.toThrow()
})

test('it outlasts a reload of systemd, as an upgrade of any package makes one', async () => {
  await arm(hourMs)
  await onNode(lab, 's1', 'systemctl daemon-reload')
  await guards.renew('s1', run)
  await guards.disarm('s1', run)
  await guards.arm('s1', run, { ...withAgent, always: true }, 5_000)
  await onNode(lab, 's1', 'systemctl daemon-reload')
  expect(await fired()).toMatchObject({ whole: true, failed: [] })
  await guards.release('s1')
  await guards.forget('s1', run)
})

test('a guard that is due spares a node that is not cut off, and can then be renewed, replaced and disarmed', async () => {
  for (const _time of ['first', 'second']) {
    expect(await arm(1_000)).toBe('armed')
    await expect.poll(() => guards.look('s1', run), { interval: 200 }).toMatchObject({ kind: 'spared' })
    await guards.renew('s1', run)
  }
  await guards.disarm('s1', run)
  expect(await left()).toBe('')
})

test('it brings back a node that was cut off, and says what it did', async () => {
  expect(await reached(lab, 's1')).toBe(true)
  await arm(hourMs)
  await onNode(
    lab,
    's1',
    'mkdir -p /run/cilium/state; ip link add cilium_host type veth peer name cilium_net; ip link set eth0 down',
  )
  expect(await reached(lab, 's1')).toBe(false)
  // What the timer does when its time has come.
  await onNode(lab, 's1', 'systemctl start --no-block cni-migrate-r1-guard.service')
  const state = await fired()
  expect(state).toMatchObject({ whole: true, failed: [] })
  expect(state.done).toEqual(expect.arrayContaining(['set eth0 up', "hold Cilium's agent down"]))
  // With one end of a pair goes the other.
  expect(state.done).toContainEqual(expect.stringMatching(/^delete cilium_(host|net)$/))
  expect(await reached(lab, 's1')).toBe(true)
  expect(await onNode(lab, 's1', 'ip route show default')).toContain('default via')
  // The node's journal has it too, for someone at the console.
  expect(await onNode(lab, 's1', 'journalctl -u cni-migrate-r1-guard.service -o cat')).toContain('done: set eth0 up')

  // After it has fired, every call fails until its report was read.
  await expect(guards.disarm('s1', run)).rejects.toThrow(GuardFiredError)
  await expect(guards.renew('s1', run)).rejects.toThrow(GuardFiredError)
  await expect(arm(hourMs)).rejects.toThrow(GuardFiredError)
  await guards.forget('s1', run)
  expect(await left()).toBe('')
})

async function reboot(): Promise<void> {
  await power(name, 's1', 'off')
  await power(name, 's1', 'on')
  await node.reconnect()
}

async function fireNow(): Promise<void> {
  await guards.arm('s1', run, { ...withAgent, always: true }, 1_000)
  await fired()
}

test('a reboot arms an armed guard anew, and stops no agent', async () => {
  await guards.release('s1')
  await arm(hourMs)
  await reboot()
  await expect.poll(() => guards.look('s1', run), { interval: 200 }).toEqual({ kind: 'armed' })
  expect(await onNode(lab, 's1', 'ls /run/cilium 2>&1 || :')).toContain('No such file')
  await guards.disarm('s1', run)
})

test('after it has fired, each reboot keeps the agent from starting before K3s starts, until the guard is removed', async () => {
  await fireNow()
  for (const _boot of ['first', 'second']) {
    await reboot()
    expect(await guards.look('s1', run)).toMatchObject({
      kind: 'fired',
      whole: true,
      done: expect.arrayContaining(["hold Cilium's agent down"]),
      failed: [],
    })
    expect(await onNode(lab, 's1', 'cat /run/cilium')).toContain("holds Cilium's agent down")
    expect(await onNode(lab, 's1', 'systemctl show -p Before --value cni-migrate-r1-guard-boot.service')).toMatch(
      /\bk3s\.service\b/,
    )
  }
  await expect(arm(hourMs)).rejects.toThrow(GuardFiredError)
  await guards.forget('s1', run)
  expect(await left()).toBe('')
  await reboot()
  expect(await onNode(lab, 's1', 'ls /run/cilium 2>&1 || :')).toContain('No such file')
})

test('released by hand as docs/guards.md says, the agent starts again, also after the next boot', async () => {
  await fireNow()
  await reboot()
  await onNode(lab, 's1', 'rm -r /var/lib/cni-migrate/*/guard; rm /run/cilium')
  await reboot()
  expect(await onNode(lab, 's1', 'ls /run/cilium 2>&1 || :')).toContain('No such file')
  // `forget` removes the rest.
  await guards.forget('s1', run)
  expect(await left()).toBe('')
})

test('a reboot does nothing after disarming, or with a guard that does not stop the agent', async () => {
  await arm(hourMs)
  await guards.disarm('s1', run)
  await guards.arm('s1', 'r2', withoutAgent, hourMs)
  await reboot()
  expect(await onNode(lab, 's1', 'ls /run/cilium 2>&1 || :')).toContain('No such file')
  expect(await guards.look('s1', 'r2')).toEqual({ kind: 'gone' })
  expect(await guards.arm('s1', 'r2', withoutAgent, hourMs)).toBe('armed')
  await guards.disarm('s1', 'r2')
})

test('two runs have two guards', async () => {
  await arm(hourMs)
  await guards.arm('s1', 'r2', withoutAgent, hourMs)
  await guards.disarm('s1', run)
  expect(await guards.look('s1', 'r2')).toEqual({ kind: 'armed' })
  await guards.disarm('s1', 'r2')
})

test('the practice cluster itself does not bring a node back', async () => {
  // Proves the tests above: a link that is down stays down.
  await mustRun(['ip', '-n', namespaceOf(name, 's1'), 'link', 'set', 'eth0', 'down'])
  expect(await reached(lab, 's1')).toBe(false)
  await mustRun(['ip', '-n', namespaceOf(name, 's1'), 'link', 'set', 'eth0', 'up'])
})
