/** The first story of the core. The probe tries allowed and forbidden connections in every part, and pods with policies come and go. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect } from 'vitest'
import { ofFlannel, startedInRestart } from '../../bench/gate/judges.ts'
import { isOfServiceLb, listPods } from '../../bench/in-place/api.ts'
import { staysOpen, unannounced } from '../../bench/in-place/judge.ts'
import { multicastGroup } from '../../bench/in-place/paths.ts'
import { addWorkload, fewestPods, fewestPolicies, ports, space } from '../../bench/in-place/workload.ts'
import { exitCodes } from '../../src/base/errors.ts'
import { mustRun } from '../../src/base/program.ts'
import { type Lab, power } from '../../src/lab/lab.ts'
import { namespaceOf } from '../../src/lab/layout.ts'
import { leaderOf } from '../../src/lab/node.ts'
import { namespace } from '../../src/lab/scenarios/manifests.ts'
import { type Operator, operatorOf } from '../lab/support/default-k3s/operator.ts'
import { acceptLostQuorum, editInventory } from '../lab/support/edit-inventory.ts'
import { freshLab } from '../lab/support/fresh-lab.ts'
import { onNode } from '../lab/support/lab-access.ts'
import { everyNodeReady } from '../lab/support/nodes-ready.ts'
import { traces } from '../lab/support/traces.ts'
import { buildProgramOf, checkOut } from '../support/earlier-release.ts'
import {
  addPolicies,
  changePolicies,
  clearBlockers,
  expectNoPolicyOfOurs,
  expectPairsAsPlanned,
  expectPairsOfFlannel,
  hasDns,
  notePairsOnFlannel,
} from './in-place/policies.ts'
import { applyUsualValues, tryBadValue, writeValues } from './in-place/values.ts'
import { victim, watched, withoutVictim } from './in-place/watched.ts'
import { previousRelease } from './stories.ts'
import { type Scene, tell } from './tell.ts'

const refusedStranger = /Stopped, as the policies say:.*stranger\s+->\s+in-place\/far:7700\/tcp\s+\([1-9]/s
const polling = { interval: 2_000, timeout: 300_000 }
const kubectl = (lab: Lab, words: string) => onNode(lab, 's1', `k3s kubectl ${words}`)
const until = (operator: Operator, command: 'run' | 'resume', step: string) =>
  operator.ends(exitCodes.stopped, [command, '--until', step, '--yes'])

/** As the node's keeper has noted it. */
const networkOn = (lab: Lab, node: string): string =>
  readFileSync(`/proc/${leaderOf(lab.name, node).pid}/root/run/cni-migrate-handover/network`, 'utf8').trim()
const networks = (lab: Lab) => lab.nodes.map(({ name }) => networkOn(lab, name))

async function build(name: string): Promise<void> {
  const twin = { summary: 'no pods', minNodes: 3, workload: () => ({ pods: 0, objects: [namespace('empty')] }) }
  const lab = await freshLab({
    name,
    servers: 3,
    agents: 0,
    disabled: ['traefik', 'metrics-server'],
    twin,
    say: console.log,
  })
  await kubectl(lab, `taint node ${victim} victim:PreferNoSchedule`)
  await kubectl(lab, `delete pods -A --field-selector spec.nodeName=${victim} --grace-period=1`)
  // Two more pods come and go on the third node.
  await Promise.all([addWorkload(lab, fewestPods + 2, fewestPolicies), addPolicies(lab)])
  const operator = await operatorOf(lab)
  await operator.init({ podCidr: 'keep' })
  editInventory(operator, (inventory) => {
    inventory.delete('accept')
    // The probe sends multicast, which Cilium does not carry.
    inventory.setIn(['flows', 'accept'], [`* -> ${multicastGroup}:${ports.group}/udp`])
  })
  await notePairsOnFlannel(lab)
}

async function earlierOperator(lab: Lab): Promise<Operator> {
  const clone = await checkOut(previousRelease.commit)
  await buildProgramOf(clone)
  return await operatorOf(lab, join(clone, 'src/cli/main.js'))
}
const beginRun = (earlier: Operator) => until(earlier, 'run', 'cilium-on-the-lifeboat')

/** While the victim is away, the probe judges the other nodes. Afterwards, the victim's pods must work again. */
async function watchedWithoutVictim(lab: Lab, work: () => Promise<unknown>, judge = staysOpen): Promise<void> {
  const ofServiceLb = (await listPods(lab)).items.find((pod) => isOfServiceLb(pod) && pod.node === victim).name
  await watched(lab, work, (figures) => judge(withoutVictim(figures, ofServiceLb)), { mayNewPodsWait: () => true })
  await expect.poll(() => hasDns(lab, space, `newcomer-${victim}`), polling).toBe(true)
}

async function bootVictim(lab: Lab): Promise<void> {
  await power(lab.name, victim, 'on')
  await expect.poll(() => onNode(lab, victim, 'systemctl is-active k3s || :'), polling).toBe('active\n')
}

