import { expect, test } from 'vitest'
import { effectiveFlags } from '../../../src/cluster/k3s/effective-flags.ts'
import { noEditPending } from '../../../src/cluster/k3s/pending-flags.ts'
import { restartHarm } from '../../../src/cluster/k3s/restart-harm.ts'
import { isBlocking } from '../../../src/engine/model.ts'
import { factsWithoutSecrets } from '../../../src/model/facts/secrets.ts'
import { keepInventory, trialFacts } from '../../support/kept-facts.ts'
import { beforeRestart, beforeRestartBack, judged } from '../../support/rules.ts'
import { someFacts } from '../../support/some-facts.ts'

/** A node that was started with these arguments, and has this text in its file now. ADDRESS stands for its own. */
function edited(name, started, text) {
  const facts = someFacts()
  const [node, object] = [facts.nodes[name], facts.kube.nodes.find((one) => one.name === name)]
  const files = [{ path: '/etc/rancher/k3s/config.yaml', text: text.replace('ADDRESS', object.internalIp) }]
  Object.assign(node.k3s, effectiveFlags({ role: node.unit.role, args: [], env: [], files }))
  object.annotations['k3s.io/node-args'] = JSON.stringify([node.unit.role, ...started])
  return facts
}
const names = (findings) => findings.flatMap(({ accept }) => accept ?? [])

test.each([
  ['s1', [], 'cluster-dns: 10.43.0.53', ['flag-applied:cluster-dns']],
  ['s1', ['--cluster-dns', '10.43.0.53'], 'cluster-dns: 10.43.0.53', []],
  ['s1', ['--cluster-domain', 'home'], '', ['flag-applied:cluster-domain']],
  ['s1', ['--disable', 'servicelb'], '', ['flag-applied:disable']],
  ['s1', ['--disable', 'servicelb'], 'disable: [servicelb]', []],
  ['a1', ['--snapshotter', 'native'], '', ['flag-applied:snapshotter']],
  ['a1', [], 'node-ip: 203.0.113.9', ['flag-applied:node-ip']],
  ['a1', ['--node-ip', '0.0.0.0'], 'node-ip: 0.0.0.0', []],
  ['a1', ['--node-ip', '192.168.77.21'], '', ['flag-applied:node-ip']],
  ['a1', [], 'node-external-ip: 203.0.113.9', ['flag-applied:node-external-ip']],
  ['a1', ['--node-external-ip', '203.0.113.9,2001:db8::9'], 'node-external-ip: [203.0.113.9, "2001:db8::9"]', []],
  ['s1', [], 'cluster-init: true', []],
  ['s1', ['--secrets-encryption', 'False'], 'secrets-encryption: false', []],
  // As systemd shows an argument with blanks.
  ['s1', ['--etcd-snapshot-schedule-cron', '0 */6 * * *'], 'etcd-snapshot-schedule-cron: "0"', []],
  ['s1', [], 'etcd-expose-metrics: true', ['flag-applied:etcd-expose-metrics']],
  ['s1', ['--etcd-snapshot-retention', '20'], 'etcd-snapshot-retention: 2', ['flag-applied:etcd-snapshot-retention']],
  ['s1', ['--etcd-snapshot-schedule-cron', '0 */6 * * *'], 'etcd-snapshot-schedule-cron: "0 */6 * * *"', []],
  ['s1', [], 'tls-san: [k3s.example]\ndebug: true\nnode-taint: [a=b:NoSchedule]', []],
  ['a1', ['--node-external-dns', 'a.example'], '', ['flag-applied:node-external-dns']],
  ['a1', ['--node-internal-dns', 'a,b'], 'node-internal-dns: [a, b]', []],
  ['s1', ['--secrets-encryption'], '', ['flag-applied:secrets-encryption']],
  ['s1', ['--secrets-encryption', 'true'], 'secrets-encryption: true', []],
  ['s1', ['--datastore-endpoint', '********'], '', ['flag-applied:datastore-endpoint']],
  ['s1', ['--datastore-endpoint', '********'], 'datastore-endpoint: postgres://db', []],
  ['a1', [], 'node-ip: "fd00::1,ADDRESS"', []],
  ['s1', [], 'egress-selector-mode: disabled', ['flag-applied:egress-selector-mode']],
  ['s1', [], 'egress-selector-mode: agent', []],
  ['s1', [], 'write-kubeconfig-mode: "0644"', ['flag-applied:write-kubeconfig-mode']],
  ['s1', ['--write-kubeconfig-mode', '420'], 'write-kubeconfig-mode: 0644', []],
  ['a1', [], 'lb-server-port: 7444', ['flag-applied:lb-server-port']],
  ['a1', ['--server', 'https://a:6443'], 'server: https://b:6443', ['flag-applied:server']],
  ['s1', ['--server', 'https://a:6443'], 'server: https://b:6443', []],
  ['a1', [], 'flannel-iface: eth0', []],
  ['a1', ['--flannel-iface', 'wg0'], '', ['flag-applied:flannel-iface']],
  ['a1', [], 'kubelet-arg: max-pods=10', ['flag-applied:kubelet-arg/max-pods']],
  ['a1', ['--kubelet-arg', 'max-pods=200'], 'kubelet-arg: [max-pods=10]', ['flag-applied:kubelet-arg/max-pods']],
  ['s1', ['--etcd-arg', 'a=1', '--etcd-arg', 'b=2'], 'etcd-arg: [b=2]', ['flag-applied:etcd-arg/a']],
  ['a1', ['--kubelet-arg', 'a=1', '--kubelet-arg', 'b=x<5%,y'], 'kubelet-arg: ["b=x<5%,y", a=1, v=4]', []],
  ['a1', ['--kubelet-arg', ''], 'kubelet-arg:', []],
  ['a1', ['--kubelet-arg', 'a=b c'], 'kubelet-arg: a=b', []],
  // K3s splits the last word of `--kubelet-arg --max-pods=200`.
  ['a1', ['--kubelet-arg', '--max-pods', '200', '--debug'], 'kubelet-arg: --max-pods=200', []],
  ['a1', ['--kubelet-arg', '--a', '--kubelet-arg', '--b', '-1'], 'kubelet-arg: [--a, --b=-1]', []],
])('%s, started with %j, now has %j', (name, started, text, blockers) => {
  expect(names(beforeRestart(edited(name, started, text)))).toEqual(blockers)
})

