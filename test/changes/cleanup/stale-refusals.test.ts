import { expect, test } from 'vitest'
import { staleRefusals } from '../../../src/changes/cleanup/stale-refusals.ts'
import { planRemoval } from '../../../src/cluster/netfilter/removal.ts'
import { parse } from '../../../src/cluster/netfilter/ruleset.ts'

const refusal = (chain: string, service: string, match: string) =>
  `-A ${chain} ${match} -p tcp -m comment --comment "${service} has no endpoints" -m tcp --dport 80 -j REJECT --reject-with icmp-port-unreachable`

// Seen on K3s 1.34.10 after a rollback.
const written = [
  refusal('KUBE-EXTERNAL-SERVICES', 'data/web:web', '-m addrtype --dst-type LOCAL'),
  refusal('KUBE-SERVICES', 'data/web:web', '-d 10.43.228.250/32'),
]
const right = refusal('KUBE-SERVICES', 'shop/none:web', '-d 10.43.220.45/32')
const foreign = refusal('OWN', 'data/web:web', '-d 10.43.228.250/32')

test('refusals of Services that have pods are removed, and no others', () => {
  const chains = ['KUBE-EXTERNAL-SERVICES', 'KUBE-SERVICES', 'OWN'].map((name) => `:${name} - [0:0]`)
  const rules = ['*filter', ...chains, ...written, right, foreign, 'COMMIT']
  const nat = [
    '*nat',
    ':KUBE-SERVICES - [0:0]',
    ':KUBE-SVC-ALTWUAXGMVJP45OC - [0:0]',
    '-A KUBE-SERVICES -d 10.43.228.250/32 -p tcp -m comment --comment "data/web:web cluster IP" -m tcp --dport 80 -j KUBE-SVC-ALTWUAXGMVJP45OC',
    'COMMIT',
  ]
  expect(planRemoval(parse([...rules, ...nat, ''].join('\n')), [staleRefusals])).toEqual({
    filter: { chains: [], rules: written },
  })
  expect(planRemoval(parse([...rules, ''].join('\n')), [staleRefusals])).toEqual({})
})
