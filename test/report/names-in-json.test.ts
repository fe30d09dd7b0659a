/** A script reads the names to accept from `--json`, and never from a finding's text. */
import { expect, test } from 'vitest'
import { firewallKept } from '../../src/cluster/firewall/checks.ts'
import { isBlocking } from '../../src/engine/model.ts'
import { withAccepted } from '../../src/model/steps/finding.ts'
import { preflightJson } from '../../src/report/json-reports.ts'
import { keepInventory, keptFacts } from '../support/kept-facts.ts'
import { preflightOf } from '../support/rules.ts'

/** As NetBird has it: only what its own rules name gets in from the VPN, also on the way to a pod. */
const vpnRules = `*mangle
:PREROUTING ACCEPT [0:0]
-A PREROUTING -i wt0 -p tcp -m tcp --dport 22 -j ACCEPT
-A PREROUTING -i wt0 -j DROP
COMMIT
`

function cluster(rules: string) {
  const facts = structuredClone(keptFacts())
  const { network, netfilter } = facts.nodes.a1
  const link = { name: 'wt0', kind: 'wireguard', up: true, mtu: 1280, master: null, vxlanPort: null }
  network.links.push({ ...link, addresses: ['100.90.0.7/16'] })
  netfilter.rulesets['ip-legacy'] = rules
  return facts
}

const blockersInJson = (findings) =>
  JSON.parse(JSON.stringify(preflightJson('lab', findings))).findings.filter(isBlocking)

test('a NodePort that opens to a VPN without kube-proxy has its name, and that name makes it a note', () => {
  const facts = cluster(vpnRules)
  const ports = [{ protocol: 'TCP', port: 80, nodePort: 30_080 }]
  facts.kube.services.push({
    namespace: 'shop',
    name: 'web',
    type: 'NodePort',
    clusterIp: '10.43.0.9',
    selector: {},
    ports,
  })
  const found = (accept: string[]) =>
    firewallKept(facts, { ...keepInventory, accept }, {}, { kubeProxyReplacement: true }).map((one) =>
      withAccepted(one, accept),
    )
  const name = 'outside -> open:nodes:30080/tcp'
  const names = blockersInJson(found([])).map(({ accept }) => accept)
  expect(names).toContainEqual([name])
  expect(blockersInJson(found(names.flat()))).toEqual([])
  expect(found([name])).toContainEqual(expect.objectContaining({ kind: 'note', accept: [name] }))
})

test("a node's port that pods lose has its name", () => {
  const facts = cluster(
    '*filter\n:INPUT ACCEPT [0:0]\n-A INPUT -i cni0 -j ACCEPT\n-A INPUT -p tcp -m tcp --dport 9100 -j DROP\nCOMMIT\n',
  )
  facts.nodes.a1.network.tcpListeners = [{ address: '*', port: 9100 }]
  const found = preflightOf('k3s-flannel-to-cilium-in-place', { inventory: keepInventory, facts })
  expect(blockersInJson(found)).toContainEqual(expect.objectContaining({ accept: ['* -> nodes:9100/tcp'] }))
})
