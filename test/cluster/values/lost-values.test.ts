/** A real cluster that has moved in place, and whose owner then applies values of their own. */
import { readFileSync } from 'node:fs'
import { gunzipSync } from 'node:zlib'
import { expect, test } from 'vitest'
import { lostValues } from '../../../src/cluster/values/lost-values.ts'
import { parseFacts } from '../../../src/collect/schema.ts'
import { diagnose } from '../../../src/evidence/diagnosis/diagnose.ts'
import { verification } from '../../../src/evidence/diagnosis/verification.ts'
import { causesIn } from '../../../src/traffic/judge/known-causes.ts'
import { healthy } from '../../evidence/diagnosis/support/evidence.ts'
import { keepInventory } from '../../support/kept-facts.ts'

const stored = gunzipSync(readFileSync(new URL('../../fixtures/stored/moved-by-0.17.2.json.gz', import.meta.url)))
const moved = () => parseFacts(JSON.parse(stored.toString()), 'the sample', '')
const nodes = Object.values(moved().nodes).map(({ name, address, unit }) => ({ name, address, role: unit.role }))
const inventory = { ...keepInventory, nodes }

/** After `helm upgrade` with an API address, its port and one operator. The ConfigMap is as the chart renders that. */
function withThreeValues({ isRestarted = true } = {}) {
  const facts = moved()
  const { cilium } = facts.kube
  cilium.chart.values = 'k8sServiceHost: 192.168.77.11\nk8sServicePort: 6443\noperator: {replicas: 1}\n'
  for (const key of ['cni-chaining-mode', 'cni-config', 'read-cni-conf', 'tunnel-port', 'devices', 'mtu'])
    delete cilium.config[key]
  Object.assign(cilium.config, { ipam: 'cluster-pool', 'cluster-pool-ipv4-cidr': '10.0.0.0/8' })
  if (!isRestarted) return facts
  for (const node of Object.values(facts.nodes)) {
    for (const link of node.network.links) if (link.name === 'cilium_vxlan') link.vxlanPort = 8472
    for (const file of Object.values(node.cni.files))
      if (file.path.endsWith('05-cilium.conflist'))
        file.text = '{"name": "cilium", "plugins": [{"type": "cilium-cni"}]}'
    // A pod with a host port has restarted, and portmap was not asked to delete its rules.
    for (const [name, rules] of Object.entries(node.netfilter.rulesets))
      node.netfilter.rulesets[name] = rules?.replaceAll(/(?<=id: \\")\w{64}/g, 'd'.repeat(64)) ?? null
  }
  return facts
}

const said = (facts) =>
  verification(inventory, moved(), facts)
    .filter(({ level }) => level !== 'fine')
    .map(({ level, id, detail, fix }) => `${level} ${id}: ${detail} | ${fix}`)
const newlySaid = (facts) => said(facts).filter((line) => !said(moved()).includes(line))

test('as the move left it, nothing is lost', () => {
  expect(lostValues(moved(), false)).toEqual({})
  expect(said(moved()).filter((line) => line.includes('values-kept'))).toEqual([])
})

test('verify names each lost value and its repair, and blames nothing else', () => {
  expect(newlySaid(withThreeValues())).toEqual([
    expect.stringMatching(
      /^blocks values-kept: .*a host port stops answering.* \| .*ipam.mode: kubernetes, cni.chainingMode: portmap, cni.configMap: cilium-config, extraConfig.cni-config: '\{.*"cbr0".*rollout restart/,
    ),
    expect.stringMatching(/^warns values-kept: .*moved to UDP 8472 \| .*set cilium.tunnelPort: 8472/),
    expect.stringMatching(/^warns values-kept: .*no pod starts on a new node/),
    expect.stringMatching(/^\w+ cilium-known-faults: .*defaultLBServiceIPAM.* \| add defaultLBServiceIPAM: none /),
  ])
})

test('while the tunnels are still on their port, the repair is to name it again', () => {
  const lines = newlySaid(withThreeValues({ isRestarted: false }))
  expect(lines[0]).toContain('tunnelPort: 8473')
  expect(lines.join()).not.toMatch(/cilium_vxlan|8472/)
})

test('a dead host port is blamed on the values', () => {
  const path = { sort: 'north-south', kind: 'host-port', from: 'node:a1', address: '192.168.77.11', port: 9100 }
  expect(causesIn(inventory.cilium.version, withThreeValues())(path)?.says).toContain('has lost cni.chainingMode')
})

test('diagnose names the values, and not the rules that their loss leaves behind', () => {
  const found = (facts) => diagnose({ ...healthy(), series: [], rejects: [], facts }).diagnoses.map(({ rule }) => rule)
  expect(found(moved())).toEqual([])
  expect(found(withThreeValues()).filter((rule) => rule !== 'nodes-cut-off')).toEqual(['lost-values'])
})

test("without kube-proxy, Cilium needs to replace it, and the API's address", () => {
  const facts = moved()
  facts.nodes.s1.k3s.flags['disable-kube-proxy'] = { value: 'true', from: '/config.yaml' }
  facts.kube.cilium.chart.values = 'k8sServiceHost: ""'
  expect(lostValues(facts, false)).toEqual({
    kubeProxyReplacement: true,
    k8sServiceHost: '127.0.0.1',
    k8sServicePort: 6444,
  })
})

test("flannel's WireGuard is lost, unless the owner has given it up", () => {
  const facts = moved()
  for (const { annotations } of facts.kube.nodes) annotations['flannel.alpha.coreos.com/backend-type'] = 'wireguard'
  expect(lostValues(facts, false)).toEqual({ 'encryption.enabled': true, 'encryption.type': 'wireguard' })
  expect(lostValues(facts, true)).toEqual({})
})

test("the line break after an earlier release's cni-config is named until it is gone", () => {
  const facts = moved()
  expect(said(facts).join()).toContain('warns cni-config-trimmed')
  facts.kube.cilium.config['cni-config'] = facts.kube.cilium.config['cni-config'].trimEnd()
  expect(said(facts).join()).not.toContain('cni-config')
})
