/** On a moved cluster. */
import { describe, expect, test } from 'vitest'
import { correctionsCanGo, needlessNow } from '../../../src/cluster/policies/earlier-releases/left.ts'
import { kubeRouter } from '../../../src/cluster/policies/enforcers.ts'
import { rangesMatched } from '../../../src/cluster/policies/running.ts'
import { surveyOf } from '../../../src/cluster/policies/survey.ts'
import { rangesKeepMeaning, rangesStage } from '../../../src/moves/stages/ranges.ts'
import { judge } from '../../../src/traffic/judge/judge.ts'
import { enforcerOf } from '../../../src/traffic/probes/candidates.ts'
import { wanting } from '../../support/hosts.ts'
import { tried } from '../../support/probe-state.ts'
import { someInventory } from '../../support/some-facts.ts'
import { foundBy } from '../../support/stage-rules.ts'
import { block, from, movedTo, shop, to, withEdits } from './shop.ts'

const both = ['pods', 'nodes']
const anywhere = () => shop(to([block('0.0.0.0/0')]))

describe('migrate policies', () => {
  test("speaks of the Cilium that runs, and not of the inventory's", () => {
    expect(surveyOf(movedTo('1.20.6', both, anywhere()), someInventory)).toMatchObject({
      running: '1.20.6',
      differences: [],
    })
  })

  test("knows the release by the agents' image where helm has no record", () => {
    const facts = movedTo('1.20.6', both, anywhere())
    facts.kube.cilium.daemonSet = { ...facts.kube.cilium.daemonSet, version: '1.20.6' }
    facts.kube.cilium.chart = null
    expect(surveyOf(facts, someInventory)).toMatchObject({ running: '1.20.6', differences: [] })
  })

  test.each([
    ['1.20.6', /^run migrate run --runbook after-update, and accept policy-opens:shop\/p0\./],
    ['1.19.6', /^apply the edits .* Or upgrade Cilium to 1\.2/],
  ])('names what lets Cilium %s match a range', (version, fix) => {
    const { differences } = surveyOf(movedTo(version, [], anywhere()), someInventory)
    expect(differences.map(({ reason }) => reason).sort()).toEqual(['inRange', 'toNodes'])
    for (const one of differences) expect(one.fix).toMatch(fix)
  })
})

describe('verify', () => {
  const [kept, lost] = [both, []].map((modes) => movedTo('1.20.6', modes, anywhere()))

  test('blocks if a policy of the record has lost its ranges, and only warns of one that never had them', () => {
    const blocked = [{ level: 'blocks', accept: ['policy-closes:shop/p0'] }]
    expect(rangesMatched(someInventory, anywhere(), kept)).toEqual([])
    expect(rangesMatched(someInventory, anywhere(), lost)).toMatchObject(blocked)
    expect(rangesMatched(someInventory, kept, lost)).toMatchObject(blocked)
    expect(rangesMatched(someInventory, lost, lost)).toMatchObject([{ level: 'warns' }])
    expect(rangesMatched(someInventory, shop(), lost)).toMatchObject([{ level: 'warns' }])
  })

  test("has nothing against the owner's choice, or against a range of other machines", () => {
    const { inventory } = wanting({ policyCIDRMatchMode: [] }, lost)
    expect(rangesMatched(inventory, kept, lost)).toEqual([])
    expect(rangesMatched(someInventory, kept, movedTo('1.20.6', [], shop(to([block('203.0.113.0/24')]))))).toEqual([])
  })
})

describe('a pair that its policy allows, and that is silent', () => {
  function verdictAfter(modes: string[], policy: object) {
    const [before, now] = [modes, both].map((one) => movedTo('1.20.6', one, shop(policy)))
    const policies = [tried('shop/web-abc-1', 'pay/client-abc-2', true, ['timeout'])]
    now.probed = { policies, otherPolicies: 0, dns: [], hostPorts: [], direct: {}, large: [] }
    return judge(before, now).find(({ sort }) => sort === 'policy').verdict
  }

  test('is no fault if only the new mode opens it, because some agents may still lack that', () => {
    expect(verdictAfter([], to([block('0.0.0.0/0')]))).toBe('as-expected')
  })

  test('is one if it was allowed before', () => {
    expect(verdictAfter(both, to([block('0.0.0.0/0')]))).toBe('broken')
    expect(verdictAfter([], to([{ namespaceSelector: {} }]))).toBe('broken')
  })
})

test("the servers' flag says who enforces policies, whatever an agent has", () => {
  const facts = movedTo('1.20.6', both, shop())
  delete facts.nodes.a1.k3s.flags['disable-network-policy']
  expect(enforcerOf(facts)).not.toBe(kubeRouter)
  delete facts.nodes.s2.k3s.flags['disable-network-policy']
  expect(enforcerOf(facts)).toBe(kubeRouter)
})

