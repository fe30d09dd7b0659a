import { expect, test, vi } from 'vitest'
import { withoutFlannel } from '../../../src/cluster/flannel/flags.ts'
import { kubeProxyMode } from '../../../src/cluster/k3s/checks.ts'
import { flagsEditable, flagsSupported } from '../../../src/cluster/k3s/flag-checks.ts'
import { k3sFlags } from '../../../src/cluster/k3s/flags.ts'
import { collect } from '../../../src/collect/collect.ts'
import { type Finding, isBlocking } from '../../../src/engine/model.ts'
import { plan } from '../../../src/engine/planner.ts'
import type { Facts, NodeFacts } from '../../../src/model/facts/facts.ts'
import { backendKnown, familiesKnown } from '../../../src/moves/preflight/flannel-checks.ts'
import { runbookOf } from '../../../src/run/chosen-runbook.ts'
import { machine } from '../../collect/machine.ts'
import { someFacts, someInventory } from '../../support/some-facts.ts'
import { onSqlite } from '../../support/sqlite.ts'

const restarting = { kind: 'restart' }

// Configurations from public reports and repositories, read by the scripts that run on nodes.
vi.setConfig({ testTimeout: 60_000 })

const unitFile = '/etc/systemd/system/k3s.service'
const config = '/etc/rancher/k3s/config.yaml'

interface Cluster {
  /** Words after the program in ExecStart. */
  args?: string
  program?: string
  files?: Record<string, string>
  environment?: string
  setup?: string
  version?: string
  needsReload?: boolean
}

/** A server with this configuration, as it is read from the node. */
async function read({
  args = 'server',
  program = '/usr/local/bin/k3s',
  files = {},
  environment = '',
  setup,
  needsReload,
  version = 'v1.34.4+k3s1',
}: Cluster) {
  const exec = `ExecStart={ path=${program} ; argv[]=${program} ${args} ; ignore_errors=no ; start_time=[n/a] ; stop_time=[n/a] ; pid=0 ; code=(null) ; status=0/0 }`
  const env = files['/etc/k3s.env'] === undefined ? '' : 'EnvironmentFiles=/etc/k3s.env (ignore_errors=no)\n'
  const show = `ActiveState=active\nSubState=running\nResult=success\nUnitFileState=enabled\nFragmentPath=${unitFile}\nDropInPaths=\nMainPID=7\nKillMode=process\nEnvironment=${environment}\n${env}${exec}\n`
  const node = machine('s1', {
    files: { [unitFile]: `[Service]\nExecStart=${program} ${args}\n`, ...files },
    programs: {
      systemctl: `case "$*" in
  list-unit-files*) echo 'k3s.service enabled enabled' ;;
  *NeedDaemonReload) echo NeedDaemonReload=${needsReload ? 'yes' : 'no'} ;;
  show*) printf '%s' '${show.replaceAll("'", "'\\''")}' ;;
esac`,
      k3s: `echo 'k3s version ${version} (x)'`,
    },
    ...(setup === undefined ? {} : { setup }),
  })
  const clock = { nowMs: Date.now, sleep: () => Promise.resolve() }
  return await collect(node, ['unit', 'k3s'], { address: '192.168.77.11', clock })
}

async function clusterOf(cluster: Cluster): Promise<Facts> {
  const facts = someFacts()
  const found = await read(cluster)
  facts.nodes = { s1: { ...(facts.nodes.s1 as NodeFacts), ...found } }
  return facts
}

const blocking = (findings: readonly Finding[]) =>
  findings.filter(({ level }) => level !== 'fine').map(({ level, detail }) => `${level}: ${detail}`)
const inConfig = (text: string): Cluster => ({ files: { [config]: text } })

test('flannel-conf replaces the backend of the flag', async () => {
  const facts = await clusterOf(inConfig('cluster-init: true\nflannel-conf: /etc/rancher/k3s/flannel.json\n'))
  expect(blocking(backendKnown(facts, restarting))[0]).toMatch(/^blocks: flannel does not say .* reads .*flannel\.json/)
  const node = facts.kube.nodes.find(({ name }) => name === 's1')
  if (node) node.annotations['flannel.alpha.coreos.com/backend-type'] = 'host-gw'
  expect(blocking(backendKnown(facts, restarting))[0]).toContain('flannel runs host-gw on s1')
  if (node) node.annotations['flannel.alpha.coreos.com/backend-type'] = 'vxlan'
  expect(blocking(backendKnown(facts, restarting))).toEqual([])
})