test('a rollback may bring ServiceLB back only if it ran before the run', () => {
  const now = edited('s1', ['--disable', 'servicelb'], '')
  expect(names(beforeRestartBack(edited('s1', [], ''), now))).toEqual([])
  const planned = edited('s1', ['--disable', 'servicelb'], 'disable: [servicelb]')
  expect(names(beforeRestartBack(planned, now))).toEqual(['flag-applied:disable'])
})

test('a new cluster-init would turn SQLite into etcd', () => {
  const facts = edited('s1', [], 'cluster-init: true')
  for (const node of Object.values(facts.nodes)) node.etcd = null
  expect(names(beforeRestart(facts))).toEqual(['flag-applied:cluster-init'])
})

test.each([
  ['/etc/rancher/k3s/config.yaml', ['flag-applied:datastore-endpoint']],
  ['/etc/systemd/system/k3s.service.env', []],
])('a datastore that node-args lacks, in %s', (from, blockers) => {
  const facts = edited('s1', [], '')
  facts.nodes.s1.k3s.flags['datastore-endpoint'] = { value: '***', from }
  expect(names(beforeRestart(facts))).toEqual(blockers)
})

test.each(['disable-kube-proxy: true', 'service-cidr: 10.99.0.0/16'])(
  '%s, written in the trial, blocks the commit',
  (line) => {
    const facts = trialFacts()
    const key = line.split(':')[0]
    const files = [{ path: 'config.yaml', text: line }]
    facts.nodes.s1.k3s.flags[key] = effectiveFlags({ role: 'server', args: [], env: [], files }).flags[key]
    const made = [{ operation: 'handover.switched', target: 'cluster', change: {} }]
    expect(names(judged(['restarts-k3s'], facts, { made }))).toEqual([`flag-applied:${key}`])
  },
)

