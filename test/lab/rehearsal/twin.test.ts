import { expect, test } from 'vitest'
import type { KubePod } from '../../../src/access/kube/facts.ts'
import { policySpecSchema } from '../../../src/access/kube/policy-spec.ts'
import { effectiveFlags } from '../../../src/cluster/k3s/effective-flags.ts'
import { imagesOf } from '../../../src/lab/images.ts'
import { releaseAbilities } from '../../../src/lab/kit.ts'
import { twinOf } from '../../../src/lab/rehearsal/twin.ts'
import { someFacts, someNode } from '../../support/some-facts.ts'
import { airgapImages } from '../support/default-k3s/images.ts'
import { standin } from '../support/standin.ts'

const facts = () => {
  const made = someFacts()
  // The cluster has other addresses and devices than a lab.
  const text = JSON.stringify(made).replaceAll('192.168.77.', '10.1.2.').replaceAll('"eth0"', '"ens18"')
  return JSON.parse(text) as typeof made
}
const pod = (name: string, owner: string, more: Partial<KubePod> = {}): KubePod => {
  const [first] = someFacts().kube.pods
  if (first === undefined) throw new Error('no pod')
  return { ...first, name, owner, ...more }
}
const objectsOf = (cluster: ReturnType<typeof facts>) => {
  const twin = twinOf(cluster, standin)
  const names = ['s1', 's2', 's3', 'a1'].slice(0, twin.servers + twin.agents)
  return { twin, workload: twin.scenario.workload(names, imagesOf()) }
}

test('a lab has at most four nodes, three of them servers', () => {
  const many = facts()
  for (const nth of [2, 3, 4]) many.nodes[`a${nth}`] = { ...someNode(`a${nth}`, nth + 2, 'agent') }
  const { servers, agents, differences } = twinOf(many, standin)
  expect({ servers, agents }).toEqual({ servers: 3, agents: 1 })
  expect(differences).toContain('the cluster has 3 servers and 4 agents, the copy has 3 and 1')
  expect(twinOf(facts(), standin).differences.join()).not.toContain('the copy has')
})

test("flags of K3s are copied to the places where they are, without the lab's own and secrets", () => {
  const cluster = facts()
  const s1 = cluster.nodes.s1
  if (s1 === undefined) throw new Error('no s1')
  const file = { sha256: 'a'.repeat(64), mode: 0o600, uid: 0, gid: 0 }
  s1.unit.execStart.push('--cluster-init', '--flannel-backend=vxlan', '--datastore-endpoint', '***')
  s1.k3s.files['/etc/rancher/k3s/config.yaml'] = {
    ...file,
    text: 'token: "***"\nnode-ip: 10.1.2.11\nwrite-kubeconfig-mode: "0644"\nkubelet-arg: [config=/etc/kubelet.yaml]\n',
  }
  s1.k3s.files['/etc/rancher/k3s/config.yaml.d/net.yaml'] = { ...file, text: 'disable-network-policy: false\n' }
  const { scenario, differences } = twinOf(cluster, standin)
  expect(scenario.k3sFlags?.('s1')).toEqual({
    execStart: [['flannel-backend', 'vxlan']],
    config: [['write-kubeconfig-mode', '0644']],
    dropIns: { 'net.yaml': [['disable-network-policy', false]] },
  })
  expect(differences).toContain('flags of K3s that are not copied: datastore-endpoint, kubelet-arg')
})

test('pods of one owner become one workload with their labels, ports and node addresses in policies', () => {
  const cluster = facts()
  const labels = { app: 'web', 'pod-template-hash': '5d8f7c' }
  const containerPorts = [{ name: 'http', port: 8080, protocol: 'TCP', hostPort: null }]
  cluster.kube.pods = [
    ...['a', 'b', 'c'].map((end) => pod(`web-${end}`, 'ReplicaSet/web-5d8f7c', { labels, containerPorts })),
    pod('agent-1', 'DaemonSet/agent'),
    pod('done', 'Job/report-1', { phase: 'Succeeded' }),
  ]
  const spec = { ingress: [{ from: [{ ipBlock: { cidr: '10.1.2.12/32' } }, { ipBlock: { cidr: '10.1.2.0/24' } }] }] }
  cluster.kube.policies = [{ namespace: 'shop', name: 'from-nodes', spec: policySpecSchema.parse(spec) }]
  const { twin, workload } = objectsOf(cluster)
  const named = (kind: string) => workload.objects.filter((object) => object.kind === kind)
  expect(named('Deployment').find(({ metadata }) => metadata.name === 'web')?.spec).toMatchObject({
    replicas: 2,
    template: {
      metadata: { labels: { app: 'web', 'cni-migrate.io/copy-of': 'web' } },
      spec: { containers: [{ ports: [{ name: 'http', containerPort: 8080 }] }] },
    },
  })
  expect(named('DaemonSet').map(({ metadata }) => metadata.name)).toEqual(['agent'])
  expect(named('NetworkPolicy')[0]?.spec).toMatchObject({
    ingress: [{ from: [{ ipBlock: { cidr: '192.168.77.12/32' } }, { ipBlock: { cidr: '192.168.77.0/24' } }] }],
  })
  // Two replicas and an agent on each of four nodes. The API would refuse null.
  expect(workload.pods).toBe(6)
  expect(JSON.stringify(workload.objects)).not.toContain(':null')
  expect(twin.differences).toContain('workloads have at most 2 replicas. Pods left out: 1')
})

