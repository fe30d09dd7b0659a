import { expect, test } from 'vitest'
import { localApi } from '../../../src/cluster/k3s/api-checks.ts'
import { apiReachesPods, kubeProxyMode } from '../../../src/cluster/k3s/checks.ts'
import { effectiveFlags } from '../../../src/cluster/k3s/effective-flags.ts'
import { flagsInForce, flagsSupported, serverFlagsAgree } from '../../../src/cluster/k3s/flag-checks.ts'
import { controllerOff } from '../../../src/cluster/k3s/kube-router-checks.ts'
import { plan } from '../../../src/engine/planner.ts'
import type { Facts } from '../../../src/model/facts/facts.ts'
import { backendKnown, familiesKnown } from '../../../src/moves/preflight/flannel-checks.ts'
import { runbookOf } from '../../../src/run/chosen-runbook.ts'
import { both, eachIsTold, flag, on, onServers } from '../../runbooks/spoiled.ts'
import { foundBy } from '../../support/rules.ts'
import { someFacts, someInventory } from '../../support/some-facts.ts'

const restarting = { kind: 'restart' }

const flannelOff = onServers(flag('flannel-backend', 'none'))
const withoutFlannel = both(flannelOff, (facts) => {
  for (const { k3s } of Object.values(facts.nodes)) k3s.cni = { confDir: '/etc/cni/net.d', binDir: '/opt/cni/bin' }
})
const ciliumWith = (values: string) => (facts: Facts) => {
  facts.kube.cilium.chart = { by: 'helm', version: '1.17.6', values }
}

eachIsTold([
  [
    'flannel with WireGuard',
    onServers(flag('flannel-backend', 'wireguard-native')),
    'blocks',
    /only if the pods keep their addresses.*podCidr in the inventory to keep/,
  ],
  [
    'Calico or kube-flannel instead',
    withoutFlannel,
    'blocks',
    /is not K3s' own flannel.*stay with the present network/,
  ],
  [
    'flannel switched off in the files only',
    flannelOff,
    'blocks',
    /K3s runs with vxlan undo the edit.*Do not restart K3s/,
  ],
  [
    "somebody's own Cilium",
    both(withoutFlannel, ciliumWith('encryption: { enabled: true, type: wireguard }')),
    'blocks',
    /was not installed by migrate.*would replace all its values.*routing-mode-change/,
  ],
  ['servers that differ', on('s2', flag('cluster-dns', '10.43.0.11')), 'blocks', /cluster-dns differs: s1: /],
  [
    'kube-proxy off on one server',
    on('s2', flag('disable-kube-proxy', 'true')),
    'blocks',
    /disable-kube-proxy differs/,
  ],
  [
    'an edit without a restart',
    onServers(flag('disable-network-policy', 'true')),
    'blocks',
    /is true in .*K3s runs with false/,
  ],
  [
    'no annotation that shows the flags',
    (facts) => {
      for (const node of facts.kube.nodes) node.annotations = {}
    },
    'unknown',
    /k3s\.io\/node-args/,
  ],
  [
    'an agent with a server-only flag',
    on('a1', (node) => {
      flag('cluster-cidr', 'x', '/c')(node)
      node.k3s.files['/c'] = { sha256: '', mode: 0, uid: 0, gid: 0, text: '' }
    }),
    'blocks',
    /cluster-cidr is set in \/c on the agent a1/,
  ],
])

test('a cluster that an earlier run has moved goes on', () => {
  const facts = someFacts()
  both(withoutFlannel, ciliumWith('podAnnotations: { cni-migrate.io/stage: carrying }'))(facts, someInventory)
  expect(backendKnown(facts, restarting)).toMatchObject([{ level: 'fine' }])
})

const meta = { id: 'p', createdAt: '2026-11-21T10:00:00Z', toolVersion: '0', cluster: 'lab', inventoryDigest: 'd' }

/** Rancher writes the flags of its clusters as JSON. */
const withFiles = (texts: Record<string, string>) =>
  onServers(({ k3s }) => {
    const files = Object.entries(texts).map(([name, text]) => ({
      path: `/etc/rancher/k3s/config.yaml.d/${name}`,
      text,
    }))
    for (const { path, text } of files) k3s.files[path] = { sha256: 'd'.repeat(64), mode: 0o600, uid: 0, gid: 0, text }
    Object.assign(k3s.flags, effectiveFlags({ role: 'server', args: [], files, env: [] }).flags)
  })

