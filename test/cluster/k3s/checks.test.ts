import { expect, test } from 'vitest'
import { eachIsTold, flag, foundInPlace, on, onServers, values } from '../../runbooks/spoiled.ts'
import { keepInventory } from '../../support/kept-facts.ts'
import { someFacts } from '../../support/some-facts.ts'

eachIsTold([
  [
    'K3s that an earlier run left stopped',
    on('a1', (node) => Object.assign(node.unit, { activeState: 'failed', mainPid: 0 })),
    'blocks',
    /k3s-agent on a1 is failed/,
  ],
  [
    'a unit that somebody wrote by hand',
    on('s1', (node) => {
      node.unit.killMode = 'control-group'
    }),
    'blocks',
    /kill every container.*"KillMode=process" .*k3s\.service\.d/,
  ],
  [
    'facts of an older version, without KillMode',
    on('s1', (node) => {
      delete node.unit.killMode
    }),
    'unknown',
    /lack KillMode of k3s plan again without --facts/,
  ],
  [
    'two versions',
    (facts) => {
      facts.nodes.s1.k3s.version = 'v1.33.1+k3s1'
      facts.kube.nodes.find(({ name }) => name === 's1').kubeletVersion = 'v1.33.1+k3s1'
    },
    'warns',
    /first upgrade all nodes/,
  ],
  [
    'a release that may not start without flannel',
    (facts) => {
      for (const node of Object.values(facts.nodes)) node.k3s.version = 'v1.29.1+k3s1'
    },
    'warns',
    /k3s#9570/,
  ],
  ['another data directory', on('a1', flag('data-dir', '/srv/k3s')), 'blocks', /data-dir is \/srv\/k3s/],
  [
    "a template of containerd's configuration",
    on('s1', (node) => {
      node.k3s.containerdTemplate = true
    }),
    'blocks',
    /config\.toml\.tmpl/,
  ],
  [
    "a template that only adds to K3s' own configuration",
    on('s1', (node) => {
      Object.assign(node.k3s, { containerdTemplate: true, templateKeepsCni: true })
    }),
    'warns',
    /names no CNI directory/,
  ],
  [
    'no kube-proxy',
    (facts) => {
      onServers(flag('disable-kube-proxy', 'true'))(facts)
      for (const node of facts.kube.nodes) node.annotations['k3s.io/node-args'] = '["server","--disable-kube-proxy"]'
    },
    'blocks',
    /disable-kube-proxy is set .*another program/,
  ],
  [
    'kube-proxy with IPVS',
    on('a1', flag('kube-proxy-arg', 'proxy-mode=ipvs')),
    'blocks',
    /uses ipvs .*NodePorts then do not reach/,
  ],
  [
    'kube-proxy with nftables',
    on('a1', flag('kube-proxy-arg', 'proxy-mode=nftables')),
    'blocks',
    /uses nftables .*tested only in the move without pod restarts/,
  ],
  [
    'a configuration file of kube-proxy',
    on('a1', flag('kube-proxy-arg', 'v=2,config=/etc/kube-proxy.yaml')),
    'unknown',
    /kube-proxy on a1 reads \/etc\/kube-proxy\.yaml/,
  ],
  [
    'an egress selector that does not reach Cilium',
    onServers(flag('egress-selector-mode', 'pod')),
    'blocks',
    /egress-selector-mode is pod/,
  ],
  [
    'no API on port 6444',
    on('a1', (node) => {
      node.k3s.localApi = false
      flag('lb-server-port', '7444')(node)
    }),
    'blocks',
    /lb-server-port is 7444/,
  ],
  ['the API by a name', values({ k8sServiceHost: 'k8s.home.lan' }), 'blocks', /is a name/],
  ['the API as kubeadm has it', values({ k8sServiceHost: 'auto' }), 'blocks', /kubeadm/],
  [
    'the API on port 6443 of agents',
    values({ k8sServiceHost: '127.0.0.1', k8sServicePort: 6443 }),
    'blocks',
    /nothing answers .*\(a1\)/,
  ],
  [
    'an API address that was not tested',
    values({ k8sServiceHost: '192.168.0.45', k8sServicePort: 6443 }),
    'unknown',
    /was not tested/,
  ],
  [
    'keepalived',
    on('s1', (node) => {
      node.upkeep.units['keepalived.service'] = 'active'
    }),
    'warns',
    /keepalived\.service runs/,
  ],
])

test('kube-proxy with nftables moves in place, with a warning, and not on to a values file', () => {
  const facts = someFacts()
  on('a1', flag('kube-proxy-arg', 'proxy-mode=nftables'))(facts)
  const levels = (cilium) =>
    foundInPlace(facts, { ...keepInventory, cilium: { ...keepInventory.cilium, ...cilium } })
      .filter(({ detail }) => detail.includes('uses nftables'))
      .map(({ level }) => level)
  const wanted = { file: 'values.yaml', values: { kubeProxyReplacement: true }, lines: {}, release: {} }
  expect([levels({}), levels({ wanted })]).toEqual([['warns'], ['blocks']])
})
