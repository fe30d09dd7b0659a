import { describe, expect, test } from 'vitest'
import { noStrayMembers } from '../../../src/cluster/datastore/checks.ts'
import { datastoreHealthy } from '../../../src/cluster/datastore/health.ts'
import { parseMembers } from '../../../src/cluster/datastore/members.ts'
import { etcdState } from '../../../src/cluster/datastore/quorum.ts'
import { rollingSteps } from '../../../src/moves/k3s-restart/rolling-steps.ts'
import { questionsAbout } from '../../../src/rollback/rounds/questions.ts'
import { foundInPlace } from '../../runbooks/spoiled.ts'
import { keepInventory, trialFacts } from '../../support/kept-facts.ts'
import { judged } from '../../support/rules.ts'
import { someFacts } from '../../support/some-facts.ts'

const servers = ['s1', 's2', 's3']
const listed = (name: string, at: number, isLearner = false) => ({ name, address: `192.168.77.${at}`, isLearner })
const three = servers.map((name, at) => listed(`${name}-0a1b2c3d`, 11 + at))
const dead = listed('old-99887766', 19)

/** For each server that answers: whether it has a leader, and its number of peers. */
const answering = (members, ...states) =>
  states.map(([hasLeader, activePeers], at) => ({
    name: servers[at],
    etcd: { initialized: true, memberName: three[at].name, hasLeader, isLearner: false, activePeers, members },
  }))
const [two, one, stopped] = [
  [true, 2],
  [true, 1],
  [null, null],
]

describe.each([
  ['with', three],
  ['without', null],
])('%s a list of three members', (_, members) => {
  test.each([
    ['all vote', [two, two, two], 1],
    ['one is stopped', [one, one, stopped], 0],
    ['one is cut off', [one, one, [false, 0]], 0],
    ['one has no SSH, and the others are connected to it', [two, two], 1],
    ['one has no SSH, and only one other is connected to it', [two, one], 0],
    ['one is down', [one, one], 0],
    ['one is down, and one is connected but does not vote yet', [one, [false, 1]], -1],
    ['two are down', [[false, 0]], -2],
  ])('what etcd can spare if %s', (_what, states, spare) => {
    expect(etcdState(answering(members, ...states), servers)).toMatchObject({ spare, strays: [] })
  })
})

test.each([
  ['a dead member', [...three, dead], [two, two, two], { size: 4, spare: 0, strays: [dead] }],
  ['a learner', [...three, listed('', 19, true)], [two, two, two], { size: 3, spare: 1, strays: [] }],
  ['no member for a deleted server', three.slice(0, 2), [one, one], { size: 2, spare: 0, strays: [] }],
])("etcd's list counts, and not the inventory: %s", (_, members, states, state) => {
  expect(etcdState(answering(members, ...states), servers)).toMatchObject(state)
})

function cluster(over: object, facts = someFacts()) {
  for (const name of servers) Object.assign(facts.nodes[name].etcd, over)
  return facts
}
const lines = (findings) =>
  findings
    .filter(({ id, level }) => ['etcd-members', 'server-loss'].includes(id) && level !== 'fine')
    .map(({ level, detail, fix }) => `${level}: ${detail} => ${fix}`)

test.each([
  ['has noticed it', false],
  ['has not noticed it yet', true],
])('the server that is cut off is named, and not its healthy peers, if it %s', (_, hasLeader) => {
  const facts = cluster({ activePeers: 1 })
  Object.assign(facts.nodes.s3.etcd, { hasLeader, activePeers: 0 })
  expect(datastoreHealthy(facts)).toMatchObject([
    { level: 'blocks', detail: expect.stringContaining('etcd on s3'), fix: expect.stringContaining('log on s3') },
  ])
})

describe('a dead member', () => {
  const members = [...three, dead]
  const blocker = expect.stringMatching(
    /^blocks: .*old-99887766 .*below its quorum => .*MEMBER=old-99887766 ADDRESS=192.168.77.19$/,
  )

  test('blocks the plan, which does not say that a server may fail', () => {
    const found = foundInPlace(cluster({ members }), keepInventory)
    expect(lines(found)).toEqual([blocker])
    expect(found.map(({ id }) => id)).not.toContain('server-loss')
  })

  test('blocks the commit', () => {
    const made = [{ operation: 'handover.switched', target: 'cluster', change: {} }]
    const run = { inventory: keepInventory, facts: someFacts(), made }
    expect(lines(judged(['ends-trial'], cluster({ members }, trialFacts()), run))).toEqual([blocker])
  })

  test('is removed with its Node, if it still has one', () => {
    const facts = cluster({ members })
    facts.kube.nodes.push({ ...facts.kube.nodes[0], name: 'old', internalIp: dead.address, ready: false })
    expect(lines(noStrayMembers(facts))).toEqual([expect.stringMatching(/kubectl delete node old$/)])
  })

  test('makes a rollback ask before it restarts a server', () => {
    const asked = ({ nodes }) => {
      const round = { nodes: Object.values(nodes), servers, silent: new Map(), goal: { steps: [] } }
      return questionsAbout({ round }, [{ step: { operation: 'k3s.restart-way-back' }, node: nodes.s1 }])
    }
    expect(asked(someFacts())).toEqual([])
    expect(asked(cluster({ members }))).toEqual([expect.stringMatching(/^Without .*old-99887766, .*below its quorum/)])
  })
})

test('nobody is told to remove a member that runs', () => {
  expect(lines(noStrayMembers(cluster({ members: [...three, dead], activePeers: 3 })))).toEqual([
    expect.stringMatching(/^blocks: .* runs: old-99887766 .* => add each server/),
  ])
})

test('a list that is not known is not fine', () => {
  expect(noStrayMembers(cluster({ members: null }))).toEqual([expect.objectContaining({ level: 'unknown' })])
  const saved = someFacts()
  for (const name of servers) delete saved.nodes[name].etcd.members
  expect(noStrayMembers(saved)).toMatchObject([{ level: 'unknown', atWorst: 'warns' }])
})

test('with two servers, the plan says that each restart takes etcd below its quorum', () => {
  const outage = (facts) => {
    const inventory = { ...keepInventory, nodes: keepInventory.nodes.filter(({ name }) => name in facts.nodes) }
    return rollingSteps['commit-servers']({ inventory, facts }).outage.what
  }
  expect(outage(someFacts())).not.toContain('quorum')
  const facts = cluster({ members: three.slice(0, 2), activePeers: 1 })
  delete facts.nodes.s3
  expect(outage(facts)).toMatch(/^the Kubernetes API, .*below its quorum/)
  expect(lines(foundInPlace(facts, keepInventory))).toEqual([expect.stringMatching(/^warns: .*below its quorum/)])
})

test.each([
  ['an error', '{"kind":"Status","code":500}'],
  ['a text that is cut off', '{"members":[{"name":"s1'],
  ['no member', '{"members":[]}'],
  ['a name that a shell would run', '{"members":[{"name":"$(reboot)","peerURLs":["https://10.0.0.1:2380"]}]}'],
  ['an address that a shell would run', '{"members":[{"name":"s1","peerURLs":["https://a;reboot:2380"]}]}'],
  ['too many', JSON.stringify({ members: Array(65).fill({ name: 's1', peerURLs: ['https://10.0.0.1:2380'] }) })],
])('%s is no list of members', (_, answer) => {
  expect(parseMembers(answer)).toBeNull()
})
