import { mkdir, readFile, readlink, writeFile } from 'node:fs/promises'
import type { ApiClient } from '../context.ts'
import { attempt } from '../node/command.ts'
import { readIfThere, writeWhole } from '../node/files.ts'
import { mergeNodeConfigs } from './agent-config.ts'
import { ciliumCni, loopback } from './cni-scripts.ts'
import { ciliumConfig, ciliumNodeConfigs, nodes } from './kube-paths.ts'
import type { Log } from './log.ts'

/** What `apply-sysctl-overwrites` leaves on every node, and an uninstall does not take away. Text of Cilium's sysctlfix. */
export const sysctlOverrideFile = '/etc/sysctl.d/99-zzz-override_cilium.conf'

export const sysctlOverride = `
# Disable rp_filter on Cilium interfaces since it may cause mangled packets to be dropped
-net.ipv4.conf.lxc*.rp_filter = 0
-net.ipv4.conf.cilium_*.rp_filter = 0
# The kernel uses max(conf.all, conf.{dev}) as its value, so we need to set .all. to 0 as well.
# Otherwise it will overrule the device specific settings.
net.ipv4.conf.all.rp_filter = 0
`

const mergedFile = (volumes: string) => `${volumes}/tmp/cilium-config.json`

/** `config`: cilium-config and the CiliumNodeConfigs of the node, merged for this pod; later changes need a new pod. */
export async function buildConfig(api: ApiClient, nodeName: string, volumes: string, log: Log): Promise<void> {
  const [config, node, nodeConfigs] = await Promise.all([
    api.get(ciliumConfig),
    api.get(`${nodes}/${nodeName}`),
    // The kind is not there before an operator has run once.
    api.list(ciliumNodeConfigs).catch(() => []),
  ])
  const merged = mergeNodeConfigs(config.data ?? {}, nodeConfigs, node.metadata.labels ?? {})
  await mkdir(`${volumes}/tmp`, { recursive: true })
  await writeFile(mergedFile(volumes), JSON.stringify(merged))
  log('info', 'Wrote configuration', { keys: Object.keys(merged).length })
}

export async function readMergedConfig(volumes: string): Promise<Record<string, string>> {
  return JSON.parse(await readFile(mergedFile(volumes), 'utf8')) as Record<string, string>
}

/** `apply-sysctl-overwrites`. It writes the file in place: a node that is switched off meanwhile has no temporary one. */
export async function overrideSysctls(): Promise<void> {
  await writeFile(sysctlOverrideFile, sysctlOverride)
  // Where there is no systemd, or nothing to set, the file alone is what a real one leaves as well.
  await attempt(['systemctl', 'restart', 'systemd-sysctl'])
}

/** `mount-cgroup`. A node whose own cgroups are of the first version only goes on without. */
export async function mountCgroup(): Promise<void> {
  const target = '/run/cilium/cgroupv2'
  await mkdir(target, { recursive: true })
  const mounted = (await readFile('/proc/self/mounts', 'utf8')).includes(` ${target} `)
  if (!mounted) await attempt(['mount', '-t', 'cgroup2', 'none', target])
}

/** `install-cni-binaries`: cilium-cni, and loopback where there is none (K3s' directory has one); no portmap. */
export async function installCniBinaries(volumes: string): Promise<void> {
  // The volume is a link to the host's directory, which may not be there yet.
  const directory = await readlink(`${volumes}/cni-path`)
  if ((await readIfThere(`${directory}/loopback`)) === null) await writeWhole(`${directory}/loopback`, loopback, 0o755)
  await writeWhole(`${directory}/cilium-cni`, ciliumCni, 0o755)
}