test("other programs' firewall rules are copied, Kubernetes' are not", () => {
  const cluster = facts()
  const s1 = cluster.nodes.s1
  if (s1 === undefined) throw new Error('no s1')
  s1.netfilter.rulesets['ip-nft'] = `*filter
:INPUT DROP [0:0]
:FORWARD ACCEPT [0:0]
:KUBE-FIREWALL - [0:0]
:office - [0:0]
-A INPUT -j KUBE-FIREWALL
-A INPUT -s 10.1.2.12/32 -i ens18 -j office
-A office -j ACCEPT
-A office -m set --match-set blocked src -j DROP
COMMIT
`
  const { scenario, differences } = twinOf(cluster, standin)
  const rules = String(scenario.files?.find(({ path }) => path.endsWith('.rules'))?.content)
  expect(rules).toContain(':INPUT DROP [0:0]\n')
  expect(rules).toContain('-A INPUT -s 192.168.77.12/32 -i eth0 -j office\n-A office -j ACCEPT\nCOMMIT')
  expect(rules).not.toContain('KUBE-')
  expect(differences).toContain('firewall rules that use ipsets are not copied (1)')
  expect(twinOf(facts(), standin).scenario.files).toEqual([])
})

test('packaged components that a server disables, wherever, are disabled on the copy', () => {
  const cluster = facts()
  const s1 = cluster.nodes.s1
  if (s1 === undefined) throw new Error('no s1')
  const files = [
    { path: 'config.yaml', text: 'disable: [metrics-server]\n' },
    { path: 'config.yaml.d/a.yaml', text: 'disable: [traefik]\n' },
    { path: 'config.yaml.d/b.yaml', text: 'disable+: local-storage\n' },
  ]
  const args = [{ text: '--disable=coredns,servicelb', from: 'k3s.service' }]
  s1.k3s.disabled = effectiveFlags({ role: 'server', args, files, env: [] }).disabled
  const { disabled, differences } = twinOf(cluster, releaseAbilities)
  expect(disabled).toEqual(['traefik', 'servicelb', 'local-storage'])
  expect(differences).toContain('packaged components of K3s that the copy does not run: metrics-server')
})

test('components that the copy runs get no placeholders, and LoadBalancers stay LoadBalancers', () => {
  const cluster = facts()
  const inSystem = { namespace: 'kube-system', labels: {} }
  cluster.kube.pods = [
    pod('traefik-1', 'ReplicaSet/traefik', inSystem),
    pod('svclb-shop-1-a', 'DaemonSet/svclb-shop-1', inSystem),
  ]
  const ports = [{ protocol: 'TCP', port: 80, nodePort: 30_080 }]
  const balancer = { type: 'LoadBalancer', clusterIp: '10.43.0.9', ports, selector: { app: 'a' } }
  cluster.kube.services = [
    { ...balancer, namespace: 'kube-system', name: 'traefik' },
    { ...balancer, namespace: 'shop', name: 'shop' },
  ]
  const copied = (images: readonly string[]) =>
    twinOf(cluster, releaseAbilities, images)
      .scenario.workload(['s1'], imagesOf('busybox:1'))
      .objects.filter(({ kind }) => ['Deployment', 'DaemonSet', 'Service'].includes(kind))
      .map(({ kind, metadata, spec }) => `${spec?.type ?? kind} ${metadata.name}`)
  expect(copied(airgapImages)).toEqual(['LoadBalancer shop'])
  expect(copied([])).toEqual(['Deployment traefik', 'DaemonSet svclb-shop-1', 'NodePort traefik', 'NodePort shop'])
})

test('the copy has the datastore of the cluster, or says that it has another', () => {
  const cluster = facts()
  const s1 = cluster.nodes.s1
  if (!s1?.etcd) throw new Error('no s1')
  cluster.nodes = { s1 }
  const copied = (real: boolean) => {
    const { datastore, differences } = twinOf(cluster, real ? releaseAbilities : standin)
    return [datastore, ...differences.filter((line) => line.includes("cluster's datastore"))]
  }
  expect(copied(true)).toEqual(['etcd'])
  s1.etcd.initialized = false
  expect(copied(true)).toEqual(['sqlite'])
  expect(copied(false)).toEqual(['etcd', "the cluster's datastore is sqlite, the copy's is etcd"])
  s1.k3s.flags['datastore-endpoint'] = { value: '***', from: '/etc/rancher/k3s/config.yaml' }
  expect(copied(true)).toEqual(['sqlite', "the cluster's datastore is external, the copy's is sqlite"])
})

test('options make the copy smaller or other, and it says so; it has no node that the cluster lacks', () => {
  const twin = twinOf(facts(), releaseAbilities, [], { datastore: 'sqlite', agents: 0, iptables: 'legacy' })
  expect(twin).toMatchObject({ servers: 1, agents: 0, datastore: 'sqlite', iptables: 'legacy' })
  expect(twin.differences.slice(0, 3)).toEqual([
    "the cluster's datastore is etcd, the copy's is sqlite",
    'the cluster has iptables-nft, the copy has iptables-legacy',
    'the cluster has 3 servers and 1 agents, the copy has 1 and 0',
  ])
  expect(() => twinOf(facts(), releaseAbilities, [], { agents: 2 })).toThrow('--agents 2: the cluster has only 1')
})

test('a cluster without flannel is refused, because its copy would have no network', () => {
  const cluster = facts()
  if (cluster.nodes.s1) cluster.nodes.s1.k3s.flags['flannel-backend'] = { value: 'none', from: 'ExecStart' }
  expect(() => twinOf(cluster, releaseAbilities)).toThrow('runs without flannel')
})
