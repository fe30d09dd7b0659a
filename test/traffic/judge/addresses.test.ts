import { expect, test } from 'vitest'
import { policySpecSchema } from '../../../src/access/kube/policy-spec.ts'
import { isBlocking } from '../../../src/engine/model.ts'
import { meantSilences } from '../../../src/report/outages.ts'
import { judge } from '../../../src/traffic/judge/judge.ts'
import { readExposedPorts } from '../../../src/traffic/probes/exposed-ports.ts'
import { addPod, defaultK3s, withPaths } from '../probes/some-paths.ts'
import { waysKept } from './kept.ts'

const [former, pool] = ['192.168.77.11', '192.168.77.240']

/** On s1, only ServiceLB's pod is free of policies. */
function withServiceLb() {
  const facts = defaultK3s()
  const ofNode = ({ name }) => name !== 'web-s1'
  facts.kube.pods = facts.kube.pods.filter(ofNode)
  facts.kube.pods.find(({ name }) => name === 'svclb').labels = {
    'svccontroller.k3s.cattle.io/svcname': 'traefik',
    'svccontroller.k3s.cattle.io/svcnamespace': 'kube-system',
  }
  addPod(facts, 'shop', 'caged', 's1')
  const spec = policySpecSchema.parse({ podSelector: { matchLabels: { app: 'caged' } }, policyTypes: ['Egress'] })
  facts.kube.policies.push({ namespace: 'shop', name: 'caged', spec })
  return facts
}

async function tried(facts, blocked?: string, record?) {
  const entrances = await readExposedPorts(facts, async (address) => (address === blocked ? 'timeout' : 'open'))
  const fails = ({ from, address }) => from === 'shop/caged' || address === blocked
  return { ...withPaths(facts, fails, record), entrances }
}
const before = await tried(withServiceLb())

function withPool(addresses = [pool]) {
  const facts = withServiceLb()
  facts.kube.pods = facts.kube.pods.filter(({ name }) => name !== 'svclb')
  facts.kube.services[0].addresses = addresses
  return facts
}
const verdictsAt = (now, address: string) =>
  new Set(
    judge(before, now)
      .filter((one) => one.kind === 'load-balancer' && one.address === address && one.fromNode !== 's1')
      .map(({ verdict }) => verdict),
  )

test('after a pool has replaced ServiceLB, the new address must answer, and the former one need not', async () => {
  const now = await tried(withPool(), undefined, before)
  expect([verdictsAt(now, former), verdictsAt(now, pool)]).toEqual([new Set(['as-planned']), new Set(['as-expected'])])
  expect(waysKept(before, now).filter(isBlocking)).toEqual([])
  expect(verdictsAt(await tried(withPool(), pool, before), pool)).toEqual(new Set(['broken']))
  expect(verdictsAt(await tried(withPool([]), undefined, before), former)).toEqual(new Set(['broken']))
})

test("with a pool in the inventory, no path begins or ends at ServiceLB's pod, so every path can be tried again", async () => {
  const untried = async (more) => {
    const record = await tried({ ...withServiceLb(), ...more })
    const now = await tried({ ...withPool(), ...more }, undefined, record)
    return waysKept(record, now).filter(({ id }) => id === 'ways-tried-again')
  }
  expect(await untried({})).toHaveLength(1)
  expect(await untried({ hasPool: true })).toEqual([])
})

test('the silence of the former address is no interruption', () => {
  const silentFromMs = meantSilences(before, withPool())
  const ids = [`node:s2>load-balancer:${former}:80`, 'node:s2>host-port:s1:80', 'node:s2>node-port:s1:30080']
  expect(ids.map((id) => silentFromMs(id) !== null)).toEqual([true, true, false])
})

test('a client that is gone is replaced only by one that the same policies select', async () => {
  const fromPodOnS1 = async (facts) =>
    judge(before, await tried(facts, undefined, before))
      .filter(({ kind, fromNode }) => kind === 'pod-to-node' && fromNode === 's1')
      .map(({ from, verdict }) => `${from} ${verdict}`)
  const facts = withPool()
  expect(new Set(await fromPodOnS1(facts))).toEqual(new Set(['kube-system/svclb unknown']))
  addPod(facts, 'shop', 'free', 's1')
  expect(new Set(await fromPodOnS1(facts))).toEqual(new Set(['shop/free as-expected']))
})
