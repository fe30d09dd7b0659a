import { copyFileSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { satisfies } from 'semver'
import { afterAll, beforeAll, expect, type TestContext, test } from 'vitest'
import { exitCodes } from '../../src/base/errors.ts'
import { quote } from '../../src/base/quote.ts'
import { waitUntil } from '../../src/lab/host.ts'
import { find, type Lab, list, power } from '../../src/lab/lab.ts'
import { nodeDir } from '../../src/lab/layout.ts'
import { frontDoors } from './support/default-k3s/front-door.ts'
import { joinAgent, removeAgent } from './support/default-k3s/new-agent.ts'
import { type Operator, operatorOf } from './support/default-k3s/operator.ts'
import { brokenWays, everyWayWorks, gapsDuring, kubectl } from './support/default-k3s/ways.ts'
import { freshLab, realK3s, takeDown } from './support/fresh-lab.ts'
import { onNode } from './support/lab-access.ts'

// The K3s that `curl | sh` installs. One cluster for all tests; each first brings it to flannel or Cilium, so `-t` can
// choose any. REAL_LAB names a lab that stays afterwards, and is used again if it is there.
const { REAL_LAB, REAL_INSTALL_SH } = process.env
const name = REAL_LAB ?? 'real-default'
let lab: Lab
let operator: Operator

beforeAll(async () => {
  const isThere = REAL_LAB !== undefined && list().some((one) => one.name === name && one.complete)
  lab = isThere
    ? find(name)
    : await freshLab({ name, servers: 1, agents: 1, twin: await frontDoors(), say: console.log })
  operator = await operatorOf(lab)
})
afterAll(() => (REAL_LAB === undefined ? takeDown(name) : undefined))

const hasCilium = async () => (await kubectl(lab, '-n kube-system get daemonset cilium --ignore-not-found')) !== ''

async function startOn(network: 'flannel' | 'cilium'): Promise<void> {
  if (!operator.hasInventory()) await operator.init()
  if ((await hasCilium()) !== (network === 'cilium'))
    await operator.must(network === 'cilium' ? 'run' : 'rollback', '--yes')
  await everyWayWorks(lab)
}

/** Traefik has one pod, and its start is not ours to shorten: the Ingress' gaps are only shown. */
async function expectShortGaps(what: string, work: () => Promise<unknown>): Promise<void> {
  const gapsMs = Object.entries(await gapsDuring(lab, work))
  console.log(`Longest gaps in the ${what}: ${gapsMs.map(([door, ms]) => `${door} ${ms} ms`).join(', ')}`)
  expect.soft(gapsMs.filter(([door, ms]) => !door.startsWith('Ingress') && ms > 5_000)).toEqual([])
}

test('the cluster is a default K3s: SQLite, ServiceLB and Traefik, on hosts without ipset', async () => {
  expect(await onNode(lab, 's1', 'ls /var/lib/rancher/k3s/server/db')).toContain('state.db')
  expect(await kubectl(lab, 'get nodes')).not.toContain('etcd')
  expect(await kubectl(lab, '-n kube-system get daemonsets')).toMatch(/svclb-shop.*svclb-traefik/s)
  for (const node of lab.nodes)
    expect(await onNode(lab, node.name, 'ls /usr/bin /usr/sbin')).not.toMatch(/^(ipset|conntrack)$/m)
  await everyWayWorks(lab)
})

test('the move, killed once and resumed, keeps every way in and out', async () => {
  await startOn('flannel')
  const planFile = join(operator.home, 'plan.json')
  await operator.must('preflight')
  await operator.must('plan', '-o', planFile)
  await expectShortGaps('run', async () => {
    // Here no pod is half moved: the time until somebody resumes is no outage.
    await operator.killedAt('task.afterApply:flags', 'run', planFile, '--yes')
    await operator.must('resume', '--yes')
  })
  expect(await hasCilium()).toBe(true)
  expect(await brokenWays(lab)).toEqual([])
  await operator.must('verify')
})

/** Cilium 1.19.0 to 1.19.4 drop all other ports of a LoadBalancer's address, unless its IPAM is `none` (cilium#44430). */
async function withoutProtection(work: () => Promise<void>): Promise<void> {
  const values = await kubectl(lab, "-n kube-system get helmchart cilium -o 'jsonpath={.spec.valuesContent}'")
  const setIpam = async (value: string) => {
    const valuesContent = values.replace(/(defaultLBServiceIPAM\W+)none/, `$1${value}`)
    const patch = quote(JSON.stringify({ spec: { valuesContent } }))
    await kubectl(lab, `-n kube-system patch helmchart cilium --type merge --patch ${patch}`)
    const isSet = `--for='jsonpath={.data.default-lb-service-ipam}=${value}'`
    await kubectl(lab, `-n kube-system wait configmap cilium-config ${isSet} --timeout=300s`)
    await kubectl(lab, '-n kube-system rollout restart daemonset cilium')
    await kubectl(lab, '-n kube-system rollout status daemonset cilium --timeout=300s')
  }
  try {
    await setIpam('lbipam')
    await waitUntil({ waitingFor: () => 'pods to be cut off from a node', timeoutMs: 120_000 }, async () =>
      (await brokenWays(lab)).find((way) => way.endsWith(':10250')),
    )
    await work()
  } finally {
    await setIpam('none')
  }
  await everyWayWorks(lab)
}

const onlyWithTheFault = ({ skip }: TestContext) =>
  skip(!satisfies(operator.ciliumVersion, '1.19.0 - 1.19.4'), 'this Cilium does not have the fault')

function expectTheCause(said: string): void {
  expect(said).toMatch(/ServiceLB/)
  expect(said).toMatch(/1\.19\.5|defaultLBServiceIPAM/)
}

test("verify blocks without the protection against Cilium's ServiceLB fault, and names it", async (context) => {
  onlyWithTheFault(context)
  await startOn('cilium')
  await withoutProtection(async () => {
    const { code, said } = await operator.migrate(['verify'])
    expect(code, said).toBe(exitCodes.worse)
    expectTheCause(said)
  })
})

test('a new agent joins with the ordinary install, and its pods work', async () => {
  await startOn('cilium')
  const agent = { name: 'a2', role: 'agent', address: '192.168.77.22' } as const
  try {
    await joinAgent(lab, agent, await realK3s(), REAL_INSTALL_SH)
    await everyWayWorks(lab, [...lab.nodes, agent])
  } finally {
    await removeAgent(lab, agent)
  }
})

test.each(['a1', 's1'])('after a reboot of %s its pods work', async (node) => {
  await startOn('cilium')
  await power(name, node, 'off')
  await power(name, node, 'on')
  await everyWayWorks(lab)
  expect(await onNode(lab, node, 'ip -brief link')).not.toMatch(/^(flannel\.1|cni0)/m)
})

test('the rollback keeps every way in and out', async () => {
  await startOn('cilium')
  await expectShortGaps('rollback', () => operator.must('rollback', '--yes'))
  expect(await hasCilium()).toBe(false)
  expect(await brokenWays(lab)).toEqual([])
  await operator.must('verify')
})

test("the last gate blocks without the protection against Cilium's ServiceLB fault, and names it", async (context) => {
  onlyWithTheFault(context)
  await startOn('flannel')
  await operator.killedAt('step.afterCheckpoint:unquiet', 'run', '--yes')
  await withoutProtection(async () => {
    const { code, said } = await operator.migrate(['resume', '--yes'])
    expect(code, said).not.toBe(exitCodes.done)
    expectTheCause(said)
  })
  await operator.must('rollback', '--yes')
})

// The last one, because it takes the cluster back in time.
test('the backup of SQLite is restored: a later object is gone, older ones are there', async () => {
  await startOn('flannel')
  if (operator.newestRun() === undefined) {
    await operator.killedAt('step.afterCheckpoint:sqlite-backup', 'run', '--yes')
    await operator.must('rollback', '--yes')
  }
  const backup = join(operator.newestRun() ?? '', 'backups/s1/snapshot')
  const token = await onNode(lab, 's1', 'cat /var/lib/rancher/k3s/server/token')
  expect(readFileSync(join(backup, 'token'), 'utf8') === token, "the backup has the server's token").toBe(true)
  const older = () => kubectl(lab, "-n web get deployments,services,ingresses -o 'jsonpath={.items[*].metadata.uid}'")
  const before = await older()
  await kubectl(lab, '-n default create configmap later')

  await onNode(lab, 's1', 'systemctl stop k3s && cd /var/lib/rancher/k3s/server/db && rm -f state.db-wal state.db-shm')
  copyFileSync(join(backup, 'state.db'), join(nodeDir(name, 's1'), 'rancher/k3s/server/db/state.db'))
  await onNode(lab, 's1', 'timeout 300 systemctl start k3s')
  // Its caches are newer than the datastore now.
  await onNode(lab, 'a1', 'timeout 300 systemctl restart k3s-agent')

  expect(await kubectl(lab, '-n default get configmap later --ignore-not-found')).toBe('')
  expect(await older()).toBe(before)
  await everyWayWorks(lab)
})
