import { describe, expect, test } from 'vitest'
import { flannelAbsent, leftoversGone } from '../../../src/changes/cleanup/flannel.ts'
import { purgeOf } from '../../../src/changes/cleanup/purge.ts'
import { noPodOnCilium, podsOnCilium } from '../../../src/cluster/cilium/carried-pods.ts'
import { ciliumLinkOf, ciliumPodRange } from '../../../src/cluster/cilium/kept-range.ts'
import { ciliumOf, ciliumOn, inRange } from '../../../src/cluster/policies/enforcers.ts'
import { podsInRange, rangeLargeEnough, rangesFree } from '../../../src/cluster/values/pod-range-checks.ts'
import { valuesSafe } from '../../../src/cluster/values/value-checks.ts'
import { unmanagedPods } from '../../../src/evidence/diagnosis/unmanaged-pods.ts'
import { parseMove, withPodCidr } from '../../../src/inventory/move.ts'
import { parseInventory } from '../../../src/inventory/parse.ts'
import { foreignRules } from '../../../src/moves/preflight/netfilter-checks.ts'
import { firewallOpen } from '../../../src/moves/preflight/network-checks.ts'
import { oldRangeUnused } from '../../../src/moves/preflight/old-range.ts'
import { nodesAcceptPods } from '../../../src/moves/preflight/pods-accepted.ts'
import { addFile, keepInventory, keptFacts, trialFacts, veth } from '../../support/kept-facts.ts'
import { judgedIn, moveInPlace } from '../../support/rules.ts'
import { someFacts, someInventory } from '../../support/some-facts.ts'

const problems = (findings) => findings.filter(({ level }) => level !== 'fine')

describe('cilium.podCidr', () => {
  const parsed = (line: string) =>
    parseInventory(
      Buffer.from(
        `cluster: {name: a}\nnodes: [{name: s1, role: server, address: s1}]\ncilium: {version: 1.19.10${line}}`,
      ),
      'i.yaml',
    ).cilium.podCidr

  test('takes keep, and its default is still a new range', () => {
    expect([parsed(', podCidr: keep'), parsed('')]).toEqual(['keep', '10.52.0.0/16'])
    expect(() => parsed(', podCidr: Keep')).toThrow(/keep, or an IPv4 network/)
  })

  test("keep is the servers' cluster-cidr, or the pool of a Cilium that has one", () => {
    const facts = someFacts()
    facts.nodes.s1.k3s.flags['cluster-cidr'].value = '172.20.0.0/16,fd00::/56'
    expect(ciliumPodRange(facts, parseMove('keep'))).toBe('172.20.0.0/16')
    expect(ciliumPodRange(facts, parseMove('10.60.0.0/16'))).toBe('10.60.0.0/16')
    facts.kube.cilium.config = { ipam: 'cluster-pool', 'cluster-pool-ipv4-cidr': '10.52.0.0/16' }
    expect(ciliumPodRange(facts, parseMove('keep'))).toBe('10.52.0.0/16')
  })

  test('must agree with the Cilium that is installed', () => {
    expect(rangesFree(keptFacts(), someInventory, true)).toMatchObject([
      { level: 'blocks', fix: 'set cilium.podCidr in the inventory to keep' },
    ])
    const facts = someFacts()
    facts.kube.cilium.config = { ipam: 'cluster-pool', 'cluster-pool-ipv4-cidr': '10.52.0.0/16' }
    expect(rangesFree(facts, keepInventory, true)).toMatchObject([
      { level: 'blocks', fix: 'set cilium.podCidr in the inventory to 10.52.0.0/16' },
    ])
    expect(problems(podsInRange(keptFacts(), parseMove('keep')))).toEqual([])
    expect(podsInRange(keptFacts(), parseMove('10.52.0.0/16'))[0].fix).toMatch(/to keep$/)
  })
})

describe('pods on a kept range', () => {
  test("Cilium's interface is named after the sandbox", () => {
    // printf abc:eth0 | sha256sum
    expect(ciliumLinkOf('abc')).toBe('lxcb133159de544')
  })

  test('are on Cilium once their interface has its name and their node has switched', () => {
    const facts = trialFacts()
    expect(problems(podsOnCilium(facts, parseMove('keep'), 8473))).toEqual([])
    expect(noPodOnCilium(facts, parseMove('keep'))[0].level).toBe('blocks')
    for (const { handover } of Object.values(facts.nodes)) handover.network = 'flannel'
    expect(problems(podsOnCilium(facts, parseMove('keep'), 8473))).toHaveLength(4)
    expect(noPodOnCilium(facts, parseMove('keep'))[0].level).toBe('fine')
  })

  test('one that was left behind is found after its bridge is gone', () => {
    const facts = keptFacts()
    facts.nodes.s1.network.links.find(({ name }) => name.startsWith('lxc')).name = 'veth12345678'
    expect(problems(podsOnCilium(facts, parseMove('keep'), 8473))).toMatchObject([
      { target: 's1', detail: expect.stringContaining('shop/web-0') },
    ])
  })

  test("one that started while the node was read is not on flannel, whatever Docker's interfaces", () => {
    const facts = keptFacts()
    facts.nodes.s1.sandboxes.push({ ...facts.nodes.s1.sandboxes[0], id: 'new', name: 'new' })
    facts.nodes.s1.network.links.push(veth('veth0a1b2c3', 'docker0'))
    expect(problems(podsOnCilium(facts, parseMove('keep'), 8473))).toEqual([])
  })

  test('diagnose knows them by their interfaces where the API lists no endpoints', () => {
    const facts = keptFacts()
    facts.kube.cilium.endpoints = []
    facts.nodes.s2.network.links = []
    expect(unmanagedPods.judge({ facts }).diagnosis.where).toEqual(['shop/web-1 (s2)'])
  })

  test('match the ipBlocks that they matched, where Cilium matches pods by address', () => {
    const settings = { version: '1.20.5', values: { policyCIDRMatchMode: ['pods'] } }
    const matches = (enforcer) =>
      ['10.42.1.0/24', '10.42.2.0/24'].map((cidr) => inRange(enforcer, { role: 'pod', address: '10.42.1.5' }, cidr))
    expect(matches(ciliumOn(someFacts(), { ...settings, ...withPodCidr('keep') }))).toEqual([true, false])
    expect(matches(ciliumOn(someFacts(), { ...settings, ...withPodCidr('10.52.0.0/16') }))).toEqual([false, false])
    expect(matches(ciliumOn(someFacts(), keepInventory.cilium))).toEqual([false, false])
    const facts = keptFacts()
    facts.kube.cilium.chart.version = '1.20.5'
    facts.kube.cilium.config['policy-cidr-match-mode'] = 'pods'
    expect(matches(ciliumOf(facts))).toEqual([true, false])
  })
})

