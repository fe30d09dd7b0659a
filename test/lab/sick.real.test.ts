import { setTimeout as pause } from 'node:timers/promises'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { addProbedPods } from '../../bench/gate/workload.ts'
import type { Figures } from '../../bench/in-place/figures.ts'
import { breaches, judgedPaths } from '../../bench/in-place/judge.ts'
import { applyAndWait, space, web } from '../../bench/in-place/workload.ts'
import { duration } from '../../src/base/duration.ts'
import { exitCodes } from '../../src/base/errors.ts'
import { find, type Lab, list } from '../../src/lab/lab.ts'
import { deployment, namespace } from '../../src/lab/scenarios/manifests.ts'
import { type Operator, operatorOf } from './support/default-k3s/operator.ts'
import { kubectl } from './support/default-k3s/ways.ts'
import { freshLab, takeDown } from './support/fresh-lab.ts'
import { onNode } from './support/lab-access.ts'
import { observed } from './support/observed.ts'
import { traces } from './support/traces.ts'

// The rollback of a cluster that is broken, on a server and two agents. The tests build on each other.
// REAL_LAB names a lab on flannel that stays afterwards.
const { REAL_LAB } = process.env
const name = REAL_LAB ?? 'real-sick'
let lab: Lab
let operator: Operator

beforeAll(async () => {
  const isThere = REAL_LAB !== undefined && list().some((one) => one.name === name && one.complete)
  const twin = { summary: 'no pods', minNodes: 3, workload: () => ({ pods: 0, objects: [namespace('empty')] }) }
  const disabled = ['traefik', 'metrics-server', 'local-storage'] as const
  lab = isThere ? find(name) : await freshLab({ name, servers: 1, agents: 2, disabled, twin, say: console.log })
  await addProbedPods(lab)
  operator = await operatorOf(lab)
  if (!operator.hasInventory()) await operator.init({ podCidr: 'keep' })
})
afterAll(() => (REAL_LAB === undefined ? takeDown(name) : undefined))

/** It has neither the probe's clients nor their servers. */
const victim = 'a1'

async function newPodsStart(nodes = lab.nodes.map((node) => node.name), tolerations = []): Promise<void> {
  const pods = nodes.map((node) => deployment({ namespace: space, name: `app-new-${node}` }, web(), { nodes: [node] }))
  for (const { spec } of pods) Object.assign(spec.template.spec, { tolerations })
  await applyAndWait(lab, pods)
  await kubectl(
    lab,
    `-n ${space} delete deployment ${pods.map(({ metadata }) => metadata.name).join(' ')} --wait=false`,
  )
}

async function timed(what: string, work: () => Promise<string>): Promise<string> {
  const beganMs = Date.now()
  const said = await work()
  console.log(`${what} took ${duration(Date.now() - beganMs)}`)
  return said
}

/** What the healthy nodes must not pay. `spared`: the paths that don't depend on what is broken. */
const harmed =
  (spared: (path: string) => boolean) =>
  (figures: Figures): string[] => [
    ...breaches(figures),
    ...judgedPaths(figures).flatMap(({ name, worksAtEnd, longestGap: { ms } }) => [
      ...(worksAtEnd ? [] : [`still down: ${name}`]),
      ...(spared(name) && ms > 2_000 ? [`a gap of ${ms} ms: ${name}`] : []),
    ]),
    ...figures.pods.addressChanged.map(({ what }) => `an address changed: ${what}`),
    ...figures.pods.restarted.flatMap(({ what }) => (what.startsWith(`${space}/`) ? `restarted: ${what}` : [])),
  ]

async function expectNoTraces(): Promise<void> {
  for (const node of lab.nodes) expect(await traces(lab, node.name), node.name).toBe('')
}

test('migrate is killed while helm applies the final values, and five minutes later each node starts a pod', async () => {
  await operator.ends(exitCodes.stopped, ['run', '--until', 'flannel-rules', '--yes'])
  const values = () => kubectl(lab, "-n kube-system get helmchart cilium -o 'jsonpath={.spec.valuesContent}'")
  const resumed = operator.migrate(['resume', '--yes'])
  await expect.poll(values, { interval: 200 }).toContain('OnDelete')
  await operator.kill()
  expect((await resumed).said).not.toContain('the run is finished')
  // The time in which a guard would have stopped the agents.
  await pause(300_000)
  await newPodsStart()
  expect(await operator.must('resume', '--yes')).toContain('the run is finished')
})

test('with K3s stopped on one agent, the others go back, and it follows when it is started', async () => {
  const dropIn = '/run/systemd/system/k3s-agent.service.d'
  const work = async () => {
    // A rollback starts a K3s that can start.
    const broken = `mkdir -p ${dropIn}; printf '[Service]\\nExecStartPre=/bin/false\\n' > ${dropIn}/broken.conf`
    await onNode(lab, victim, `${broken}; systemctl daemon-reload; systemctl stop k3s-agent`)
    const said = await timed('The rollback', () => operator.ends(exitCodes.stopped, ['rollback', '--yes']))
    expect(said).toContain(`K3s does not run on ${victim}`)
    for (const node of ['s1', 'a2']) expect(await traces(lab, node), node).not.toMatch(/cilium|lxc/i)
    await newPodsStart(['s1', 'a2'])

    await onNode(lab, victim, `rm -r ${dropIn}; systemctl daemon-reload; systemctl restart --no-block k3s-agent`)
    await timed(`Following on ${victim}`, async () => {
      await expect.poll(() => onNode(lab, victim, 'cat /run/cni-migrate-handover/network')).toContain('flannel')
      return ''
    })
    // The rollback has cordoned it, so only a pod that tolerates that starts there.
    await newPodsStart([victim], [{ key: 'node.kubernetes.io/unschedulable', operator: 'Exists' }])
    await timed('The second rollback', () => operator.must('rollback', '--yes'))
    expect(await kubectl(lab, 'get nodes')).not.toContain('SchedulingDisabled')
  }
  // CoreDNS and a backend of that Service may be on the victim.
  const isSpared = (path: string) => !/DNS|three backends/.test(path)
  await observed(lab, 'K3s is stopped on one agent', work, harmed(isSpared))
  await expectNoTraces()
})

test("with all of Cilium's agents crashing, every node goes back", async () => {
  await operator.must('run', '--yes')
  const agents = '-n kube-system get pods -l k8s-app=cilium'
  const restarts = async () =>
    (await kubectl(lab, `${agents} -o 'jsonpath={.items[*].status.containerStatuses[0].restartCount}'`)).split(' ')
  const work = async () => {
    await kubectl(lab, `-n kube-system patch configmap cilium-config -p '{"data":{"tunnel-protocol":"nonsense"}}'`)
    await kubectl(lab, '-n kube-system delete pods -l k8s-app=cilium')
    await expect
      .poll(async () => (await restarts()).filter((count) => Number(count) > 0).length, { interval: 2_000 })
      .toBe(lab.nodes.length)
    await timed('The rollback', () => operator.must('rollback', '--yes'))
    await newPodsStart()
  }
  await observed(
    lab,
    "All of Cilium's agents crash",
    work,
    harmed(() => true),
  )
  await expectNoTraces()
})
