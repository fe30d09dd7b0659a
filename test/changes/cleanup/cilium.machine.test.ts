import { spawnSync } from 'node:child_process'
import { describe, expect, test } from 'vitest'
import { ciliumFiles } from '../../../src/changes/cleanup/cilium.ts'
import { placeProgram } from '../../support/program.ts'

const quoted = (text: string) => `'${text.replaceAll("'", `'\\''`)}'`
const path = `${process.env.PATH}:/usr/sbin:/sbin`

/** Runs `before`, the request twice with `kept`, then `after`, in namespaces of their own. Returns what `after` prints. */
function freed(parts: { before: string; kept?: readonly string[]; after: string }): string {
  const clean = `echo ${quoted(JSON.stringify({ files: ciliumFiles, kept: parts.kept ?? [] }))} | /mnt/program cilium-leftovers >/dev/null`
  const input = `
set -e
for place in /run /etc /opt /var/lib /sys/fs/bpf /mnt; do mount -t tmpfs tmpfs "$place"; done
ip link set lo up
ip link add eth0 type veth peer name wire
${placeProgram}
mv $program /mnt/program
${parts.before}
${clean}
${clean}
${parts.after}
`
  const argv = ['--net', '--mount', '--propagation', 'private', 'sh', '-s']
  const ended = spawnSync('unshare', argv, { input, encoding: 'utf8', env: { ...process.env, PATH: path } })
  if (ended.status !== 0) throw new Error(`${ended.stderr}\n${ended.stdout}`)
  return ended.stdout
}

describe("the nodes' program removes what Cilium left, and nothing else", () => {
  test('the sysctl file that a guard has set aside', () => {
    const before =
      'mkdir /etc/sysctl.d; cd /etc/sysctl.d; touch 50-mine.conf 99-zzz-override_cilium.held-by-cni-migrate'
    expect(freed({ before, after: 'ls' })).toBe('50-mine.conf\n')
  })

  test('links and rules', () => {
    const left = freed({
      before: `
ip link add cilium_host type veth peer name cilium_net
ip link add lxc0123456789ab type veth peer name pod
ip link add lxc-mine type veth peer name mine
ip rule add fwmark 0x200/0xf00 lookup 2004 priority 9
ip rule add fwmark 0x700/0xf00 lookup 77 priority 9
ip rule add from all lookup local priority 100
ip rule del priority 0`,
      after: 'ip -o link | sed "s/^[0-9]*: //; s/[@:].*//"; ip rule',
    })
    expect(left.split('\n').slice(0, 5).sort()).toEqual(['eth0', 'lo', 'lxc-mine', 'mine', 'wire'])
    expect(left).toMatch(/^9:\tfrom all fwmark 0x700\/0xf00 lookup 77/m)
    expect(left).not.toMatch(/2004|^100:/m)
    expect(left).toMatch(/^0:\tfrom all lookup local/m)
  })

  test('files: keeps those that existed before, and restores the names of CNI configurations', () => {
    const left = freed({
      before: `
mkdir -p /etc/cni/net.d /opt/cni/bin /etc/sysctl.d /run/cilium/state /var/lib/cilium /sys/fs/bpf/cilium
mkdir -p /var/lib/rancher/k3s/agent/etc/cni/net.d
touch /etc/cni/net.d/05-cilium.conflist /etc/cni/net.d/10-mine.conflist.cilium_bak /etc/cni/net.d/20-kept.conf.cilium_bak
touch /opt/cni/bin/cilium-cni /opt/cni/bin/loopback /etc/sysctl.d/99-zzz-override_cilium.conf /etc/sysctl.d/90-mine.conf
touch /var/lib/rancher/k3s/agent/etc/cni/net.d/10-flannel.conflist.cilium_bak`,
      kept: ['/opt/cni/bin/loopback', '/etc/cni/net.d/20-kept.conf.cilium_bak', '/opt/cni'],
      after:
        'find /etc /opt /run /var/lib /sys/fs/bpf -type f | sort; ls -d /run/cilium /var/lib/cilium /sys/fs/bpf/cilium 2>&1 | grep -c "No such"',
    })
    expect(left.trimEnd().split('\n')).toEqual([
      '/etc/cni/net.d/10-mine.conflist',
      '/etc/cni/net.d/20-kept.conf.cilium_bak',
      '/etc/sysctl.d/90-mine.conf',
      '/opt/cni/bin/loopback',
      '/var/lib/rancher/k3s/agent/etc/cni/net.d/10-flannel.conflist',
      '3',
    ])
  })
})

test('the table raw is deleted only when nothing is in it', () => {
  const tables = (rules: string) => {
    const input = `
set -e
nft add table ip raw
for hook in PREROUTING OUTPUT; do
  nft add chain ip raw $hook "{ type filter hook $(echo $hook | tr A-Z a-z) priority raw; }"
done
${rules}
mount -t tmpfs tmpfs /var/lib
${placeProgram}
for _ in 1 2; do echo {} | $program empty-raw-table >/dev/null; done
nft list tables`
    const ended = spawnSync('unshare', ['--net', '--mount', 'sh', '-s'], {
      input,
      encoding: 'utf8',
      env: { ...process.env, PATH: path },
    })
    return `${ended.stderr}${ended.stdout}`
  }
  expect(tables('')).toBe('')
  expect(tables('nft add rule ip raw OUTPUT udp dport 53 notrack')).toBe('table ip raw\n')
  expect(tables('nft add chain ip raw mine')).toBe('table ip raw\n')
})
