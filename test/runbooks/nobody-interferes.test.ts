import { describe, expect, test } from 'vitest'
import { keepInventory } from '../support/kept-facts.ts'
import { runningOn } from '../support/on-network.ts'
import { both, cilium, eachIsTold, foundInPlace, on, pod, policy, type Trap } from './spoiled.ts'

eachIsTold([
  [
    'networkd',
    on('s1', (node) => {
      node.host.services['systemd-networkd'] = 'active'
    }),
    'warns',
    /ManageForeignRoutes=no/,
  ],
  [
    'a unit that calls k3s-killall.sh',
    on('s1', (node) => {
      node.upkeep.killing = ['/etc/systemd/system/halt-pods.service']
    }),
    'warns',
    /halt-pods\.service runs k3s-killall\.sh/,
  ],
  [
    'upgrades',
    on('s1', (node) => {
      node.upkeep.aptInstalls = true
      node.upkeep.units['apt-daily-upgrade.timer'] = 'active'
    }),
    'warns',
    /apt-daily-upgrade\.timer is active/,
  ],
  ...[
    'zincati.service',
    'locksmithd.service',
    'nixos-upgrade.timer',
    'rancher-system-agent.service',
    'puppet.service',
  ].map(
    (unit): Trap => [
      unit,
      on('s1', (node) => {
        node.upkeep.units[unit] = 'active'
      }),
      'warns',
      new RegExp(`${unit} .*systemctl stop ${unit}`),
    ],
  ),
  [
    'facts of an older version, without configuration managers',
    on('s1', (node) => {
      node.upkeep.units = {}
    }),
    'unknown',
    /plan again without --facts/,
  ],
  [
    'the cluster autoscaler',
    pod({
      namespace: 'kube-system',
      name: 'aws-cluster-autoscaler-x',
      owner: 'ReplicaSet/aws-cluster-autoscaler-5d9c',
      labels: { 'pod-template-hash': '5d9c' },
    }),
    'warns',
    /adds and removes nodes.*kubectl -n kube-system scale deployment\/aws-cluster-autoscaler --replicas=0/,
  ],
  [
    'Fleet',
    pod({ namespace: 'cattle-fleet-system', name: 'fleet-agent-0', owner: 'StatefulSet/fleet-agent' }),
    'warns',
    /Fleet syncs.*kubectl -n cattle-fleet-system scale statefulset\/fleet-agent --replicas 0/,
  ],
  [
    'host ports among node ports',
    both(cilium({ kubeProxyReplacement: true }), pod({ hostPorts: [30080] })),
    'blocks',
    /30080/,
  ],
])

test('a move in place lets Fleet go on', () => {
  const facts = runningOn('vxlan', { dualStack: false })
  pod({ namespace: 'cattle-fleet-system', name: 'fleet-agent-0', owner: 'StatefulSet/fleet-agent' })(facts)
  const found = foundInPlace(facts, keepInventory).filter(({ id }) => id === 'gitops' || id === 'jobs-paused')
  expect(found).toMatchObject([{ level: 'fine' }])
})

describe('a policy that needs an edit', () => {
  const blocks = (except) => [
    { cidr: '172.16.0.0/12', except: ['172.16.1.0/24'] },
    { cidr: '172.16.0.0/20', except },
  ]
  function told(manager, except = []) {
    const facts = runningOn('vxlan', { dualStack: false })
    pod({ namespace: 'shop', name: 'door', labels: { app: 'door' }, hostNetwork: false })(facts)
    const from = blocks(except).map((ipBlock) => ({ ipBlock }))
    policy({ podSelector: { matchLabels: { app: 'door' } }, ingress: [{ from }] })(facts)
    Object.assign(facts.kube.policies.at(-1), manager && { manager })
    return foundInPlace(facts, keepInventory).filter(({ id, level }) => id === 'policies-same' && level !== 'fine')
  }

  test.each(['Application', 'Kustomization', 'Helm'])(
    'blocks if a %s deploys it, until its source has the edit',
    (kind) => {
      const manager = { kind, namespace: 'cd', name: 'apps' }
      expect(told(manager)).toMatchObject([
        { level: 'blocks', accept: ['policy-opens:shop/p'], fix: expect.stringContaining('migrate policies -o') },
      ])
      expect(told(manager, ['172.16.1.0/24'])).toEqual([])
    },
  )

  test('blocks if no tool deploys it too', () => expect(told(undefined)).toMatchObject([{ level: 'blocks' }]))
})
