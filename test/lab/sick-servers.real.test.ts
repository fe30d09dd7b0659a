import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { applyAndWait, web } from '../../bench/in-place/workload.ts'
import { duration } from '../../src/base/duration.ts'
import { exitCodes } from '../../src/base/errors.ts'
import { type Lab, power } from '../../src/lab/lab.ts'
import { deployment, namespace } from '../../src/lab/scenarios/manifests.ts'
import type { Operator } from './support/default-k3s/operator.ts'
import { acceptLostQuorum } from './support/edit-inventory.ts'
import { onNode } from './support/lab-access.ts'
import { leaveThreeServers, threeServers } from './support/three-servers.ts'
import { traces } from './support/traces.ts'

// The rollback of a finished move on three servers and an agent, while one server is sick. kubectl and the pods judge it.
const space = 'sick-servers'
const all = ['s1', 's2', 's3', 'a1']
let lab: Lab
let operator: Operator

/** No test makes s2 sick. */
const kubectl = (words: string) => onNode(lab, 's2', `k3s kubectl ${words}`)
const polling = { interval: 2_000, timeout: 300_000 }
const podsOn = (prefix: string, nodes: readonly string[]) =>
  nodes.map((node) => deployment({ namespace: space, name: `${prefix}-${node}` }, web(), { nodes: [node] }))

beforeAll(async () => {
  ;({ lab, operator } = await threeServers())
  acceptLostQuorum(operator)
  await applyAndWait(lab, [namespace(space), ...podsOn('old', all)])
})
afterAll(leaveThreeServers)

async function reachDns(prefix: string, nodes: readonly string[]): Promise<void> {
  const lookUp = 'nslookup -type=a kubernetes.default.svc.cluster.local'
  for (const node of nodes)
    await expect
      .poll(() => kubectl(`-n ${space} exec deploy/${prefix}-${node} -- ${lookUp}`), polling)
      .toContain('10.43.0.1\n')
}

async function expectAllOnFlannel(): Promise<void> {
  await applyAndWait(lab, podsOn('new', all))
  await reachDns('new', all)
  await reachDns('old', all)
  await kubectl(`-n ${space} delete deployment ${all.map((node) => `new-${node}`).join(' ')} --cascade=foreground`)
  for (const node of all) expect(await traces(lab, node), node).toBe('')
  expect(await kubectl('get nodes --no-headers')).not.toMatch(/NotReady|SchedulingDisabled/)
}

async function rollBack(what: string, code: number): Promise<string> {
  const beganMs = Date.now()
  const said = await operator.ends(code, ['rollback', '--yes'])
  console.log(`${what} took ${duration(Date.now() - beganMs)}\n${said}`)
  return said
}

const readiness = (node: string) =>
  kubectl(`get node ${node} -o 'jsonpath={.status.conditions[?(@.type=="Ready")].status}'`)
const hasFlannel = async (node: string) =>
  (await onNode(lab, node, 'cat /var/lib/rancher/k3s/agent/etc/containerd/config.toml')).includes(
    '/agent/etc/cni/net.d',
  )
/** kube-router can lose a rule of iptables, but leaves a table of nft's own alone. */
const block = (node: string, chains: readonly string[]) =>
  onNode(lab, node, `nft -f - <<'END'\ntable inet cut {\n${chains.join('\n')}\n}\nEND`)
const unblock = (node: string) => onNode(lab, node, 'nft delete table inet cut')
const hooked = (hook: string) => `type filter hook ${hook} priority -300`
const dnsPods = '-n kube-system get pods -l k8s-app=kube-dns'

