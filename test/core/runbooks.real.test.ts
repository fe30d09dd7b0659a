/** The second story of the core. These runbooks restart pods, so kubectl, the pods and the nodes judge each part at its end. */
import { globSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
// biome-ignore lint/correctness/noUnresolvedImports: Biome does not know this module of Node
import { DatabaseSync } from 'node:sqlite'
import { expect } from 'vitest'
import { ofFlannel } from '../../bench/gate/judges.ts'
import { applyAndWait, web } from '../../bench/in-place/workload.ts'
import type { Lab } from '../../src/lab/lab.ts'
import { app, deployment, namespace, policy, service } from '../../src/lab/scenarios/manifests.ts'
import { attemptsFromPod } from '../lab/support/attempts-from-pod.ts'
import { operatorOf } from '../lab/support/default-k3s/operator.ts'
import { editInventory } from '../lab/support/edit-inventory.ts'
import { freshLab } from '../lab/support/fresh-lab.ts'
import { onNode } from '../lab/support/lab-access.ts'
import { everyNodeReady } from '../lab/support/nodes-ready.ts'
import { acceptOpenPolicies } from '../lab/support/open-policies.ts'
import { expectPlanted, plant } from '../lab/support/planted.ts'
import { traces } from '../lab/support/traces.ts'
import { type Scene, tell } from './tell.ts'

const space = 'shop'
const named = (name: string) => ({ namespace: space, name })
const nodeByNode = ['--runbook', 'k3s-flannel-to-cilium-live', '--policies', 'open']

const kubectl = (lab: Lab, words: string) => onNode(lab, 's1', `k3s kubectl -n ${space} ${words}`)
const onEach = (lab: Lab, script: string) => Promise.all(lab.nodes.map(({ name }) => onNode(lab, name, script)))
const filesOfK3s = async (lab: Lab) =>
  (
    await onEach(
      lab,
      'find /etc/rancher/k3s /etc/systemd/system/k3s* -type f ! -name k3s.yaml | sort | xargs sha256sum',
    )
  ).join('')
const formerFiles = (lab: Lab) => join(lab.stateDir, 'files-of-k3s.txt')

async function build(name: string): Promise<void> {
  const twin = { summary: 'no pods', minNodes: 2, workload: () => ({ pods: 0, objects: [namespace(space)] }) }
  const disabled = ['traefik', 'metrics-server', 'local-storage'] as const
  const lab = await freshLab({ name, servers: 1, agents: 1, disabled, twin, say: console.log })
  await applyAndWait(lab, [
    deployment(named('web'), web(), { nodes: ['s1'] }),
    service(named('web'), [{ port: 80, targetPort: 8080 }]),
    policy(space, 'web', { podSelector: app('web'), ingress: [{ from: [{ podSelector: app('client') }] }] }),
    ...['client', 'stranger'].map((one) => deployment(named(one), web(), { nodes: ['a1'] })),
  ])
  const operator = await operatorOf(lab)
  await operator.init({ podCidr: '10.52.0.0/16' })
  editInventory(operator, (inventory) => {
    inventory.delete('flows')
    inventory.set('accept', ['policies-paused'])
  })
  await expectPodsIn(lab, '10.42.')
}

async function connects(lab: Lab, pod: string): Promise<boolean[]> {
  const address = await kubectl(lab, "get service web -o 'jsonpath={.spec.clusterIP}'")
  return (await attemptsFromPod(lab, { node: 'a1', pod, address, port: 80, count: 3 })).map((one) => one === 'ok')
}

/** Each pod has an address of that range, the client finds and reaches the Service on the other node, and the policy holds. */
async function expectPodsIn(lab: Lab, range: string): Promise<void> {
  await everyNodeReady(lab, 's1')
  const addresses = (await kubectl(lab, "get pods -o 'jsonpath={.items[*].status.podIP}'")).split(' ')
  expect(addresses.map((address) => address.slice(0, range.length))).toEqual([range, range, range])
  const polling = { interval: 2_000, timeout: 120_000 }
  await expect
    .poll(() => kubectl(lab, "exec deploy/client -- sh -c 'nc -w 2 web 80 -e true && echo ok'"), polling)
    .toBe('ok\n')
  expect.soft(await connects(lab, 'stranger')).toEqual([false, false, false])
}

async function expectOnCilium({ lab, operator }: Scene, ...runbook: string[]): Promise<void> {
  await expectPodsIn(lab, '10.52.')
  expect.soft(await onEach(lab, `{ ip -o link; iptables-save; } | grep -E '${ofFlannel}' || :`)).toEqual(['', ''])
  expect.soft(await operator.must('plan', ...runbook)).toContain('Nothing to do')
}

async function expectOnFlannel({ lab }: Scene): Promise<void> {
  await expectPodsIn(lab, '10.42.')
  for (const { name } of lab.nodes) expect.soft(await traces(lab, name), name).toBe('')
  expect.soft(await kubectl(lab, 'get daemonsets,deployments -A -o name')).not.toContain('cilium')
}

function expectBackupOfDatastore({ operator }: Scene): void {
  const [file] = globSync(join(operator.newestRun(), 'backups/s1/**/state.db'))
  using copy = new DatabaseSync(file, { readOnly: true })
  const rows = copy
    .prepare('select count(*) as count from kine where name = ?')
    .get(`/registry/networkpolicies/${space}/web`)
  expect.soft(rows.count).toBeGreaterThan(0)
}

const noteFiles = async (lab: Lab) => writeFileSync(formerFiles(lab), await filesOfK3s(lab))

async function purge({ lab, operator }: Scene): Promise<void> {
  const planted = await plant(lab)
  const dropIn = '/etc/rancher/k3s/config.yaml.d'
  await onNode(lab, 's1', `mkdir -p ${dropIn}; echo 'disable-network-policy: true' >${dropIn}/zz-off.yaml`)
  await onNode(lab, 's1', 'systemctl restart k3s')
  await onNode(lab, 'a1', 'systemctl restart k3s-agent')
  await everyNodeReady(lab, 's1')
  // The policy admits the client, but the frozen rules know only its former address.
  await kubectl(lab, 'delete pods -l app=client')
  await kubectl(lab, 'wait --for=condition=Ready pods -l app=client --timeout=120s')
  const ipset = '/var/lib/rancher/k3s/data/current/bin/ipset'
  const ofKubeRouter = () =>
    onEach(
      lab,
      `{ iptables-save; ${ipset} list -n; } | grep -vi planted | grep -Ec 'KUBE-(ROUTER|POD-FW|NWPLCY|SRC|DST)' || :`,
    )
  expect(await connects(lab, 'client')).toEqual([false, false, false])
  const frozen = await ofKubeRouter()

  await acceptOpenPolicies(lab, operator)
  await operator.must('run', '--yes', '--runbook', 'kube-router-purge')
  expect(await connects(lab, 'client')).toEqual([true, true, true])
  expect(await ofKubeRouter()).toEqual(['0\n', '0\n'])
  await expectPlanted(lab, planted)

  await operator.must('rollback', '--yes')
  expect(await connects(lab, 'client')).toEqual([false, false, false])
  expect(await ofKubeRouter()).toEqual(frozen)
}

tell('runbooks', {
  build,
  ways: {
    'moved at once': {
      from: 'flannel',
      act: ({ lab, operator }) => noteFiles(lab).then(() => operator.must('run', '--yes')),
    },
    'moved node by node': { from: 'flannel', act: ({ operator }) => operator.must('run', '--yes', ...nodeByNode) },
  },
  parts: {
    async 'all-at-once'(scene) {
      const { lab, operator } = scene
      await noteFiles(lab)
      await operator.killedAt('task.afterApply:stop-servers', 'run', '--yes')
      expect.soft(await onEach(lab, 'systemctl is-active k3s k3s-agent | grep -cx active || :')).toEqual(['0\n', '0\n'])
      await operator.must('resume', '--yes')
      await expectOnCilium(scene)
      expectBackupOfDatastore(scene)
    },
    async 'all-at-once-rollback'(scene) {
      await scene.operator.must('rollback', '--yes')
      await expectOnFlannel(scene)
      expect.soft(await filesOfK3s(scene.lab)).toBe(readFileSync(formerFiles(scene.lab), 'utf8'))
    },
    async 'node-by-node'(scene) {
      await scene.operator.must('run', '--yes', ...nodeByNode)
      await expectOnCilium(scene, ...nodeByNode)
    },
    async 'cilium-to-flannel'(scene) {
      await scene.operator.must('run', '--yes', '--runbook', 'cilium-to-flannel')
      await expectOnFlannel(scene)
    },
    'kube-router-purge': purge,
  },
})