describe('the corrections of an earlier release', () => {
  /** shop/p0 admits all pods by their range, and pay/p0 has an egress rule for the nodes. */
  function corrected(version: string, modes: string[]) {
    const given = shop(from(block('10.42.0.0/16')), from({ namespaceSelector: {} }))
    const [own, added] = given.kube.policies
    const [toNodes] = shop({ ...to([block('192.168.77.0/24')]), podSelector: {} }).kube.policies
    given.kube.policies = [own, { ...added, name: 'p0-pods-in', isCorrection: true }, { ...toNodes, namespace: 'pay' }]
    const facts = movedTo(version, modes, given)
    const egress = [{ toEntities: ['host', 'remote-node'] }]
    const spec = { endpointSelector: toNodes.spec.podSelector, ingress: [], egress }
    facts.kube.cilium.corrections = [{ namespace: 'pay', name: 'p0-nodes', spec }]
    return facts
  }
  const needless = (facts) => needlessNow(facts).map(({ name }) => name)

  test('go only from the namespaces in which no connection depends on one', () => {
    expect(needless(corrected('1.20.6', []))).toEqual([])
    expect(needless(corrected('1.19.6', ['nodes']))).toEqual(['p0-nodes'])
    expect(needless(corrected('1.20.6', both))).toEqual(['p0-pods-in', 'p0-nodes'])
  })

  test('stay if their policy was tightened, because pods may depend on them', () => {
    const facts = corrected('1.20.6', both)
    facts.kube.policies[0].spec.ingress = []
    expect(needless(facts)).toEqual(['p0-nodes'])
  })

  test('can all go on a Cilium that will match pods', () => {
    expect(correctionsCanGo(corrected('1.20.6', []), someInventory)).toMatchObject([{ level: 'fine' }])
  })

  test("can't go while the owner's values rule the mode out", () => {
    const { facts, inventory } = wanting({ policyCIDRMatchMode: [] }, corrected('1.20.6', []))
    expect(correctionsCanGo(facts, inventory)).toMatchObject([
      { level: 'warns', fix: expect.stringMatching(/^remove policyCIDRMatchMode from your values/) },
    ])
  })

  test('of a workload without pods stay as if it ran', () => {
    const [other] = shop(to([{ podSelector: { matchLabels: { app: 'job' } } }])).kube.policies
    const idle = (modes: string[]) => {
      const facts = corrected('1.20.6', modes)
      facts.kube.pods = facts.kube.pods.filter(({ namespace }) => namespace !== 'shop')
      // The peer has no pod either. It will have an address in the range, as every pod has.
      facts.kube.policies.push({ ...other, name: 'other' })
      return needless(facts)
    }
    expect([idle(['nodes']), idle(both)]).toEqual([['p0-nodes'], ['p0-pods-in', 'p0-nodes']])
  })

  test('that only a second pod would need stay too', () => {
    const own = { podSelector: { matchLabels: { app: 'web' } } }
    const given = shop({ ...to([own]), policyTypes: ['Ingress', 'Egress'] }, from(own))
    given.kube.policies[1].isCorrection = true
    given.kube.pods = given.kube.pods.filter(({ namespace, node }) => namespace !== 'shop' || node === 's1')
    expect(needless(movedTo('1.20.6', both, given))).toEqual([])
  })

  test("the stage keeps the value that after-update has set before it, for ServiceLB's addresses", () => {
    const facts = corrected('1.20.6', [])
    const [{ internalIp }] = facts.kube.nodes
    const ports = [{ protocol: 'TCP', port: 80, nodePort: 30_080 }]
    facts.kube.services.push({
      namespace: 'shop',
      name: 'web',
      type: 'LoadBalancer',
      selector: {},
      ports,
      addresses: [internalIp],
    })
    const { before, values, outage } = rangesStage(wanting(null, facts))
    expect(outage.what).toContain('ipBlock')
    expect([before.defaultLBServiceIPAM, values.defaultLBServiceIPAM]).toEqual(['none', 'none'])
  })

  test('on an older one, the upgrade and the edits are named, and the edits help', () => {
    const facts = corrected('1.19.6', [])
    expect(correctionsCanGo(facts, someInventory)).toMatchObject([
      {
        level: 'warns',
        detail: expect.stringMatching(/: shop\/p0-pods-in$/),
        fix: expect.stringMatching(/upgrade Cilium to .*, or apply the edits that migrate policies -o/),
      },
    ])
    expect(correctionsCanGo(withEdits(facts, surveyOf(facts, someInventory).edits), someInventory)).toMatchObject([
      { level: 'fine' },
    ])
  })

  test('the stage that sets the mode comes only where it is missing, and the owner has chosen none', () => {
    const modeOf = (version: string, modes: string[], file: object | null = null) =>
      rangesStage(wanting(file, corrected(version, modes)))?.values.policyCIDRMatchMode
    expect([modeOf('1.20.6', []), modeOf('1.20.6', ['nodes']), modeOf('1.19.6', [])]).toEqual([both, both, ['nodes']])
    expect([modeOf('1.20.6', both), modeOf('1.20.6', [], { policyCIDRMatchMode: [] })]).toEqual([undefined, undefined])
  })
})

describe('a change to native routing', () => {
  const names = (range: string, values: object = { routingMode: 'native' }) => {
    const context = wanting(values, movedTo('1.20.6', both, shop(from(block(range)))))
    return foundBy(rangesKeepMeaning, context).flatMap(({ accept }) => accept)
  }

  test("blocks for a range that has only one of a node's two sending addresses", () => {
    expect(names('10.42.0.0/16')).toEqual(['policy-closes:shop/p0'])
    expect(names('192.168.77.0/24')).toEqual(['policy-opens:shop/p0'])
  })

  test('does not for one that has both, and neither does another change', () => {
    expect([names('0.0.0.0/0'), names('10.42.0.0/16', { debug: { enabled: true } })]).toEqual([[], []])
  })
})