async function cutOffAtSwitch({ lab, operator }: Scene): Promise<void> {
  const plug = (state: string) => mustRun(['ip', '-n', namespaceOf(lab.name, 'bridge'), 'link', 'set', victim, state])
  const resumed = operator.migrate(['resume', '--until', 'trial', '--yes'])
  await expect.poll(() => networkOn(lab, victim), { ...polling, interval: 20 }).toBe('cilium')
  await plug('down')
  try {
    await expect
      .poll(() => networks(lab), { interval: 200, timeout: 15_000 })
      .toEqual(['flannel', 'flannel', 'flannel'])
  } finally {
    await plug('up')
  }
  const { code, said } = await resumed
  expect(code, said).toBe(exitCodes.failed)
  expect.soft(said).toContain('The switch to Cilium was not confirmed')
  expect.soft(await until(operator, 'resume', 'trial')).toContain('migrate rollback --to before-switch')
}

async function rollBackWithoutVictim({ lab, operator }: Scene): Promise<string> {
  acceptLostQuorum(operator)
  await power(lab.name, victim, 'off')
  const said = await operator.ends(exitCodes.stopped, ['rollback', '--to', 'flannel', '--yes'])
  expect.soft(said).toMatch(/\ns1 +flannel +running +yes .*\ns2 +unknown .*\ns3 +flannel +running +yes .*\n$/)
  // It has no pod network now, so it is not Ready before the next rollback.
  await bootVictim(lab)
  return `${said}${await operator.must('rollback', '--to', 'flannel', '--yes')}`
}

tell('in-place', {
  build,
  ways: {
    accepted: { from: 'flannel', act: clearBlockers },
    begun: { from: 'accepted', act: async ({ lab }) => beginRun(await earlierOperator(lab)) },
    proved: { from: 'begun', act: ({ operator }) => until(operator, 'resume', 'proved') },
    trial: { from: 'proved', act: ({ operator }) => until(operator, 'resume', 'trial') },
    cilium: { from: 'trial', act: ({ operator }) => operator.must('resume', '--yes') },
    'usual values': {
      from: 'cilium',
      async act({ operator }) {
        writeValues(operator)
        await operator.must('run', '--yes')
      },
    },
  },
  parts: {
    diagnose: ({ lab, operator }) =>
      watched(lab, async () =>
        expect.soft(await operator.must('diagnose', '--duration', '10s')).toMatch(refusedStranger),
      ),
    async blockers(scene) {
      await watched(scene.lab, () => clearBlockers(scene))
      await expectPairsOfFlannel(scene.lab)
    },
    async 'previous-release'({ lab }) {
      const earlier = await earlierOperator(lab)
      expect(await earlier.must('--version')).toContain(previousRelease.version)
      await watched(lab, () => beginRun(earlier))
    },
    kill: ({ lab, operator }) =>
      watched(lab, async () => {
        await operator.killedAt('task.afterApply:adopt', 'resume', '--yes')
        await until(operator, 'resume', 'proved')
      }),
    async 'cut-off'(scene) {
      await watchedWithoutVictim(scene.lab, () => cutOffAtSwitch(scene))
      await expectPairsAsPlanned(scene.lab)
    },
    async 'power-cut'({ lab }) {
      await watchedWithoutVictim(lab, async () => {
        await power(lab.name, victim, 'off')
        await bootVictim(lab)
        await everyNodeReady(lab, 's1')
        await expect.poll(() => hasDns(lab, space, `newcomer-${victim}`), polling).toBe(true)
      })
      expect(networks(lab)).toEqual(['cilium', 'cilium', 'cilium'])
    },
    async 'switch-back'({ lab, operator }) {
      // The probe follows the new pod, and begins only when every path to it works.
      await kubectl(lab, `-n ${space} delete pod -l app=far`)
      await kubectl(lab, `-n ${space} rollout status deployment far`)
      await watched(lab, async () => {
        const said = await operator.must('rollback', '--to', 'before-switch', '--yes')
        expect.soft(said.match(/^s\d +flannel +running +yes +nothing$/gm)).toHaveLength(3)
        expect.soft(said).not.toContain('has opened these pods')
        await until(operator, 'resume', 'trial')
      })
    },
    async commit(scene) {
      const { lab, operator } = scene
      await watched(lab, () => operator.must('resume', '--yes'))
      for (const { name } of lab.nodes)
        expect
          .soft(await onNode(lab, name, `{ ip -o link; iptables-save; } | grep -E '${ofFlannel}' || :`), name)
          .toBe('')
      await expectPairsAsPlanned(lab)
      await expectNoPolicyOfOurs(scene)
    },
    'usual-values': applyUsualValues,
    'bad-value': tryBadValue,
    policies: ({ lab }) =>
      watched(lab, () => changePolicies(lab), staysOpen, { isPassing: (pod) => pod.app === 'later' }),
    async rollback(scene) {
      const { lab, operator } = scene
      let announced = ''
      await watchedWithoutVictim(
        lab,
        async () => {
          announced = await rollBackWithoutVictim(scene)
        },
        (figures) => unannounced(figures, announced, startedInRestart(operator)),
      )
      await expectPairsOfFlannel(lab)
      for (const { name } of lab.nodes) expect.soft(await traces(lab, name), name).toBe('')
      expect.soft(await kubectl(lab, 'get nodes --no-headers')).not.toMatch(/NotReady|SchedulingDisabled/)
    },
  },
})
