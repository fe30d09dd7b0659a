import { describe, expect, test } from 'vitest'
import { verification, verified } from '../../../src/evidence/diagnosis/verification.ts'
import { verdictOf } from '../../../src/report/verify-text.ts'
import { newlyWorking } from '../../../src/traffic/judge/newly-working.ts'
import { readExposedPorts } from '../../../src/traffic/probes/exposed-ports.ts'
import { readFirewalledPorts } from '../../../src/traffic/probes/firewalled-ports.ts'
import { chooseTrafficPaths } from '../../../src/traffic/probes/traffic-paths.ts'
import { closedNodePort, cluster, namesIn, withRules } from '../../cluster/firewall/cluster.ts'
import { policy } from '../../runbooks/spoiled.ts'
import { keepInventory } from '../../support/kept-facts.ts'

function listening() {
  const facts = cluster()
  facts.nodes.s1.network.tcpListeners = [22, 80, 111, 9100, 10250].map((port) => ({ address: '*', port }))
  return facts
}
const guarded = () => withRules(listening(), 'filter', '-A INPUT -p tcp -m tcp ! --dport 80 -j DROP')

/** @param shut the ports of s1 that do not answer */
async function tried(facts, shut: number[], before?) {
  const knock = async (address, port) => (address === '192.168.77.11' && shut.includes(port) ? 'timeout' : 'open')
  return {
    ways: [],
    ...facts,
    entrances: await readExposedPorts(facts, knock),
    doors: await readFirewalledPorts(facts, knock, before),
  }
}

const ofDoors = (findings) => findings.filter(({ id }) => id === 'doors-closed')
const compared = (before, now, accept: string[] = []) =>
  ofDoors(verification(keepInventory, before, { ...now, accepted: accept }))

test('a node gets two knocks, none at SSH or an excluded port, and none without rules', async () => {
  const knocked = async (facts) => (await tried(facts, [])).doors.map(({ port }) => port)
  expect(await knocked(guarded())).toEqual([111, 9100])
  expect(await knocked({ ...guarded(), unprobed: { namespaces: [], ports: [111] } })).toEqual([9100, 10250])
  expect(await knocked(listening())).toEqual([])
})

test("a closed NodePort is tried at the inventory's address, if that is no entrance", async () => {
  const facts = withRules(cluster(), 'raw', closedNodePort)
  expect((await tried(facts, [])).doors).toEqual([])
  facts.nodes.s1.address = '192.0.2.11'
  expect((await tried(facts, [])).doors).toMatchObject([{ address: '192.0.2.11', port: 30080 }])
})

test('a port that opens stops the run and is WORSE, also if its rule is gone, until it is accepted', async () => {
  const before = await tried(guarded(), [111, 9100])
  expect(compared(before, await tried(guarded(), [111, 9100], before))).toMatchObject([{ level: 'fine' }])
  const now = await tried(listening(), [111], before)
  const names = namesIn(ofDoors(verified(keepInventory).check(now, { before }, {})))
  expect(names).toEqual(['outside -> open:nodes:9100/tcp'])
  expect(verdictOf({ findings: compared(before, now), compared: null })).toBe('worse')
  expect(compared(before, now, names)).toMatchObject([{ kind: 'note' }, { level: 'fine' }])
})

test('a record of an earlier release still shows a NodePort that opens', async () => {
  const { doors: _, ways: __, ...before } = await tried(withRules(cluster(), 'raw', closedNodePort), [30080])
  expect(namesIn(compared(before, await tried(cluster(), [], before)))).toEqual(['outside -> open:nodes:30080/tcp'])
})

test('a port that has opened does not count as working at the next check', async () => {
  const before = await tried(withRules(cluster(), 'raw', closedNodePort), [30080])
  const now = await tried(cluster(), [], before)
  const worked = newlyWorking(before, now)
  expect(namesIn(compared(before, { ...now, worked }))).toEqual(['outside -> open:nodes:30080/tcp'])
})

test.each([
  [
    'was broken from inside too',
    (facts) =>
      Object.assign(facts, {
        ways: chooseTrafficPaths(facts).map((one) => ({
          ...one,
          kind: one.pathKind,
          address: '192.168.77.11',
          outcome: 'timeout',
        })),
      }),
  ],
  ['had no pod', (facts) => facts.kube.pods.splice(0)],
  ['had a policy that its owner has removed', policy({})],
])('a NodePort that %s was no closed door', async (_, spoil) => {
  const facts = cluster()
  spoil(facts)
  expect(compared(await tried(facts, [30080]), await tried(cluster(), []))).toEqual([])
})

test('a record from a machine that reached nothing only warns', async () => {
  const before = { ...cluster(), ways: [], entrances: await readExposedPorts(cluster(), async () => 'unreachable') }
  expect(compared(before, await tried(cluster(), []))).toMatchObject([{ level: 'warns' }])
})

describe('a NodePort that no rule closes', () => {
  async function recorded(losesAttempts: number) {
    let attempts = 0
    const knock = async (address, port) =>
      address === '192.168.77.11' && port === 30080 && attempts++ < losesAttempts ? 'timeout' : 'open'
    return { ...cluster(), ways: [], entrances: await readExposedPorts(cluster(), knock) }
  }

  test('is not closed after six lost attempts, and is after seven', async () => {
    expect(compared(await recorded(6), await recorded(0))).toEqual([])
    expect(compared(await recorded(7), await recorded(0))).toMatchObject([{ level: 'blocks' }])
  })

  test('is not known to have been closed, if an earlier release tried it once', async () => {
    const before = await recorded(7)
    for (const entrance of before.entrances) delete entrance.hasRepeated
    expect(compared(before, await recorded(0))).toMatchObject([{ level: 'unknown', atWorst: 'warns' }])
  })
})
