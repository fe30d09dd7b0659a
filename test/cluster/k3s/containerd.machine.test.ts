/** The scripts that read the files of containerd and of the kubelet, on a node that has such files. */
import { expect, test, vi } from 'vitest'
import { bundledCni } from '../../../src/cluster/k3s/facts.ts'
import { collect } from '../../../src/collect/collect.ts'
import { machine } from '../../collect/machine.ts'

vi.setConfig({ testTimeout: 60_000 })

const options = { address: '192.168.77.11', clock: { nowMs: Date.now, sleep: () => Promise.resolve() } }
const { confDir, binDir } = bundledCni
const etc = '/var/lib/rancher/k3s/agent/etc'
const dropIns = `${etc}/containerd/config-v3.toml.d`
const cniTable = "[plugins.'io.containerd.cri.v1.runtime'.cni]"
const ofK3s = `version = 3
imports = ["${dropIns}/*.toml"]

${cniTable}
  bin_dirs = ["${binDir}"]
  conf_dir = "${confDir}"
`

const info = { config: { cni: { binDir: '', binDirs: [binDir], confDir }, containerd: { runtimes: {} } } }
const programs = {
  systemctl: 'exit 1',
  k3s: `[ "$1 $3" = 'crictl info' ] && echo '${JSON.stringify(info, null, 2)}'`,
}

async function read(files: Record<string, string>) {
  const node = machine('s1', { files: { [`${etc}/containerd/config.toml`]: ofK3s, ...files }, programs })
  return (await collect(node, ['containerd'], options)).containerd
}

test('files that add a runtime or a verifier, or that are not imported, name no folder', async () => {
  const runtime = `[plugins.'io.containerd.cri.v1.runtime'.containerd.runtimes.nvidia]\n  cni_conf_dir = ''\n`
  const verifier = `[plugins.'io.containerd.image-verifier.v1.bindir']\n  bin_dir = '/opt/verifiers'\n`
  const files = {
    [`${dropIns}/a.toml`]: `${runtime}${verifier}${cniTable}\n  # conf_dir = "/old"\n  max_conf_num = 1\n`,
    [`${dropIns}/b.toml.off`]: `${cniTable}\n  conf_dir = "/off"\n`,
  }
  expect(await read(files)).toEqual({ given: [binDir, confDir], named: [], used: [confDir, binDir] })
})

test.each([
  ['a copied section', `${cniTable}\n  bin_dirs = [\n    '/a',\n  ]\n  conf_dir = '/b'\n  conf_template = '/c'\n`],
  ['dotted keys', `[plugins."io.containerd.grpc.v1.cri"]\ncni.bin_dir = "/a"\ncni.conf_dir="/b"\n`],
  ['an inline table', `[plugins."io.containerd.grpc.v1.cri"]\ncni = { bin_dir = "/a", conf_dir = "/b" }\n`],
])('%s is found', async (_, text) => {
  const file = `${dropIns}/99 nvidia.toml`
  expect((await read({ [file]: text })).named).toEqual(['/a', '/b'].map((folder) => ({ file, folder })))
})

test('imports of imports are followed, also relative ones, and a circle ends', async () => {
  const files = {
    [`${dropIns}/a.toml`]: 'imports = [\n  "/etc/containerd/conf.d/*.toml",\n]\n',
    '/etc/containerd/conf.d/b.toml': `imports = ["b.toml", "${etc}/containerd/config.toml", "more/c"]\n`,
    '/etc/containerd/conf.d/more/c': `${cniTable}\nconf_dir = "/b"\n`,
  }
  expect((await read(files)).named).toEqual([{ file: '/etc/containerd/conf.d/more/c', folder: '/b' }])
})

test("the kubelet's limits are those of its last file that has them", async () => {
  const limits = (key: string, limit: string) =>
    `${key}:\n  imagefs.available: ${limit}\n  nodefs.available: ${limit}\n`
  const files = {
    [`${etc}/kubelet.conf.d/00-k3s-defaults.conf`]:
      limits('evictionHard', '5%') + limits('evictionMinimumReclaim', '10%'),
    [`${etc}/kubelet.conf.d/20-cli-config-dir/own.conf`]: `evictionHard:\n  "nodefs.available": "2Gi"\n  # imagefs.available: 1%\n${limits('evictionSoft', '15%')}${limits('evictionSoftGracePeriod', '1m')}`,
  }
  const { host } = await collect(machine('s1', { files, programs }), ['host'], options)
  expect(host.eviction).toEqual({ hard: { nodefs: '2Gi', imagefs: '5%' }, soft: { nodefs: '15%', imagefs: '15%' } })
  expect(host.run).toMatchObject({ path: '/run' })
})