test.each([
  ['["my-password=***"]', []],
  ['[max-pods=10, "my-password=***"]', ['flag-applied:kubelet-arg/max-pods']],
])('a secret that is masked in two ways is no edit: %s', (entries, blockers) => {
  const facts = edited('a1', ['--kubelet-arg', 'my-password=hunter2'], `kubelet-arg: ${entries}`)
  expect(names(beforeRestart(factsWithoutSecrets(facts)))).toEqual(blockers)
})

test('no value of an argument is shown', () => {
  const found = beforeRestart(edited('a1', ['--kubelet-arg', 'a=former'], 'kubelet-arg: a=hunter2'))
  expect(names(found)).toHaveLength(1)
  expect(JSON.stringify(found)).not.toMatch(/former|hunter2/)
})

test('what the facts of an older version lack is not compared', () => {
  const facts = edited('a1', [], '')
  facts.nodes.a1.k3s.flags['lb-server-port'] = { value: '7444', from: '/etc/systemd/system/k3s-agent.service.env' }
  expect(names(beforeRestart(facts))).toEqual([])
  const older = edited('s1', ['--kubelet-arg', 'a=1', '--write-kubeconfig-mode', '644', '--flannel-iface', 'x'], '')
  delete older.nodes.s1.k3s.passedOn
  expect(names(beforeRestart(older))).toEqual([])
})

test('an edit of the unit that systemd has not loaded blocks a run and a rollback', () => {
  const facts = edited('a1', [], '')
  facts.nodes.a1.k3s.unloadedFiles = ['/etc/systemd/system/k3s-agent.service']
  expect(beforeRestart(facts).filter(isBlocking)).toMatchObject([
    { fix: expect.stringMatching(/^on a1: systemctl daemon-reload/) },
  ])
  expect(names(beforeRestartBack(edited('a1', [], ''), facts))).toEqual([
    'file-applied:/etc/systemd/system/k3s-agent.service',
  ])
})

test('a file that was written since K3s started blocks', () => {
  const facts = edited('a1', [], '')
  facts.nodes.a1.k3s.newerFiles = ['/etc/rancher/k3s/registries.yaml']
  expect(names(beforeRestart(facts))).toEqual(['file-applied:/etc/rancher/k3s/registries.yaml'])
})

test.each([
  [['default via 192.168.77.1 dev eth0'], '', false],
  [['default via 203.0.113.1 dev eth1 metric 50', 'default via 192.168.77.1 dev eth0 metric 100'], '', true],
  [['0.0.0.0/1 via 203.0.113.1 dev eth1', 'default via 192.168.77.1 dev eth0'], '', true],
  [['default dev eth1 table 52', 'default via fe80::1 dev eth1 metric 1024 pref medium'], '', false],
  [['default via 203.0.113.1 dev eth1'], 'flannel-iface: eth0', false],
  [['default via 203.0.113.1 dev eth1'], 'node-ip: ADDRESS', false],
  [['default via 203.0.113.1 dev eth1'], 'kubelet-arg: node-ip=ADDRESS', false],
])("with the routes %j and %j, the node's address changes: %s", (routes, text, changes) => {
  const facts = edited('a1', [], text)
  const { network } = facts.nodes.a1
  network.links.push({ ...network.links[0], name: 'eth1', addresses: ['169.254.0.9/16', '203.0.113.9/24'] })
  network.routes.unshift(...routes)
  expect(names(beforeRestart(facts)).includes('node-address-changes:a1')).toBe(changes)
})

test.each([
  ['the run was interrupted', 'vxlan', '--flannel-backend=none', false],
  ['its undo was interrupted', 'none', '--flannel-backend=vxlan', false],
  ['both were', 'vxlan', '--flannel-backend=vxlan', false],
  ['the owner has edited it', 'none', '--flannel-backend=none --secrets-encryption', true],
])('a rollback finds a unit that is not loaded, because %s', (_, loaded, args, blocks) => {
  const path = '/etc/systemd/system/k3s.service'
  const withUnit = (value, words) => {
    const facts = edited('s1', [], '')
    facts.nodes.s1.k3s.files[path] = { text: `ExecStart=/bin/k3s server ${words}\n` }
    facts.nodes.s1.k3s.flags['flannel-backend'] = { value, from: path }
    return facts
  }
  const now = withUnit(loaded, args)
  now.nodes.s1.k3s.unloadedFiles = [path]
  expect(names(beforeRestartBack(withUnit('vxlan', '--flannel-backend=vxlan'), now))).toEqual(
    blocks ? [`file-applied:${path}`] : [],
  )
})

