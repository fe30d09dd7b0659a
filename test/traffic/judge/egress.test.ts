import { describe, expect, test } from 'vitest'
import { policySpecSchema } from '../../../src/access/kube/policy-spec.ts'
import { egressOfFlows } from '../../../src/traffic/flows/egress.ts'
import { judge } from '../../../src/traffic/judge/judge.ts'
import { egressOfNodes, readEgress } from '../../../src/traffic/probes/egress.ts'
import { addPod, defaultK3s } from '../probes/some-paths.ts'

const cage = (facts, app: string, namespace = 'shop') =>
  facts.kube.policies.push({
    namespace,
    name: `cage-${app}`,
    spec: policySpecSchema.parse({ podSelector: { matchLabels: { app } }, policyTypes: ['Egress'] }),
  })

describe('without a baseline', () => {
  function machinesOf(gateway: string, nameServers: string[] = []) {
    const facts = defaultK3s()
    facts.nodes.a1.network.routes = [
      'default via 10.9.9.9 dev wg0 table 51820',
      `default via ${gateway} dev eth0 proto dhcp`,
    ]
    facts.nodes.a1.host.nameServers = nameServers
    return egressOfNodes(facts).flatMap(({ fromNode, address }) => (fromNode === 'a1' ? address : []))
  }

  test("a pod knocks at its node's gateway and DNS server", () =>
    expect(machinesOf('192.168.77.1', ['127.0.0.53', '1.1.1.1', '10.0.0.2'])).toEqual(['192.168.77.1', '10.0.0.2']))

  test.each(['8.8.8.8', '169.254.169.254', '192.168.77.11', '10.43.0.9'])('but never at %s', (address) =>
    expect(machinesOf(address, [address])).toEqual([]),
  )
})

describe('a recorded flow', () => {
  const flow = (host: string, more = {}) => ({
    client: { kind: 'workload', name: 'shop/web-a1' },
    server: { kind: 'network', name: `${host}/24` },
    host,
    protocol: 'tcp',
    port: 445,
    ...more,
  })
  const clientsOf = (facts, ...flows) =>
    egressOfFlows(facts, flows, { cronJobs: { 'shop/backup': { app: 'backup' } } }).map(({ from }) => from)

  test.each([
    [flow('10.77.0.1'), 1],
    [flow('9.9.9.9'), 1],
    [flow('10.77.0.1', { protocol: 'udp' }), 1],
    [flow('9.9.9.9', { protocol: 'udp' }), 0],
    [flow('169.254.169.254'), 0],
    [flow('10.77.0.1', { host: undefined }), 0],
  ])('%j gets %i knocks', (one, count) => expect(clientsOf(defaultK3s(), one)).toHaveLength(count))

  test('is not tried at an excluded port, and at no more than eight public machines', () => {
    expect(clientsOf({ ...defaultK3s(), unprobed: { namespaces: [], ports: [445] } }, flow('10.77.0.1'))).toEqual([])
    expect(clientsOf(defaultK3s(), ...Array.from({ length: 50 }, (_, at) => flow(`9.9.${at}.9`)))).toHaveLength(8)
  })

  test('of a CronJob without a pod is tried from one that the same policies select, or not at all', () => {
    const [facts, ofJob] = [defaultK3s(), flow('10.77.0.1', { client: { kind: 'workload', name: 'shop/backup' } })]
    addPod(facts, 'shop', 'a-caged', 's1')
    cage(facts, 'a-caged')
    expect(clientsOf(facts, ofJob)).toEqual(['shop/web-a1'])
    cage(facts, 'backup')
    expect(clientsOf(facts, ofJob)).toEqual([])
  })

  test.each([
    ['enforced', '-A FORWARD -m comment --comment "kube-router netpol - X" -j KUBE-ROUTER-FORWARD', 'as-planned'],
    ['not enforced', '', 'broken'],
  ])('that a policy forbade before the run, where policies were %s', (_, rules, verdict) => {
    const facts = defaultK3s()
    cage(facts, 'web')
    for (const pod of facts.kube.pods) pod.labels = { app: 'web' }
    for (const { netfilter } of Object.values(facts.nodes)) netfilter.rulesets = { 'ip-nft': rules }
    const exits = egressOfFlows(facts, [flow('10.77.0.1')], undefined)
    const silent = exits.map((one) => ({ ...one, outcome: 'timeout', control: 'ok' }))
    expect(judge(facts, { ...facts, exits: silent })).toMatchObject([{ verdict }])
  })

  /** @param ofPod the outcome of each of its attempts, and the last for all further ones */
  async function verdictWith(ofPod: string[], ofNodes: string) {
    const facts = defaultK3s()
    const asked: string[] = []
    const attempt = ({ id, netns }) => {
      asked.push(netns)
      const outcome = netns === '-' ? ofNodes : ofPod.length > 1 ? ofPod.shift() : ofPod[0]
      return { id, atMs: 1, durationMs: 1, outcome, said: null, firstByteMs: null }
    }
    const run = async ({ stdin }) => ({
      kind: 'exited',
      code: 0,
      stdout: JSON.stringify({ attempts: JSON.parse(stdin).targets.map(attempt) }),
    })
    const exits = await readEgress(
      { get: () => ({ run }) },
      facts,
      egressOfFlows(facts, [flow('10.77.0.1')], undefined),
    )
    return [judge(facts, { ...facts, exits })[0].verdict, asked.includes('-')]
  }

  test.each([
    ['answers', ['ok'], 'ok', 'as-expected', false],
    ['loses six attempts', [...Array(6).fill('timeout'), 'ok'], 'ok', 'as-expected', false],
    ['is silent, and a node gets an answer', ['timeout'], 'ok', 'broken', true],
    ['is refused, and a node is not', ['refused'], 'ok', 'broken', true],
    ['is refused like a node', ['refused'], 'refused', 'as-expected', true],
    ['is silent for everybody', ['timeout'], 'timeout', 'unknown', true],
    ['comes back while the nodes are asked', [...Array(7).fill('timeout'), 'ok'], 'ok', 'as-expected', true],
  ])('that %s', async (_, ofPod, ofNodes, verdict, asksNodes) =>
    expect(await verdictWith([...ofPod], ofNodes)).toEqual([verdict, asksNodes]),
  )
})
