/** The owner's Helm values, after the move. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect } from 'vitest'
import { followsK3sRestart, startedInRestart } from '../../../bench/gate/judges.ts'
import { announcedIn } from '../../../bench/gate/restarts.ts'
import { listPods } from '../../../bench/in-place/api.ts'
import { breaches, judgedPaths, unannounced } from '../../../bench/in-place/judge.ts'
import { exitCodes } from '../../../src/base/errors.ts'
import { yamlText } from '../../../src/base/yaml-text.ts'
import { readPlanFile } from '../../../src/engine/plan-file.ts'
import type { Lab } from '../../../src/lab/lab.ts'
import type { Operator } from '../../lab/support/default-k3s/operator.ts'
import { accept, editInventory } from '../../lab/support/edit-inventory.ts'
import { onNode } from '../../lab/support/lab-access.ts'
import type { Scene } from '../tell.ts'
import { watched } from './watched.ts'

const usual = {
  kubeProxyReplacement: true,
  // An archive need not have the digest that the chart names.
  hubble: { enabled: true, relay: { enabled: true, image: { useDigest: false } } },
  prometheus: { enabled: true },
  resources: { requests: { cpu: '100m', memory: '128Mi' } },
  envoy: { enabled: false },
  l7Proxy: false,
  operator: { replicas: 1 },
}

export function writeValues(operator: Operator, more: object = {}): void {
  writeFileSync(join(operator.home, 'values.yaml'), yamlText({ ...usual, ...more }))
  editInventory(operator, (inventory) => inventory.setIn(['cilium', 'valuesFile'], './values.yaml'))
  // Without kube-proxy, a pod or a node that calls this NodePort no longer comes from the LAN, which its policy admits.
  accept(operator, 'node-port-callers:ranges/from-lan', 'nodes -> ranges/from-lan:30880/tcp')
}

export async function applyUsualValues({ lab, operator }: Scene): Promise<void> {
  writeValues(operator)
  const file = join(operator.home, 'plan.json')
  const plan = await operator.must('plan', '--verbose', '-o', file)
  const announced = announcedIn((await readPlanFile(file)).plan.steps)
  await watched(
    lab,
    () => operator.must('run', '--yes'),
    (figures) => unannounced(figures, announced, startedInRestart(operator)),
    { mayNewPodsWait: () => followsK3sRestart(operator, plan, Date.now()) },
  )
  const status = 'k3s kubectl -n kube-system exec daemonset/cilium -c cilium-agent -- cilium-dbg status'
  expect.soft(await onNode(lab, 's1', status)).toMatch(/KubeProxyReplacement:\s+True.*Hubble:\s+Ok/s)
  expect
    .soft((await listPods(lab)).items.filter(({ name, isReady }) => name.startsWith('hubble-relay') && isReady))
    .toHaveLength(1)
  for (const { name } of lab.nodes) {
    expect.soft(await onNode(lab, name, 'iptables-save | grep "^:KUBE-SVC-" || :'), name).toBe('')
    expect.soft(await onNode(lab, name, 'ss -Hltn sport = :9962'), `the metrics of ${name}`).not.toBe('')
  }
}

const agentsOf = async (lab: Lab) =>
  (await listPods(lab)).items
    .filter(({ name }) => /^cilium-\w{5}$/.test(name))
    .map(({ node, uid, restarts, isReady }) => ({ node, uid, restarts, isReady }))

/** Cilium's map then has no room for the Services. Pre-flight can't know that. */
export async function tryBadValue({ lab, operator }: Scene): Promise<void> {
  const before = await agentsOf(lab)
  let said = ''
  writeValues(operator, { bpf: { lbMapMax: 4 } })
  await watched(
    lab,
    async () => {
      said = (await operator.ends(exitCodes.blocked, ['run', '--yes'])).replaceAll(/\s+/g, ' ')
    },
    (figures) => [
      ...breaches(figures),
      ...judgedPaths(figures).flatMap(({ name, worksAtEnd }) => (worksAtEnd ? [] : `still down at the end: ${name}`)),
    ],
  )
  writeValues(operator)
  const error = said.slice(said.lastIndexOf('error: '))
  const [, first] =
    /Only (\w+) got these values\. It has the former ones again, and the traffic works/.exec(error) ?? []
  expect(first, error).toBeDefined()
  expect.soft(error).toContain('bpf.lbMapMax')
  expect.soft(await agentsOf(lab)).toEqual(expect.arrayContaining(before.filter(({ node }) => node !== first)))
  expect(await operator.must('plan')).toContain('Nothing to do')
}