test.each<Cluster>([
  { environment: 'K3S_FLANNEL_VXLAN_DIRECT_ROUTING=true' },
  { files: { '/etc/k3s.env': "K3S_FLANNEL_VXLAN_DIRECT_ROUTING='true'\n" } },
])("flannel's variables pass the masks: %j", async (cluster) => {
  const facts = await clusterOf({ ...cluster, version: 'v1.37.4+k3s1' })
  expect(blocking(backendKnown(facts, restarting))).toEqual([expect.stringContaining('_DIRECT_ROUTING to true')])
})

test.each<[string, Cluster, RegExp]>([
  ['vpn-auth', inConfig('vpn-auth: "name=tailscale,joinKey=EXAMPLE"\n'), /vpn-auth .* VPN/],
  ['vpn-auth as a variable', { environment: 'K3S_VPN_AUTH=name=tailscale' }, /vpn-auth .* VPN/],
  [
    "the host's containerd",
    { args: 'server --cluster-init --container-runtime-endpoint unix:///run/containerd/containerd.sock' },
    /container-runtime-endpoint .* own containerd/,
  ],
  ['Docker', { args: 'server --flannel-backend vxlan --docker --node-ip 192.168.77.11' }, /docker .* own containerd/],
  ['a flag that nobody has looked at', inConfig('cni-of-tomorrow: fast\n'), /^unknown: cni-of-tomorrow/],
])('%s stops a run', async (_what, cluster, said) => {
  expect(blocking(flagsSupported(await clusterOf(cluster), [])).join('\n')).toMatch(said)
})

test('a flag that the inventory calls harmless does not', async () => {
  expect(blocking(flagsSupported(await clusterOf(inConfig('cni-of-tomorrow: fast\n')), ['cni-of-tomorrow']))).toEqual(
    [],
  )
})

test('dual-stack and IPVS', async () => {
  const dual = await clusterOf(inConfig('cluster-cidr: 10.42.0.0/16,fd00:42::/56\nservice-cidr: 10.43.0.0/16\n'))
  expect(blocking([familiesKnown(dual, restarting)])).toEqual([
    expect.stringContaining('cluster-cidr is 10.42.0.0/16,fd00:42::/56'),
  ])
  const ipvs = await clusterOf(inConfig('kube-proxy-arg:\n  - proxy-mode=ipvs\n  - ipvs-strict-arp=true\n'))
  expect(blocking(kubeProxyMode(ipvs))).toEqual([expect.stringContaining('kube-proxy uses ipvs')])
})

const editsOf = (facts: Facts) =>
  k3sFlags.diff(facts, 's1', { flags: { 'flannel-backend': 'none' } })?.files.map(({ path }) => path)

test('a configuration elsewhere gets its drop-in there; the variable wins over the flag', async () => {
  const elsewhere = '/etc/cluster/k3s.yaml'
  const args = `server --config ${elsewhere}`
  expect(editsOf(await clusterOf({ args, files: { [elsewhere]: 'cluster-init: true\n' } }))).toEqual([
    `${elsewhere}.d/90-cni-migrate.yaml`,
  ])
  const environment = 'K3S_CONFIG_FILE=/etc/other.yaml'
  const both = await clusterOf({ args, environment, files: { '/etc/other.yaml': 'flannel-backend: host-gw\n' } })
  expect(both.nodes.s1?.k3s.flags['flannel-backend']).toEqual({ value: 'host-gw', from: '/etc/other.yaml' })
})