test('a flag in JSON needs no edit: our drop-in wins', () => {
  const judged = (texts: Record<string, string>) => {
    const facts = someFacts()
    withFiles(texts)(facts)
    const { findings } = plan(runbookOf('k3s-flannel-to-cilium', someInventory), {}, facts, meta)
    return findings.filter(({ level }) => level !== 'fine')
  }
  const rancher = { '50-rancher.yaml': JSON.stringify({ 'flannel-backend': 'vxlan' }, null, 2) }
  expect(judged(rancher)).toEqual([])
})

test('no restart is advised that would leave the cluster without a CNI', () => {
  const facts = someFacts()
  flannelOff(facts)
  expect(flagsInForce(facts)[0]?.fix).toBe(
    'undo the edit: write "flannel-backend: vxlan" again. Do not restart K3s on s1 until then',
  )
})

test('no fix takes a node out of its VPN, or a member out of etcd', () => {
  const facts = someFacts()
  const names = ['vpn-auth', 'disable-etcd']
  on('s1', ({ k3s }) => {
    k3s.otherFlags = names.map((name) => ({ name, from: '/c' }))
  })(facts)
  expect(flagsSupported(facts, []).map(({ fix }) => fix)).toEqual(names.map(() => 'stay with flannel'))
})

function spoiled(spoil: (facts: Facts) => void): Facts {
  const facts = someFacts()
  spoil(facts)
  return facts
}

test('no restart is advised that would start flannel under Cilium', () => {
  const facts = spoiled(({ kube }) => {
    for (const node of kube.nodes) node.annotations['k3s.io/node-args'] = '["server","--flannel-backend","none"]'
  })
  expect(flagsInForce(facts)[0]).toMatchObject({
    detail: 'flannel-backend is vxlan by default, but K3s runs with none',
    fix: expect.stringContaining('Do not restart K3s on s1'),
  })
})

test('one cause is one blocker', () => {
  expect(familiesKnown(spoiled(onServers(flag('cluster-cidr', '10.42.0.0/16,fd00::/56'))), restarting).level).toBe(
    'blocks',
  )
  expect(controllerOff(someFacts())).toHaveLength(1)
  const onlyEtcd = on('s1', ({ k3s }) => {
    k3s.otherFlags = ['disable-apiserver', 'disable-scheduler'].map((name) => ({ name, from: '/c' }))
  })
  expect(flagsSupported(spoiled(onlyEtcd), [])).toHaveLength(1)
  const edited = spoiled(flannelOff)
  expect(backendKnown(edited, restarting)).toEqual([])
  for (const node of edited.kube.nodes) node.annotations = {}
  expect(backendKnown(edited, restarting)).toMatchObject([
    { level: 'blocks', detail: expect.stringMatching(/still runs/) },
  ])
  const stopped = on('a1', ({ unit, k3s }) => {
    Object.assign(unit, { activeState: 'inactive', subState: 'dead', mainPid: 0 })
    k3s.localApi = false
  })
  expect(localApi(spoiled(stopped), someInventory).at(-1)).toMatchObject({ level: 'unknown', atWorst: 'warns' })
})

test('the last proxy-mode counts', () => {
  const facts = spoiled(on('s1', flag('kube-proxy-arg', 'proxy-mode=iptables,proxy-mode=ipvs')))
  expect(kubeProxyMode(facts)[0]?.level).toBe('blocks')
})

test('with one server, no finding speaks of several', () => {
  const facts = spoiled(on('s1', flag('flannel-backend', 'host-gw')))
  on('s1', flag('egress-selector-mode', 'pod'))(facts)
  delete facts.nodes.s2
  delete facts.nodes.s3
  const findings = [
    serverFlagsAgree,
    (one) => backendKnown(one, restarting),
    (one) => foundBy(apiReachesPods, one),
    controllerOff,
  ].flatMap((check) => check(facts))
  expect(findings).toHaveLength(3)
  expect(JSON.stringify(findings)).not.toMatch(/servers|every server/)
})
