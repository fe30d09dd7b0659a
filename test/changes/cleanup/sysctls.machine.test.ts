import { spawnSync } from 'node:child_process'
import { describe, expect, test } from 'vitest'
import { quote } from '../../../src/base/quote.ts'
import { shellFile } from '../../../src/base/shell-file.ts'
import { changedBy } from '../../../src/changes/cleanup/sysctls.ts'
import { userlands } from '../../cluster/host/userlands.ts'
import { placeProgram } from '../../support/program.ts'

const text = (name: string) => shellFile(import.meta.url, `../../../src/${name}`)

/** In namespaces of its own. Sysctls that belong to the whole kernel are plain files there. */
function run(lines: string): string[] {
  const input = `set -e
PATH=/mnt/bin:$PATH:/usr/sbin:/sbin
for place in /mnt /var/lib /proc/sys/kernel /proc/sys/net/core; do mount -t tmpfs tmpfs $place; done
mkdir /mnt/bin
# A namespace may choose only among the algorithms that the machine allows.
echo reno > /mnt/algorithm; mount --bind /mnt/algorithm /proc/sys/net/ipv4/tcp_congestion_control
put() { echo "$2" > "/proc/sys/$1"; }
put kernel/timer_migration 1; put net/core/bpf_jit_enable 0; put net/core/fb_tunnels_only_for_init_net 0
put net/core/netdev_max_backlog 500; put net/core/somaxconn 128; put net/core/default_qdisc fq_codel
ip link add eth0.20 type veth peer name eth0
list() { sh -c ${quote(`${text('cluster/host/sysctls.sh')}\nlist_sysctls`)}; }
${placeProgram}
restore() { printf '"%s",' "$@" | sed 's/^/{"saved":[/; s/,$/]}/' | $program restore-sysctls >/dev/null; }
restore_saved() { set --; while IFS= read -r line; do set -- "$@" "$line"; done < /mnt/saved; restore "$@"; }
${lines}`
  const { status, stdout, stderr } = spawnSync('unshare', ['--net', '--mount', 'sh', '-s'], { input, encoding: 'utf8' })
  expect(status, `${stderr}${stdout}`).toBe(0)
  return stdout.replace(/\n$/, '').split('\n')
}

/** As Cilium 1.19.4 with every feature that sets one. */
const asCilium = Object.entries({
  'net/ipv4/conf/all/rp_filter': 0,
  'net/ipv4/fib_multipath_use_neigh': 1,
  'net/ipv4/ip_early_demux': 0,
  'kernel/timer_migration': 0,
  'net/core/bpf_jit_enable': 1,
  'net/core/fb_tunnels_only_for_init_net': 2,
  'net/core/netdev_max_backlog': 1000,
  'net/core/somaxconn': 4096,
  'net/core/default_qdisc': 'fq',
  'net/ipv4/tcp_max_syn_backlog': 4096,
  'net/ipv4/tcp_slow_start_after_idle': 0,
  'net/ipv4/tcp_congestion_control': 'cubic',
  'net/ipv4/ip_local_reserved_ports': '8080,30000-40000',
  'net/ipv6/conf/all/disable_ipv6': 0,
  'net/ipv6/conf/all/forwarding': 1,
})
  .map(([name, value]) => `put ${name} ${value}`)
  .join('\n')

describe('the sysctls that Cilium sets', () => {
  test.each(userlands)('come back, and an interface with IPv6 keeps its address: $name', ({ into }) => {
    const lines = run(`
put net/ipv4/conf/all/rp_filter 2; put net/ipv4/ip_local_reserved_ports 8080; put net/ipv4/tcp_max_syn_backlog 128
put net/ipv6/conf/all/forwarding 0
put net/ipv6/conf/all/disable_ipv6 1; put net/ipv6/conf/eth0/disable_ipv6 0
ip address add 2001:db8::1/64 dev eth0
${into('/mnt/bin')}
hash -r
list > /mnt/saved
${asCilium}
list | grep -xFf /mnt/saved
restore_saved; restore_saved
[ "$(list)" = "$(cat /mnt/saved)" ]
grep eth0/20 /mnt/saved
ip address show dev eth0 | grep -o 2001:db8::1`)
    expect(lines).toEqual(['net.ipv6.conf.eth0.disable_ipv6 0', 'net.ipv6.conf.eth0/20.disable_ipv6 1', '2001:db8::1'])
  })

  test('stay if a person has given them another value, and no other sysctl is written', () => {
    const lines = run(`
put net/ipv4/conf/all/rp_filter 2; put net/ipv4/ip_forward 1
restore 'net.ipv4.conf.all.rp_filter 1' 'net.ipv4.ip_forward 0' '* 1'
cat /proc/sys/net/ipv4/conf/all/rp_filter /proc/sys/net/ipv4/ip_forward`)
    expect(lines).toEqual(['2', '1'])
  })

  test('one that the kernel refuses fails the request, after the others are back', () => {
    const lines = run(`
${asCilium}
restore 'net.ipv4.conf.all.rp_filter none' 'kernel.timer_migration 1' 2>/mnt/said || echo $?
grep -o '^failed.* none' /mnt/said; cat /proc/sys/kernel/timer_migration`)
    expect(lines).toEqual(['1', 'failed: set net.ipv4.conf.all.rp_filter back to none', '1'])
  })

  test('each belongs to some values, so that a rollback can restore it', () => {
    const saved = Object.fromEntries(run('list').map((line) => line.split(' ')))
    const features = { bandwidthManager: { enabled: true }, ipv6: { enabled: true } }
    const values = { ...features, kubeProxyReplacement: true, loadBalancer: { dsrDispatch: 'ipip' } }
    expect(changedBy(null, values, saved)).toEqual(saved)
    expect(saved).toMatchObject({ 'net.ipv4.ip_local_reserved_ports': '', 'kernel.timer_migration': '1' })
  })
})