test('arguments in a variable are read, and cannot be edited', async () => {
  const files = {
    '/etc/k3s.env': 'K3S_EXEC_OPTS=--cluster-init --flannel-backend=vxlan --cluster-cidr=10.200.0.0/16\n',
  }
  const facts = await clusterOf({ args: 'server $K3S_EXEC_OPTS', files })
  expect(facts.nodes.s1?.k3s.flags['cluster-cidr']?.value).toBe('10.200.0.0/16')
  expect(blocking(flagsEditable(facts, () => withoutFlannel))[0]).toMatch(
    /flannel-backend on s1 is set by the variable K3S_EXEC_OPTS/,
  )
})

test('a unit on a read-only file system, as on NixOS', async () => {
  const store =
    'mkdir -p /run/store; mv /etc/systemd/system/k3s.service /run/store/; mount -t tmpfs none /opt; cp /run/store/k3s.service /opt/; mount -o remount,ro /opt; ln -s /opt/k3s.service /etc/systemd/system/k3s.service'
  const facts = await clusterOf({ args: 'server --flannel-backend=vxlan', setup: store })
  expect(blocking(flagsEditable(facts, () => withoutFlannel))[0]).toContain(`${unitFile} on s1 cannot be written`)
})

test.each([
  [
    'a GPU runtime beside the base',
    '{{ template "base" . }}\n# cni: as K3s has it\n[plugins.x.runtimes.nvidia]\n',
    true,
  ],
  ['a CNI section of its own', '{{ template "base" . }}\n[plugins."io.containerd.grpc.v1.cri".cni]\n', false],
  ['no base', '[plugins.x.runtimes.nvidia]\n', false],
])("a template of containerd's configuration: %s", async (_, text, keeps) => {
  const files = { '/var/lib/rancher/k3s/agent/etc/containerd/config-v3.toml.tmpl': text }
  expect((await read({ files })).k3s).toMatchObject({ containerdTemplate: true, templateKeepsCni: keeps })
})

test('files that were written since K3s started are named, but not those that K3s writes', async () => {
  const etc = '/var/lib/rancher/k3s/agent/etc'
  const newer = ['/etc/rancher/k3s/registries.yaml', `${etc}/containerd/config-v3.toml.d/gpu.toml`]
  const older = [`${etc}/containerd/config.toml`, `${etc}/kubelet.conf.d/50-mine.conf`]
  const all = [...newer, ...older, `${etc}/kubelet.conf.d/00-k3s-defaults.conf`]
  const files = Object.fromEntries(all.map((path) => [path, '# nothing\n']))
  expect((await read({ files, setup: `touch -d 2020-01-01 ${older.join(' ')}` })).k3s?.newerFiles).toEqual(newer)
})

test.each([
  ['2020-01-01', [config]],
  ['2099-01-01', undefined],
])("the file with a datastore's address, if K3s started on %s", async (day, newer) => {
  const started = '/var/lib/rancher/k3s/agent/etc/containerd/config.toml'
  const files = { [started]: '', [config]: 'datastore-endpoint: postgres://db\n' }
  expect((await read({ files, setup: `touch -d ${day} ${started}` })).k3s?.newerDatastoreFiles).toEqual(newer)
})

test.each([true, false])('a unit that is newer than the start, and needs a reload: %s', async (needsReload) => {
  const started = '/var/lib/rancher/k3s/agent/etc/containerd/config.toml'
  const { k3s } = await read({ files: { [started]: '' }, setup: `touch -d 2020-01-01 ${started}`, needsReload })
  expect(k3s?.unloadedFiles).toEqual(needsReload ? [unitFile] : undefined)
})

test.each([
  ['2020-01-01', [unitFile]],
  ['2099-01-01', undefined],
])('a unit that was edited before K3s restarted, and systemd last reloaded on %s', async (day, unloaded) => {
  const started = '/var/lib/rancher/k3s/agent/etc/containerd/config.toml'
  const setup = `touch -d 2098-01-01 ${started}; mkdir -p /run/systemd/generator; touch -d ${day} /run/systemd/generator`
  expect((await read({ files: { [started]: '' }, setup, needsReload: true })).k3s?.unloadedFiles).toEqual(unloaded)
})

