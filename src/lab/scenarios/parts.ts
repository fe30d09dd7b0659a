/** What several scenarios have in common. */
import type { Fault } from '../faults.ts'
import type { OwnFile } from '../own-file.ts'
import { type Container, cronJob, type Manifest, server, tcp } from './manifests.ts'

/**
 * CronJobs that create and delete pods. All start at the full minute, because a schedule has no seconds. They end at
 * different times, so pods change several times a minute.
 */
export function churningJobs(
  jobs: readonly (readonly [namespace: string, name: string, everyMinutes: number])[],
): Manifest[] {
  return jobs.map(([namespace, name, every], index) => {
    const program = { image: 'docker.io/library/busybox:1.37.0', command: ['sleep', String(9 + index * 15)] }
    return cronJob({ namespace, name, schedule: every === 1 ? '* * * * *' : `*/${every} * * * *` }, program)
  })
}

/**
 * At each sync, kube-router leaves the policies' chains empty for this long. Only the length is made up: a user of K3s
 * 1.34.4 saw chains missing for a second and more, and a real K3s 1.21 replaced the whole table in syncs of up to 2.1 s.
 * The rest is as with the real kube-router: every change of a pod causes a sync on
 * all nodes, and only pods that a policy selects are refused.
 */
export const gapOf = (seconds: number): Fault => ({ name: 'reject-gap', value: String(seconds) })

/**
 * Lets the kernel report every refusal. By default it limits them, so that a pod that is refused often sees time-outs
 * instead. The user who reported this problem saw only
 * refusals, 59 a second.
 *
 * A program sees the refusal after one second. On a network without delay, the ICMP error arrives while connect() still
 * holds the socket, and the kernel only remembers it (tcp_v4_err). The next SYN, after 1 s, gets the refusal through. A
 * program that waits less than that sees a time-out.
 */
export const refusalsAreHeard: OwnFile = {
  path: '/etc/sysctl.d/60-all-icmp-errors.conf',
  content: 'net.ipv4.icmp_ratelimit = 0\n',
  mode: 0o644,
}

/** The ports of Home Assistant, and of go2rtc next to it. */
const ports = [tcp(8123, 'http'), tcp(18_554, 'rtsp')]

/**
 * A container that uses the network as Home Assistant does: it listens, joins the multicast groups of mDNS and SSDP,
 * and opens a new connection to each target four times a second. A kit brings its program.
 * @param targets `host:port`, see `named`
 */
export const homeAssistant = (targets: readonly string[]): Container => ({
  ...server('homeassistant', { image: 'ghcr.io/home-assistant/home-assistant:2026.2.1' }, ports),
  env: [{ name: 'CONNECT_TO', value: targets.join(' ') }],
})

/** A Service by its DNS name, with a port. */
export const named = (service: string, namespace: string, port: number): string =>
  `${service}.${namespace}.svc.cluster.local:${port}`
