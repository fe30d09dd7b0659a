import { afterAll, beforeAll, expect, test } from 'vitest'
import { applyAndWait, web } from '../../bench/in-place/workload.ts'
import { exitCodes } from '../../src/base/errors.ts'
import { find, type Lab, list } from '../../src/lab/lab.ts'
import { deployment, namespace } from '../../src/lab/scenarios/manifests.ts'
import { type Operator, operatorOf } from './support/default-k3s/operator.ts'
import { kubectl } from './support/default-k3s/ways.ts'
import { freshLab, takeDown } from './support/fresh-lab.ts'
import { onNode } from './support/lab-access.ts'
import { busybox as image } from './support/own-images.ts'
import { rejectOthers } from './support/owners-firewall.ts'

// A pod fetches metrics from its own node, whose firewall opens only the ports of K3s and Cilium. The tests go in order.
// REAL_LAB names a lab on flannel that stays afterwards.
const { REAL_LAB } = process.env
const name = REAL_LAB ?? 'real-firewall'
const named = (name: string) => ({ namespace: 'metrics', name })
const flow = 'metrics/scraper -> nodes:9100/tcp'
const rule = '-s 10.42.0.0/16 -p tcp --dport 9100 -j ACCEPT'
let lab: Lab
let operator: Operator
let fetch: string

beforeAll(async () => {
  const isThere = REAL_LAB !== undefined && list().some((one) => one.name === name && one.complete)
  const twin = { summary: 'no pods', minNodes: 2, workload: () => ({ pods: 0, objects: [namespace('empty')] }) }
  const disabled = ['traefik', 'metrics-server', 'local-storage'] as const
  lab = isThere ? find(name) : await freshLab({ name, servers: 1, agents: 1, disabled, twin, say: console.log })
  fetch = `timeout 2 wget -q -O- ${lab.nodes.find((node) => node.name === 'a1').address}:9100`
  const running = (name: string, script: string, more = {}) =>
    deployment(named(name), [{ name, image, command: ['sh', '-c', `trap exit TERM; ${script}`] }], {
      nodes: ['a1'],
      ...more,
    })
  const serves = 'mkdir -p /tmp/www; echo up >/tmp/www/index.html; httpd -f -p 9100 -h /tmp/www & wait'
  await applyAndWait(lab, [
    namespace('metrics'),
    // verify needs a server on each node to try large packets.
    ...lab.nodes.map((node) => deployment(named(`web-on-${node.name}`), web(), { nodes: [node.name] })),
    running('exporter', serves, { hostNetwork: true }),
    running('scraper', `while :; do ${fetch}; sleep 5; done`),
  ])
  operator = await operatorOf(lab)
  if (!operator.hasInventory()) await operator.init({ podCidr: 'keep' })
  await rejectOthers(lab)
})
afterAll(() => (REAL_LAB === undefined ? takeDown(name) : undefined))

const fetched = async () => (await kubectl(lab, `-n metrics exec deploy/scraper -- sh -c '${fetch} 2>&1 || :'`)).trim()
const inOneLine = (text: string) => text.replaceAll(/\s+/g, ' ')
const verify = () => operator.migrate(['verify', '--duration', '5s'])
const untilVerifyEnds = (code: number) => expect.poll(async () => (await verify()).code, { interval: 5_000 }).toBe(code)

test('the plan blocks, and gives the command', async () => {
  expect(await fetched()).toBe('up')
  const said = await operator.ends(exitCodes.blocked, ['plan'])
  console.log(said)
  expect(inOneLine(said)).toMatch(/pods on a1 would lose [^.]*9100\/tcp/)
  const commands = [...new Set(said.match(/\S+ -I INPUT .* -j ACCEPT$/gm))]
  expect(commands).toContainEqual(expect.stringContaining(rule))
  for (const node of lab.nodes) await onNode(lab, node.name, commands.join(' && '))
})

test('with that rule, the trial works', async () => {
  await operator.ends(exitCodes.stopped, ['run', '--until', 'trial', '--yes'])
  expect(await fetched()).toBe('up')
  await operator.must('verify', '--duration', '5s')
})

test('without it the flow fails in the trial, verify says WORSE, and the commit waits', async () => {
  await onNode(lab, 'a1', `iptables -w -D INPUT ${rule}`)
  expect(await fetched()).toContain('No route to host')
  await untilVerifyEnds(exitCodes.worse)
  const { said } = await verify()
  console.log(said)
  expect(inOneLine(said)).toMatch(new RegExp(`WORSE.*${flow}.*-A INPUT -j REJECT`))
  expect(inOneLine(await operator.ends(exitCodes.blocked, ['resume', '--yes']))).toContain(flow)
})

test('a switch back brings the flow back, and a K3s that stands still meanwhile does not crash', async () => {
  const pid = (await onNode(lab, 'a1', 'systemctl show -P MainPID k3s-agent')).trim()
  // flannel's socket holds the changes of fewer interfaces.
  const others = (verb: string) => `for at in $(seq 100 139); do ip link ${verb}; done`
  await onNode(lab, 'a1', others('add lxc000000000$at type veth peer name other$at && sleep 0.05'))
  await onNode(lab, 'a1', `kill -STOP ${pid}`)
  await operator
    .must('rollback', '--to', 'before-switch', '--yes')
    .finally(() => onNode(lab, 'a1', `kill -CONT ${pid}`))
  await onNode(lab, 'a1', others('delete lxc000000000$at'))
  expect(await fetched()).toBe('up')
  expect((await onNode(lab, 'a1', 'systemctl show -P MainPID k3s-agent')).trim()).toBe(pid)
})

test('with the rule again, the move finishes, and the flow works', async () => {
  await onNode(lab, 'a1', `iptables -w -I INPUT ${rule}`)
  await operator.ends(exitCodes.stopped, ['resume', '--until', 'trial', '--yes'])
  await untilVerifyEnds(0)
  const said = await operator.must('resume', '--yes')
  console.log(said)
  expect(said).toContain('the run is finished')
  expect(said).not.toMatch(/own-node|metrics\/scraper/)
  expect(await fetched()).toBe('up')
})