test.each([
  ['docker.io', 'maxPods: 2', ['/etc/rancher/k3s/registries.yaml', '/etc/kubelet.yaml']],
  ['127.0.0.1:6443', 'maxPods: 1', undefined],
])("what K3s has kept of a registry %s and of the kubelet's file, which now has %s", async (host, text, changed) => {
  const etc = '/var/lib/rancher/k3s/agent/etc'
  const files = {
    [config]: 'kubelet-arg: [config=/etc/kubelet.yaml]\nkube-scheduler-arg: config=/etc/scheduler.yaml\n',
    '/etc/kubelet.yaml': text,
    '/etc/scheduler.yaml': 'other',
    [`${etc}/kubelet.conf.d/10-cli-config.conf`]: 'maxPods: 1',
    [`${etc}/containerd/config.toml`]: '',
    [`${etc}/containerd/certs.d/${host}/hosts.toml`]: '# File generated by k3s. DO NOT EDIT.\n',
  }
  const setup = `rm -f /etc/rancher/k3s/registries.yaml; touch -d 2020-01-01 ${etc}/containerd/config.toml`
  expect((await read({ files, setup })).k3s?.newerFiles).toEqual(changed)
})

test('a shell in ExecStart is refused, with the reason', async () => {
  const args = '-c "exec /usr/local/bin/k3s server --cluster-init"'
  await expect(read({ program: '/bin/bash', args })).rejects.toThrow(/k3s\.service starts K3s through another program/)
})

test('a program that is not in PATH is found by its unit', async () => {
  const program = '/var/lib/tools/k3s'
  const setup = `mkdir -p /var/lib/tools; mv /mnt/bin/k3s ${program}`
  const { k3s } = await read({ program, setup })
  expect(k3s).toMatchObject({ version: 'v1.34.4+k3s1', notInPath: program })
})

/** The plan for a healthy cluster whose servers are set up so: three with etcd, or one with SQLite. It has one agent. */
async function planFor(cluster: Cluster) {
  const { k3s, unit } = await read(cluster)
  const hasEtcd = JSON.stringify(cluster).includes('cluster-init')
  const isThere = ({ name }: { name: string }) => hasEtcd || !['s2', 's3'].includes(name)
  const facts = someFacts()
  const nodes = Object.values(facts.nodes).filter(isThere)
  for (const node of nodes) {
    if (k3s === undefined || unit === undefined) throw new Error('the server was not read')
    node.k3s.version = k3s.version
    // The fake node runs neither containerd nor the API.
    if (node.unit.role === 'server') Object.assign(node, { unit, k3s: { ...k3s, cni: node.k3s.cni, localApi: true } })
    // Only s1 was read, and each server has its own name and address.
    for (const [key, value] of Object.entries({ 'node-name': node.name, 'node-ip': node.address })) {
      const { flags } = node.k3s
      if (flags[key]) node.k3s.flags = { ...flags, [key]: { ...flags[key], value } }
    }
  }
  facts.nodes = Object.fromEntries(nodes.map((node) => [node.name, node]))
  facts.kube.version = cluster.version ?? facts.kube.version
  facts.kube.nodes = facts.kube.nodes.filter(isThere).map((node) => ({ ...node, kubeletVersion: k3s.version }))
  facts.kube.pods = facts.kube.pods.filter(({ node }) => isThere({ name: node ?? '' }))
  const inventory = { ...someInventory, nodes: someInventory.nodes.filter(isThere), lifeboat: 's1' }
  const meta = { id: 'p', createdAt: facts.readAt, toolVersion: '0', cluster: 'lab', inventoryDigest: 'd' }
  // Each server has started with the settings and the disabled add-ons of its files.
  for (const { name, annotations, labels } of facts.kube.nodes) {
    Object.assign(labels, facts.nodes[name].k3s.nodeLabels)
    const disabled = facts.nodes[name].k3s.disabled?.flatMap(({ value }) => ['--disable', value]) ?? []
    const { settings: plain, passedOn } = facts.nodes[name].k3s
    const settings = Object.entries({ ...plain, ...passedOn }).flatMap(([key, values]) =>
      [values].flat().flatMap((value) => [`--${key}`, value]),
    )
    annotations['k3s.io/node-args'] = JSON.stringify([
      ...JSON.parse(annotations['k3s.io/node-args']),
      ...settings,
      ...disabled,
    ])
  }
  return plan(runbookOf('k3s-flannel-to-cilium', inventory), {}, hasEtcd ? facts : onSqlite(facts), meta)
}