test('K3s does not start with two addresses on flannel-iface, unless it has node-ip', () => {
  const withSecond = (text) => {
    const facts = edited('a1', [], text)
    facts.nodes.a1.network.links.find(({ name }) => name === 'eth0').addresses.push('192.168.77.200/32')
    return facts
  }
  expect(beforeRestart(withSecond('flannel-iface: eth0\nnode-ip: ADDRESS')).filter(isBlocking)).toEqual([])
  const [facts, name] = [withSecond('flannel-iface: eth0'), 'k3s-start-fails:a1']
  expect(beforeRestart(facts).filter(isBlocking)).toMatchObject([{ detail: expect.stringMatching(/not start again/) }])
  expect(names(beforeRestartBack(someFacts(), facts))).toEqual([name])
  expect(restartHarm(facts.nodes.a1, facts.kube, keepInventory)?.accept).toEqual([name])
  expect(restartHarm(facts.nodes.a1, facts.kube, { ...keepInventory, accept: [name] })).toBeUndefined()
})

const url = 'https://a:6443'
const ofServer = Object.fromEntries(
  'KUBECONFIG_OUTPUT KUBECONFIG_GROUP KUBECONFIG_MODE DATASTORE_CAFILE DATASTORE_CERTFILE DATASTORE_KEYFILE DATASTORE_ENDPOINT SYSTEM_DEFAULT_REGISTRY CLUSTER_INIT SELINUX RESOLV_CONF LB_SERVER_PORT'
    .split(' ')
    .map((name) => [`K3S_${name}`, '1']),
)
test.each([
  ['a1', { K3S_URL: url }, { K3S_URL: url }, [], []],
  ['a1', { K3S_URL: url }, { K3S_URL: 'https://b:6443' }, [], ['flag-applied:server']],
  ['a1', { K3S_URL: url }, {}, ['--server', url], []],
  ['a1', { K3S_URL: url }, { K3S_URL: url }, ['--server', 'https://b:6443'], ['flag-applied:server']],
  ['a1', ofServer, ofServer, [], []],
  ['s1', ofServer, ofServer, [], []],
  ['s1', { K3S_DATA_DIR: '/var/lib/rancher/k3s/data/801b' }, {}, [], []],
  ['s1', { K3S_KUBECONFIG_MODE: '644' }, {}, ['--write-kubeconfig-mode=644'], []],
  ['s1', {}, { K3S_SELINUX: 'true' }, [], ['flag-applied:selinux']],
  ['s1', {}, {}, ['--datastore-endpoint', '***'], ['flag-applied:datastore-endpoint']],
  ['s1', { K3S_DATASTORE_ENDPOINT: '********' }, {}, [], ['flag-applied:datastore-endpoint']],
])('%s, started with the variables %j, now has %j and %j', (name, started, variables, words, blockers) => {
  const facts = edited(name, [], '')
  const [{ k3s, unit }, from] = [facts.nodes[name], '/etc/systemd/system/k3s.service']
  const env = Object.entries(variables).map(([name, value]) => ({ name, value, from }))
  Object.assign(k3s, effectiveFlags({ role: unit.role, args: words.map((text) => ({ text, from })), env, files: [] }))
  facts.kube.nodes.find((one) => one.name === name).annotations['k3s.io/node-env'] = JSON.stringify(started)
  expect(names(beforeRestart(factsWithoutSecrets(facts)))).toEqual(blockers)
})

test("no secret among K3s' variables reaches the facts", () => {
  const variables = { K3S_OWN: 'hunter2', K3S_DATASTORE_ENDPOINT: 'hunter2', K3S_URL: 'https://me:hunter2@a' }
  const masked = factsWithoutSecrets({ annotations: { 'k3s.io/node-env': JSON.stringify(variables) } })
  expect(masked.annotations['k3s.io/node-env']).toBe(
    '{"K3S_OWN":"***","K3S_DATASTORE_ENDPOINT":"***","K3S_URL":"https://***@a"}',
  )
  expect(factsWithoutSecrets(masked)).toEqual(masked)
})