describe("flannel's leftovers on a kept range", () => {
  test('are its leases, and not the results of running pods', () => {
    const facts = keptFacts()
    expect(problems(leftoversGone(facts))).toEqual([])
    addFile(facts.nodes.s1, '/var/lib/cni/networks/cbr0/10.42.0.5')
    const change = { links: [], paths: ['/var/lib/cni/networks/cbr0/10.42.0.5'] }
    expect(flannelAbsent.diff(facts, 's1', undefined)).toEqual(change)
    // The node alone tells, when the API was read before Cilium came.
    facts.kube = someFacts().kube
    expect(flannelAbsent.diff(facts, 's1', undefined)).toEqual(change)
    expect(flannelAbsent.diff(trialFacts(), 's1', undefined).paths).toEqual(['/run/flannel/subnet.env'])
  })

  test('are not the host ports of a pod that runs or is starting', () => {
    const node = keptFacts().nodes.s1
    const ids = ['0a', '5a', 'dead']
    const chain = (id: string) => `CNI-DN-${id.padEnd(21, '0')}`
    node.netfilter.rulesets['ip-nft'] = [
      '*nat',
      ':CNI-HOSTPORT-DNAT - [0:0]',
      ...ids.map((id) => `:${chain(id)} - [0:0]`),
      ...ids.map(
        (id) =>
          `-A CNI-HOSTPORT-DNAT -p tcp -m comment --comment "dnat name: \\"cbr0\\" id: \\"${id}\\"" -j ${chain(id)}`,
      ),
      'COMMIT\n',
    ].join('\n')
    node.network.links.push(veth(ciliumLinkOf('5a')))
    expect(purgeOf(node, 'flannel').rulesets['ip-nft'].nat.chains).toEqual([chain('dead')])
  })
})

describe('pre-flight with keep', () => {
  test('says nothing of a new range', () => {
    const facts = someFacts()
    facts.obstacles.rangeHolders.found = [{ what: 'ConfigMap shop/proxy', bits: 16 }]
    expect(problems(oldRangeUnused(facts, someInventory))).toHaveLength(1)
    expect([...oldRangeUnused(facts, keepInventory), ...rangeLargeEnough(facts, keepInventory)]).toEqual([])
    expect(rangesFree(facts, keepInventory, true)).toMatchObject([{ detail: 'pods keep 10.42.0.0/16, UDP 8473' }])
  })

  test('says nothing of restarts', () => {
    const facts = someFacts()
    Object.assign(facts.kube.pods[0], { restartPolicy: 'Never', graceSeconds: 300 })
    facts.obstacles.volumes = [{ name: 'pv', claim: 'shop/data', kind: 'driver.longhorn.io' }]
    expect(problems(judgedIn('pods-can-move', ['restarts-pods'], facts))).toHaveLength(3)
    expect(problems(judgedIn('pods-can-move', moveInPlace, facts, { inventory: keepInventory }))).toEqual([])
  })

  test("rules for the pod range hold on, and rules for flannel's interfaces do not", () => {
    const facts = someFacts()
    const withRule = (rule: string) => {
      facts.nodes.s1.netfilter.rulesets['ip-nft'] = `*filter\n:INPUT DROP [0:0]\n-A INPUT ${rule} -j ACCEPT\nCOMMIT\n`
      return problems([...foreignRules(facts, parseMove('keep')), ...nodesAcceptPods(facts, keepInventory)])
    }
    expect(withRule('-s 10.42.0.0/16')).toEqual([])
    expect(withRule('-i cni0')).toMatchObject([
      { level: 'warns', fix: expect.stringContaining('lxc+') },
      { level: 'blocks', commands: [{ command: 'iptables-nft -I INPUT -s 10.42.0.0/16 -j ACCEPT' }] },
    ])
  })

  test("asks the firewall about K3s' range", () => {
    const facts = someFacts()
    facts.nodes.s1.firewall.silent = ['ufw']
    expect(problems(firewallOpen(facts, keepInventory))[0].fix).toBe('make sure that its rules allow 10.42.0.0/16')
  })

  test('refuses values that would disturb flannel', () => {
    const values = { endpointHealthChecking: { enabled: true }, ipv4NativeRoutingCIDR: '10.0.0.0/8' }
    const judged = (inventory) =>
      problems(valuesSafe({ ...inventory, cilium: { ...inventory.cilium, values } }, someFacts()))
    expect([judged(keepInventory).length, judged(someInventory).length]).toEqual([2, 0])
  })
})