const server = (flags: string): Cluster => ({ args: `server ${flags}`.trim() })
const disabling = (...names: string[]) => names.map((name) => `--disable ${name}`).join(' ')

// Repositories on GitHub, as a search for installations of K3s listed them. Their flags are retyped, with our addresses and
// names. Model-labelled.
test.each<[string, Cluster, RegExp[]]>([
  ['war-turtle/homeTurtle', { ...server('--disable=traefik'), environment: 'K3S_KUBECONFIG_MODE=644' }, []],
  ['technoavengers/swift_training', server('--disable=traefik'), []],
  ['ulrich-sun/datascientest', server('--disable=traefik --tls-san=192.0.2.1'), []],
  [
    'codejsha/infrastructure-examples',
    { ...server('--cluster-cidr=10.42.0.0/16 --service-cidr=10.43.0.0/16 --disable=traefik'), version: 'v1.32.5+k3s1' },
    [],
  ],
  [
    'alinflorin/inference-bros',
    inConfig(
      'cluster-init: true\nnode-name: s1\nnode-ip: 192.168.77.11\nflannel-iface: eth0\ntls-san: [192.0.2.1, example.org]\ndisable: [servicelb, traefik, local-storage]\nwrite-kubeconfig-mode: "0644"\n',
    ),
    [],
  ],
  ['qdzlug/k3s-ansible', server('--tls-san 192.0.2.1 --tls-san 192.168.77.11'), []],
  ['pongsatt/k3s', { ...server('--no-deploy traefik'), version: 'v1.20.8+k3s1' }, [/v1\.20\.8.* reads no drop-ins/]],
  [
    'pet2cattle/aws-k3s',
    server(
      `--cluster-init --token EXAMPLE --disable-cloud-controller ${disabling('servicelb', 'traefik', 'metrics-server')} --node-ip 192.168.77.11 --advertise-address 192.168.77.11 --flannel-iface eth0 --write-kubeconfig-mode=644 --kubelet-arg=cloud-provider=external --kubelet-arg=provider-id=aws:///zone/id --etcd-s3 --etcd-s3-bucket b --etcd-s3-folder f --etcd-s3-region r --node-label node.lifecycle=spot`,
    ),
    [],
  ],
  ['HomeDevopsLab/homelab-tf', server(''), []],
  [
    'khuedoan/horus',
    inConfig(
      'cluster-init: true\ndisable-cloud-controller: true\ndisable: [local-storage, servicelb, traefik]\ntoken: EXAMPLE\n',
    ),
    [],
  ],
  ['mars-office/terraform', server('--cluster-init --disable traefik --tls-san 192.0.2.1'), []],
])('%s gets a plan, or one reason', async (_repository, cluster, reasons) => {
  const { findings, steps } = await planFor(cluster)
  expect(blocking(findings.filter(isBlocking))).toEqual(reasons.map((reason) => expect.stringMatching(reason)))
  expect(steps.find(({ stepId }) => stepId === 'flags')?.tasks).not.toHaveLength(0)
})

test('alexwaibel/home-cluster-proxmox is refused: k3OS has no systemd', async () => {
  const node = machine('s1', { programs: { systemctl: 'exit 127' } })
  const clock = { nowMs: Date.now, sleep: () => Promise.resolve() }
  await expect(collect(node, ['unit', 'k3s'], { address: '192.168.77.11', clock })).rejects.toMatchObject({
    context: { next: expect.stringContaining('without systemd is not supported') },
  })
})

test.each([
  ['', undefined],
  ['postgres://db', '***'],
])('the datastore of K3S_DATASTORE_ENDPOINT=%s', async (value, expected) => {
  const { k3s } = await read({ ...server(''), environment: `K3S_DATASTORE_ENDPOINT=${value}` })
  expect(k3s?.flags['datastore-endpoint']?.value).toBe(expected)
})
