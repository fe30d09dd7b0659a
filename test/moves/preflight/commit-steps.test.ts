import { describe, expect, test } from 'vitest'
import { wholeFix } from '../../../src/engine/model.ts'
import { commitChecks } from '../../../src/moves/preflight/commit-steps.ts'
import { policy } from '../../runbooks/spoiled.ts'
import { keepInventory, trialFacts } from '../../support/kept-facts.ts'
import { someFacts } from '../../support/some-facts.ts'

const ofKubeRouter = `-A INPUT -j KUBE-ROUTER-INPUT
-A INPUT -m mark --mark 0x20000/0x20000 -j ACCEPT`
const skip = '-A KUBE-ROUTER-INPUT ! -i cni0 -m comment --comment cni-migrate -j RETURN\n'
const firewall = (first = '') => `*filter
:INPUT ACCEPT [0:0]
:KUBE-ROUTER-INPUT - [0:0]
:KUBE-POD-FW-AAAAAAAAAAAAAAAA - [0:0]
${ofKubeRouter}
-A INPUT -p tcp -m multiport --dports 22,6443,10250 -j ACCEPT
-A INPUT -j REJECT --reject-with icmp-host-prohibited
${first}-A KUBE-ROUTER-INPUT -s 10.42.0.5/32 -j KUBE-POD-FW-AAAAAAAAAAAAAAAA
COMMIT
`
const flow = (server, more = {}) => ({
  client: { kind: 'workload', name: 'shop/web' },
  server,
  protocol: 'udp',
  port: 5353,
  via: 'direct',
  answered: true,
  ...more,
})

/** What the check before the commit says beyond the cluster's health. */
function said({ isStrict, flows = [], change = (_now) => {} }) {
  const now = trialFacts()
  for (const node of Object.values(now.nodes)) {
    if (isStrict) node.handover.isStrict = true
    node.netfilter.rulesets = {}
  }
  change(now)
  const step = commitChecks['trial-holds']({ inventory: keepInventory, facts: { ...someFacts(), flows: { flows } } })
  return step
    .check(now)
    .filter(({ id, level }) => ['commit-changes', 'own-rules-accept'].includes(id) && level !== 'fine')
    .map((one) => `${one.level}: ${one.detail}. ${wholeFix(one)}`)
}

const withExporter = (rules: string) => (now) => {
  now.nodes.a1.netfilter.rulesets = { 'ip-nft': rules }
  now.nodes.a1.network.tcpListeners = [{ address: '*', port: 9100 }]
}
const withVpn = (now) => {
  now.kube.pods[0].vpnClient = true
}
const toGroup = flow({ kind: 'group', name: '224.0.0.251' })

test('nothing is said of a cluster that no change concerns', () => {
  const flows = [flow({ kind: 'workload', name: 'shop/web' }, { via: 'node' }), { ...toGroup, answered: false }]
  for (const isStrict of [true, false]) expect(said({ isStrict, flows })).toEqual([])
})

describe('a trial that an earlier release began', () => {
  test('does not commit while pods would lose a port of their node', () => {
    expect(said({ isStrict: false, change: withExporter(firewall()) })).toEqual([
      expect.stringMatching(
        /^blocks: pods on a1 would lose access to 9100\/tcp.* -I INPUT 2 -s 10\.42\.0\.0\/16 -p tcp --dport 9100 -j ACCEPT/,
      ),
    ])
  })

  test('names its multicast and its VPN clients, and how to try that', () => {
    expect(said({ isStrict: false, flows: [toGroup], change: withVpn })).toEqual([
      expect.stringMatching(/^blocks: .*multicast.*shop\/web -> 224\.0\.0\.251.*hostNetwork/),
      expect.stringMatching(/^blocks: .*a \/32.*shop\/web.*--to before-switch/),
    ])
  })
})

describe('a strict trial', () => {
  test('has shown all that', () => {
    expect(said({ isStrict: true, flows: [toGroup], change: withVpn })).toEqual([])
    expect(said({ isStrict: true, change: withExporter(firewall(skip)) })).toEqual([])
  })

  test("has not shown a node's ports if kube-router's chain lacks our rule", () => {
    expect(said({ isStrict: true, change: withExporter(firewall()) })).toEqual([expect.stringContaining('9100/tcp')])
  })

  test('names the pings of a node', () => {
    const ping = { protocol: 'icmp', client: { kind: 'node', name: 'own-node' } }
    const flows = [flow({ kind: 'workload', name: 'shop/web' }, ping)]
    expect(said({ isStrict: true, flows })).toEqual([expect.stringMatching(/a ping.*own-node -> shop\/web/)])
  })

  test('names a flow through a NodePort to a pod with a policy', () => {
    const change = (now) => {
      policy({ podSelector: {}, policyTypes: ['Ingress'] })(now)
    }
    const flows = ['node', 'cluster-ip'].map((via) =>
      flow({ kind: 'workload', name: 'shop/web' }, { via, client: { kind: 'workload', name: `via/${via}` } }),
    )
    expect(said({ isStrict: true, flows, change })).toEqual([
      expect.stringMatching(/^warns: .* only after the commit.*: via\/node -> shop\/web\. /),
    ])
  })
})