test('a new server would turn SQLite into etcd', () => {
  const facts = edited('s1', [], `server: ${url}`)
  for (const node of Object.values(facts.nodes)) node.etcd = null
  expect(names(beforeRestart(facts))).toEqual(['flag-applied:server'])
})

test.each([
  ['manifests-unread:s1', (facts) => Object.assign(facts.nodes.s1, { manifests: null })],
  ['manifests-unread:Addon', (facts) => facts.obstacles.editedObjects.incomplete.push('Addon')],
  ['token-unknown:s1', (facts) => Object.assign(facts.nodes.s1.logins, { server: 'unknown' })],
  [
    'flags-unknown:a1',
    (facts) =>
      Object.assign(
        facts.kube.nodes.find(({ name }) => name === 'a1'),
        { annotations: {} },
      ),
  ],
])('what could not be read blocks a restart, but no rollback: %s', (name, spoil) => {
  const facts = someFacts()
  spoil(facts)
  expect(names(beforeRestart(facts))).toEqual([name])
  expect(beforeRestartBack(someFacts(), facts).filter(isBlocking)).toEqual([])
})

test('an edit on a node that has joined can be accepted', () => {
  const { nodes, kube } = edited('a1', [], 'snapshotter: native')
  expect(restartHarm(nodes.a1, kube, keepInventory, [noEditPending])?.accept).toEqual(['flag-applied:snapshotter'])
  expect(
    restartHarm(nodes.a1, kube, { ...keepInventory, accept: ['flag-applied:snapshotter'] }, [noEditPending]),
  ).toBeUndefined()
})

test.each([
  ['[a=b, "c,d=e"]', { a: 'b', c: '', d: 'e', more: 'x' }, []],
  ['[a=old, a=b]', { a: 'b' }, []],
  ['["my-key=***"]', { 'my-key': 'x' }, []],
  ['[a=b]', { a: 'relabelled' }, ['flag-applied:node-label/a']],
  ['[a=b]', {}, ['flag-applied:node-label/a']],
])('node-label is %s, and the Node has %j', (text, labels, blockers) => {
  const facts = edited('a1', ['--node-label', 'a=b'], `node-label: ${text}`)
  Object.assign(facts.kube.nodes.find(({ name }) => name === 'a1').labels, labels)
  expect(names(beforeRestart(factsWithoutSecrets(facts)))).toEqual(blockers)
})

test("a restart may take cilium_host's address from a Node, and no advice keeps it", () => {
  const facts = edited('a1', [], '')
  const [{ network }, object] = [facts.nodes.a1, facts.kube.nodes.find(({ name }) => name === 'a1')]
  const own = object.internalIp
  network.routes.unshift('default via 192.168.77.1 dev eth0')
  network.links.push({ ...network.links[0], name: 'cilium_host', addresses: ['10.52.3.7/32'] })
  object.internalIp = '10.52.3.7'
  expect(restartHarm(facts.nodes.a1, facts.kube, keepInventory)).toBeUndefined()
  const found = judged(['restarts-k3s', 'switches-pods'], facts).filter(({ id }) => id === 'k3s-node-address')
  expect(found.find(({ target }) => target === 'a1').fix).toContain(`node-ip: ${own}`)
})

test("an empty datastore's variable is an edit only on a server without a datastore of its own", () => {
  const facts = edited('s1', [], '')
  facts.nodes.s1.k3s.files['/etc/k3s.env'] = { text: 'K3S_DATASTORE_ENDPOINT=***\n' }
  facts.kube.nodes.find(({ name }) => name === 's1').annotations['k3s.io/node-env'] = '{"K3S_DATASTORE_ENDPOINT":"***"}'
  expect(names(beforeRestart(facts))).toEqual([])
  facts.nodes.s1.etcd = null
  expect(names(beforeRestart(facts))).toEqual(['flag-applied:datastore-endpoint'])
})
