import { z } from 'zod'
import { shellFile } from '../../base/shell-file.ts'
import type { Family } from '../../model/facts/family.ts'
import { linesIn, pairsIn } from './lines.ts'

/**
 * The kernel's options, file systems, settings and drivers that Cilium depends on.
 */
export const kernelSchema = z.object({
  /** As `uname -m` prints it. */
  arch: z.string(),
  /** The options that Cilium needs and the kernel has, and the file that lists them; null: there is no such file. */
  config: z.object({ file: z.string(), options: z.record(z.string(), z.enum(['y', 'm'])) }).nullable(),
  /** Modules that belong to the kernel but are not installed, as on a Raspberry Pi without linux-modules-extra. */
  missingModules: z.array(z.string()),
  /** Only in facts of an older version. Nothing uses it. */
  filesystems: z.array(z.string()).exactOptional(),
  /** Where bpf and cgroup2 are mounted. */
  mounts: z.array(z.object({ type: z.string(), path: z.string() })),
  /** By name, such as net.ipv4.ip_forward. Settings that do not exist are absent. */
  sysctls: z.record(z.string(), z.string()),
  /** Files in sysctl.d that turn rp_filter on for Cilium's devices and are read after Cilium's 99-zzz-override_cilium.conf. */
  lateRpFilter: z.array(z.string()),
  /** Whether /etc/sysctl.d is writable, so that Cilium can create its file. */
  sysctlWritable: z.boolean(),
  /** Whether the kernel describes its own types, in /sys/kernel/btf/vmlinux. Absent in facts of 0.1.0. */
  btf: z.boolean().exactOptional(),
  /** Whether it has the options with which Cilium ends sockets. Absent: no file lists them, or facts of an older version. */
  endsSockets: z.boolean().exactOptional(),
  /** Whether it has XFRM_USER, built in or as a module on the disk. Absent: no file lists its options, or facts of an older version. */
  xfrm: z.boolean().exactOptional(),
  /** The driver of each network interface that has one. */
  drivers: z.record(z.string(), z.string()),
  /** The addresses of the pods that started on flannel and have routes of their own. Absent: not read. */
  routingPods: z.array(z.string()).exactOptional(),
  /** The node was asked for them, and could not answer. Absent: it could, or facts of an older version. */
  routingUnread: z.literal(true).exactOptional(),
})
type KernelFacts = z.infer<typeof kernelSchema>

declare module '../../model/facts/facts.ts' {
  interface NodeFacts {
    kernel?: KernelFacts
  }
}

function configOf(text: string | null): KernelFacts['config'] {
  const [file, ...rest] = linesIn(text)
  if (file === undefined) return null
  const options = rest.flatMap((line) => {
    const [, name, value] = /^CONFIG_([A-Z0-9_]+)=([ym])$/.exec(line) ?? []
    return name !== undefined && (value === 'y' || value === 'm') ? [[name, value] as const] : []
  })
  return { file, options: Object.fromEntries(options) }
}

const endingSockets = ['INET_DIAG', 'INET_UDP_DIAG', 'INET_DIAG_DESTROY']

export const kernelFamily: Family<KernelFacts> = {
  script: shellFile(import.meta.url, './read-kernel.sh'),
  parse(sections) {
    const config = configOf(sections.optional('kernel.config'))
    const [btf, xfrm, routing] = ['btf', 'xfrm', 'routing-pods'].map((name) => sections.get(`kernel.${name}`))
    return {
      arch: sections.text('kernel.arch').trim(),
      config,
      missingModules: linesIn(sections.optional('kernel.modules')),
      mounts: pairsIn(sections.text('kernel.mounts')).map(([type, path]) => ({ type, path })),
      sysctls: Object.fromEntries(pairsIn(sections.text('kernel.sysctls'))),
      // grep ends with 1 when no file matches.
      lateRpFilter: linesIn(sections.get('kernel.late')?.stdout.toString('utf8') ?? ''),
      sysctlWritable: sections.get('kernel.writable')?.code === 0,
      ...(btf && { btf: btf.code === 0 }),
      ...(xfrm && { xfrm: xfrm.code === 0 }),
      ...(config && { endsSockets: endingSockets.every((name) => name in config.options) }),
      drivers: Object.fromEntries(pairsIn(sections.optional('kernel.drivers'))),
      ...(routing?.code === 0 && { routingPods: sections.lines('kernel.routing-pods') }),
      ...(routing && routing.code !== 0 && { routingUnread: true as const }),
    }
  },
}
