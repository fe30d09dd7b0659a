/**
 * The installed package takes a practice cluster through the default move and back. Each node has an `ip` that
 * stumbles over VXLAN, as Ubuntu's does. The tests build on each other, in this order.
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest'
import { exitCodes } from '../../src/base/errors.ts'
import { toolVersion } from '../../src/base/version.ts'
import { type Lab, up } from '../../src/lab/lab.ts'
import { clusterDns, daemonSet, server, service } from '../../src/lab/scenarios/manifests.ts'
import type { Scenario } from '../../src/lab/scenarios/scenario.ts'
import { oddIp } from '../support/odd-ip.ts'
import { takeDown } from './support/fresh-lab.ts'
import { onNode } from './support/lab-access.ts'
import { killed } from './support/migrate.ts'
import { installPackage, PATH } from './support/npm.ts'
import { traces } from './support/traces.ts'
import { startPod, startWitness } from './support/witness.ts'

const name = 'in-place'
const folder = mkdtempSync(join(tmpdir(), 'in-place-'))
let lab: Lab
let env: Record<string, string>
let expectUnnoticed: () => Promise<void>
let pods: string[]

const door = { namespace: 'default', name: 'door' }
/** Beside the witness: DNS, and on each node a pod with a host port and a NodePort. The probes' work grows with the square of the pods. */
const fewPods: Scenario = {
  summary: 'a few pods',
  minNodes: 2,
  workload: (nodes, images) => ({
    pods: nodes.length + 1,
    objects: [
      ...clusterDns(images.dns),
      daemonSet(door, [
        server('door', images.server, [{ name: 'web', containerPort: 8080, hostPort: 9100, protocol: 'TCP' }]),
      ]),
      service(door, [{ port: 80, targetPort: 8080, nodePort: 30_080 }]),
    ],
  }),
}

const onBoth = (script: string) => Promise.all(lab.nodes.map((node) => onNode(lab, node.name, script)))

/** Of the workload: a restart changes the line. */
async function listPods(): Promise<string[]> {
  const { items } = JSON.parse(await onNode(lab, 's1', 'k3s kubectl get pods -A -o json'))
  return items
    .filter(({ spec }) => !spec.hostNetwork)
    .map(
      ({ metadata, status }) =>
        `${metadata.name} ${status.podIP} ${status.containerStatuses?.map((one) => one.containerID)}`,
    )
}

beforeAll(async () => {
  await takeDown(name)
  const [bin, made] = await Promise.all([installPackage(folder), up({ name, servers: 1, agents: 1, twin: fewPods })])
  lab = made
  env = { PATH: `${bin}:${PATH}`, MIGRATE_INVENTORY: lab.inventoryFile }
  const habits = oddIp('/sbin/ip')
  for (const [node, script] of Object.entries({ s1: habits['adds a word'], a1: habits.crashes }))
    await onNode(
      lab,
      node,
      `cd /usr/local/sbin; cat >ip.new <<'END'\n#!/bin/sh\n${script}\nEND\nchmod +x ip.new; mv ip.new ip`,
    )
  expect(await onBoth('ip -d -j link show flannel.1 || echo $?')).toEqual([
    expect.stringContaining('"id":1fan-map ,'),
    '139\n',
  ])
  expectUnnoticed = await startWitness(lab, 's1', 'a1')
  pods = await listPods()
})
afterEach(async () => {
  await expectUnnoticed()
  expect(await listPods()).toEqual(expect.arrayContaining(pods))
})
afterAll(async () => {
  await takeDown(name)
  rmSync(folder, { recursive: true })
})

/** @param killAt the fault point that kills it */
async function migrate(expected: number, args: string, killAt = ''): Promise<string> {
  const options = { cwd: folder, env: { ...env, ...(killAt && { MIGRATE_FAULT_POINT: killAt }) } }
  const { code, stdout, stderr } = await lab.run(['migrate', ...args.split(' ')], options)
  expect(code, `${stdout.slice(0, 4000)}\n…\n${stdout.slice(-4000)}${stderr}`).toBe(expected)
  return `${stdout}${stderr}`.replaceAll(/\s+/g, ' ')
}

/** By the kernel: the interface through which each node reaches the other's pods. */
async function expectCarrier(link: string): Promise<void> {
  const routes = await onBoth('ip route get 10.42.0.99; ip route get 10.42.1.99')
  for (const said of routes) expect(said).toContain(` dev ${link} `)
}

/** A pod that starts now reaches a Service's pod on its first network, and must outlast the later ones. */
async function addPod(pod: string): Promise<void> {
  const asks = 'until bash -c "exec 3<>/dev/tcp/10.43.0.10/53"; do sleep 0.2; done'
  await startPod(lab, pod, 'a1', `${asks}; touch /run/${pod}; exec sleep 1d`)
  await expect.poll(() => onNode(lab, 'a1', `ls /run/${pod}`), { interval: 250 }).toContain(pod)
  pods.push(...(await listPods()).filter((line) => line.startsWith(`${pod} `)))
}

test('the package has the command under both names, and plans the move in place', async () => {
  for (const command of ['migrate', 'cni-migrate'])
    expect((await lab.run([command, '--version'], { env })).stdout).toBe(`${toolVersion()}\n`)
  expect(await migrate(0, 'plan -o plan.json')).toContain('k3s-flannel-to-cilium-in-place')
})

test('the run stops in the trial, and has tried all that it needs of Cilium', async () => {
  await migrate(exitCodes.stopped, 'run plan.json --until trial --yes')
  await expectCarrier('cilium_host')
  for (const tried of await onBoth('cat /var/lib/cni-migrate/handover/tried'))
    expect(tried).toMatch(/^table same\nfilters first\n.*^from-node passed\nforbidden dropped$/ms)
  await addPod('in-the-trial')
})

test('a rollback to `proved` switches back', async () => {
  await migrate(0, 'rollback --to before-switch --yes')
  await expectCarrier('flannel.1')
})

test('a run that is killed after its switch leaves the nodes on Cilium', async () => {
  await migrate(killed, 'resume --yes', 'task.afterApply:switch')
  await expectCarrier('cilium_host')
})

test('it is resumed, commits, and removes flannel', async () => {
  expect(await migrate(0, 'resume --yes')).toContain('the run is finished')
  await expectCarrier('cilium_host')
  for (const left of await onBoth('ip -o link; iptables-save; ls /etc/systemd/system'))
    expect(left).not.toMatch(/flannel|cni0|KUBE-ROUTER|cni-migrate/i)
  await addPod('after-the-commit')
})

test("a plan that only changes the routing asks for the chart's repository too", async () => {
  const { stdout } = await lab.run('migrate plan --runbook routing-mode-change --to native --json'.split(' '), { env })
  expect(JSON.parse(stdout).findings).toContainEqual(expect.objectContaining({ id: 'chart-repository', level: 'fine' }))
})

test('the rollback from the end brings flannel back, and leaves nothing', async () => {
  await migrate(0, 'rollback --yes')
  await expectCarrier('flannel.1')
  for (const node of lab.nodes) expect(await traces(lab, node.name)).toBe('')
})