test('a server misses the rollback, and an agent then gets "no flannel" from it: the second rollback repairs both', async () => {
  await kubectl('cordon s2 s3 a1')
  await kubectl('-n kube-system delete pods -l k8s-app=kube-dns')
  await expect.poll(() => kubectl(`${dnsPods} -o wide`), polling).toMatch(/1\/1 +Running .* s1 /)
  await kubectl('uncordon s2 s3 a1')
  await operator.must('run', '--yes')

  await power(lab.name, 's1', 'off')
  const said = await rollBack('The rollback without s1', exitCodes.stopped)
  expect(said).toMatch(/below its\s+quorum/)
  expect(said).toMatch(
    /\ns1 +unknown .*\ns2 +flannel +running +yes .*\ns3 +flannel +running +yes .*\na1 +flannel +running +yes .*\n$/,
  )
  await reachDns('old', ['s2', 's3', 'a1'])

  await power(lab.name, 's1', 'on')
  await expect.poll(() => onNode(lab, 's1', 'systemctl is-active k3s || :'), polling).toBe('active\n')
  await expect.poll(() => readiness('s1'), polling).toBe('True')
  expect([await hasFlannel('s1'), await kubectl('get node s1 --no-headers')]).toEqual([
    false,
    expect.stringContaining('SchedulingDisabled'),
  ])

  // An agent dials any server that it knows. This one finds only s1.
  const refusal = `ip saddr ${lab.nodes.find((node) => node.name === 'a1').address} tcp dport 6443 reject`
  for (const server of ['s2', 's3']) await block(server, [`chain input { ${hooked('input')}; ${refusal}; }`])
  await power(lab.name, 'a1', 'off')
  await power(lab.name, 'a1', 'on')
  await expect.poll(() => onNode(lab, 'a1', 'systemctl is-active k3s-agent || :'), polling).toBe('active\n')
  for (const server of ['s2', 's3']) await unblock(server)
  await expect.poll(() => readiness('a1'), polling).toBe('False')
  expect(await hasFlannel('a1')).toBe(false)

  const shown = await Promise.all([
    operator.ends(0, ['status']),
    operator.ends(1, ['verify']),
    operator.ends(3, ['plan']),
    operator.ends(3, ['run', '--yes']),
  ])
  console.log(shown.join('\n'))
  for (const text of shown) expect(text).toMatch(/run:\s+migrate\s+rollback/)
  for (const text of shown.slice(0, 2)) expect(text).toMatch(/a1 is not\s+Ready.*\na1 +none +running +no /s)

  await rollBack('The second rollback', exitCodes.done)
  await expectAllOnFlannel()
})

test('a server boots during the rollback, and is taken along', async () => {
  await operator.must('run', '--yes')
  await power(lab.name, 's1', 'off')
  const rollback = rollBack('The rollback while s1 boots', exitCodes.done)
  // Now it has decided to do without s1, and the agent has still to get its flags.
  const journal = () => readFileSync(join(operator.newestRun(), 'journal.jsonl'), 'utf8')
  await expect.poll(journal, { ...polling, interval: 500 }).toMatch(/"undo-intent".*"commit-servers-back"/)
  await power(lab.name, 's1', 'on')
  expect(await rollback).toContain('without s1')
  await expectAllOnFlannel()
})

test("one member's etcd ports are blocked: the healthy nodes go back, and the rollback names that member", async () => {
  await operator.must('run', '--yes')
  const drops = ['input', 'output'].map(
    (hook) =>
      `chain ${hook} { ${hooked(hook)}; meta ${hook[0]}ifname "eth0" tcp dport { 2379, 2380 } drop; meta ${hook[0]}ifname "eth0" tcp sport { 2379, 2380 } drop; }`,
  )
  // The rollback asks this server for the API first.
  await block('s3', drops)
  await expect.poll(() => readiness('s3'), polling).toBe('Unknown')
  const said = await rollBack('The rollback with s3 cut off from etcd', exitCodes.stopped)
  expect(said).toContain('etcd on s3 has lost contact')
  for (const node of ['s1', 's2', 'a1']) expect(said).toMatch(new RegExp(`\n${node} +flannel +running +yes `))
  await reachDns('old', ['s1', 's2', 'a1'])

  await unblock('s3')
  await rollBack('The second rollback', exitCodes.done)
  await expectAllOnFlannel()
})
