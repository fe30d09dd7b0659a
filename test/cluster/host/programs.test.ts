import { expect, test } from 'vitest'
import type { NodeFacts } from '../../../src/model/facts/facts.ts'
import { both, cilium, eachIsTold, found, on, rules } from '../../runbooks/spoiled.ts'

const without = (program: string, host: Partial<NodeFacts['host']> = {}) =>
  on('s1', (node) => {
    node.host.commands[program] = false
    Object.assign(node.host, host)
  })
const noBtf = on('s1', (node) => {
  node.kernel.btf = false
})

test('a host needs no ipset, tc or curl', () => {
  expect(found(without('ipset'))).toEqual(found(both()))
  expect(found(both(without('tc', { kernel: '5.14.0-503.el9' }), without('curl')))).toEqual(found(both()))
})

eachIsTold([
  [
    'no gzip on Rocky Linux',
    without('gzip', { os: { id: 'rocky', version: '9' } }),
    'blocks',
    /has gzip on s1: dnf install gzip$/,
  ],
  [
    'sets that no program can read',
    both(
      without('ipset'),
      on('s1', (node) => {
        rules('*filter\n:INPUT ACCEPT [0:0]\n-A INPUT -m set --match-set A src -j DROP\nCOMMIT\n')(node)
        node.netfilter.ipsets = ''
      }),
    ),
    'blocks',
    /apt-get install ipset$/,
  ],
  [
    "advice names K3s' iptables where the host has none",
    on('s1', (node) => {
      rules('*filter\n:INPUT DROP [0:0]\nCOMMIT\n')(node)
      node.host.bundled = { 'iptables-nft': '/var/lib/rancher/k3s/data/current/bin/aux/iptables-nft' }
    }),
    'blocks',
    /On s1: \/var\/lib\/rancher\/k3s\/data\/current\/bin\/aux\/iptables-nft -I INPUT/,
  ],
  [
    'no BTF for Cilium 1.20 without kube-proxy',
    both(noBtf, cilium({ version: '1.20.2', kubeProxyReplacement: true })),
    'blocks',
    /BTF.*to 1\.1\d\.\d+, or boot/,
  ],
  ['no BTF for Cilium 1.19', both(noBtf, cilium({ version: '1.19.6' })), 'warns', /BTF.*before you upgrade/],
])
