import {
  accessSync,
  chmodSync,
  constants,
  copyFileSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  statSync,
  utimesSync,
  writeFileSync,
} from 'node:fs'
import { basename, join } from 'node:path'
import { InputError } from '../base/errors.ts'
import { isArchive } from './archives.ts'
import type { Chart } from './download/chart.ts'
import { nodeDir } from './layout.ts'
import type { Machine } from './machine.ts'
import { createOwnFolder } from './node.ts'

/** A real K3s: its program, and archives of all images, because the nodes cannot reach a registry. */
export interface RealK3s {
  binary: string
  archives: readonly string[]
  /** Absent: the inventory of the lab names a chart that its nodes cannot reach. */
  chart?: Chart
}

/** @throws InputError when the program is not a file, or the folder has no archives */
export function checkRealK3s(binary: string, images: string): RealK3s {
  try {
    accessSync(binary, constants.R_OK)
  } catch {
    throw new InputError(`--k3s ${binary}: this file does not exist or cannot be read`)
  }
  if (!statSync(binary).isFile()) throw new InputError(`--k3s ${binary}: expected a file, the k3s program`)
  if (!statSync(images, { throwIfNoEntry: false })?.isDirectory()) {
    throw new InputError(`--images ${images}: expected a folder of image archives`)
  }
  const archives = readdirSync(images).filter(isArchive)
  if (archives.length === 0) {
    throw new InputError(`--images ${images}: this folder has no image archives`, {
      next: 'Put k3s-airgap-images-<arch>.tar.zst of the same K3s release into it. The nodes cannot reach a registry.',
    })
  }
  return { binary, archives: archives.map((name) => join(images, name)) }
}

/** Whether this machine lets containers have CAP_SYS_RESOURCE. Many containers, where a lab may run, do not have it. */
export function hasSysResource(): boolean {
  const [, bounding = '0'] = /^CapBnd:\s*([0-9a-f]+)$/m.exec(readFileSync('/proc/self/status', 'utf8')) ?? []
  return ((BigInt(`0x${bounding}`) >> 24n) & 1n) === 1n
}

/**
 * Without CAP_SYS_RESOURCE, runc cannot protect a container from the kernel's memory killer, and starts none. K3s reads such a
 * file only from its commit 77b243929 of February 2026 on, which 1.34.4 lacks.
 */
const withoutSysResource = `version = 3

[plugins.'io.containerd.cri.v1.runtime']
  restrict_oom_score_adj = true
`

/**
 * Nodes have this machine's cgroups, and a kubelet from 1.35 on refuses version 1. They have its disk too: if that is 85 % full,
 * a kubelet deletes images, and a node can't pull them again. K3s before 1.32 ignores the file.
 */
const kubeletSettings = `apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
failCgroupV1: false
imageGCHighThresholdPercent: 100
`

/** Copies the program and the archives to a node that is off. */
export function copyRealK3s(real: RealK3s, machine: Machine): void {
  const dir = nodeDir(machine.lab, machine.name)
  createOwnFolder(machine, '/usr/local/bin')
  const bin = `${dir}/upper/usr/local/bin`
  // With a reflink, where the file system has them, the nodes share the space of the archives.
  copyFileSync(real.binary, `${bin}/k3s`, constants.COPYFILE_FICLONE)
  chmodSync(`${bin}/k3s`, 0o755)
  if (!hasSysResource()) {
    const settings = `${dir}/rancher/k3s/agent/etc/containerd/config-v3.toml.d`
    mkdirSync(settings, { recursive: true, mode: 0o755 })
    writeFileSync(`${settings}/50-lab.toml`, withoutSysResource)
  }
  const kubelet = `${dir}/rancher/k3s/agent/etc/kubelet.conf.d`
  mkdirSync(kubelet, { recursive: true, mode: 0o700 })
  writeFileSync(`${kubelet}/50-lab.conf`, kubeletSettings)
  const images = `${dir}/rancher/k3s/agent/images`
  mkdirSync(images, { recursive: true, mode: 0o755 })
  // Without this file K3s imports all archives at each start, before its kubelet runs. A K3s that pulls has no such wait.
  writeFileSync(`${images}/.cache.json`, '')
  for (const path of real.archives) {
    const copy = join(images, basename(path))
    copyFileSync(path, copy, constants.COPYFILE_FICLONE)
    // See `comparesExactTimes` in cluster/k3s/release-table.ts.
    const nowS = Math.floor(Date.now() / 1000)
    utimesSync(copy, nowS, nowS)
  }
}
