import { spawnSync } from 'node:child_process'
import { describe, expect, test } from 'vitest'
import { runFolder, unitName } from '../../../src/access/ssh/state-folder.ts'
import { shellFile } from '../../../src/base/shell-file.ts'
import { userlands } from '../../cluster/host/userlands.ts'
import { tornOnce } from '../../cluster/netfilter/fixtures.ts'
import { containerFunctions } from '../../support/containers.ts'
import { placeProgram } from '../../support/program.ts'

const sh = (script: string, args: readonly string[] = [], argv: readonly string[] = ['sh']) => {
  const [program = '', ...more] = [...argv, '-s', '--', ...args]
  const path = `${process.env.PATH}:/usr/sbin:/sbin`
  const env = { ...process.env, PATH: path, LC_ALL: 'C' }
  return spawnSync(program, more, { input: script, encoding: 'utf8', env })
}

const saveScript = shellFile(import.meta.url, '../../../src/changes/guard/save.sh')
const restoreScript = shellFile(import.meta.url, '../../../src/changes/guard/restore.sh')
const releaseAgentScript = shellFile(import.meta.url, '../../../src/changes/guard/release-agent.sh')
const quoted = (text: string) => `'${text.replaceAll("'", `'\\''`)}'`

/**
 * In namespaces of their own, runs `before`, save.sh with `args`, `broken`, restore.sh, and `after`. Returns the lines that
 * restore.sh prints, and the output of `after`.
 */
function fired(args: readonly string[], parts: { before?: string; broken: string; after: string }) {
  const script = `
set -e
mount -t tmpfs tmpfs /run
mount -t tmpfs tmpfs /mnt
# Only the test's own processes are visible.
mount -t proc proc /proc
ip link set lo up
ip link add eth0 type veth peer name wire
# No addresses that appear later by themselves.
for end in eth0 wire; do ip link set $end addrgenmode none; done
ip link set wire up
ip address add 192.0.2.10/24 dev eth0
ip link set eth0 up
ip route add default via 192.0.2.1 dev eth0
ip -6 address add 2001:db8::10/64 dev eth0 nodad
mkdir /mnt/bin /mnt/guard
mount -t tmpfs tmpfs /var/lib
${placeProgram}
cp $program /mnt/guard/program
export PATH="/mnt/bin:$PATH"
${parts.before ?? ''}
cd /mnt/guard
sh -c ${quoted(saveScript)} guard-save "$@"
${parts.broken}
sh -c ${quoted(restoreScript)} guard-restore > /mnt/said 2> /mnt/errors
cd /
echo == said
cat /mnt/said
echo == after
${parts.after}
`
  const unshared = ['unshare', '--net', '--mount', '--pid', '--fork', '--propagation', 'private', 'sh']
  const { status, stdout, stderr } = sh(script, args, unshared)
  if (status !== 0) throw new Error(`${stderr}\n${stdout}`)
  const [, said = '', after = ''] = /== said\n([\s\S]*?)== after\n([\s\S]*)$/.exec(stdout) ?? []
  return { said: said.trimEnd().split('\n'), after }
}

describe('a guard that fires', () => {
  test('changes nothing if nothing was broken, and keeps the agent stopped', () => {
    const before = 'iptables-nft -A INPUT -s 198.51.100.7 -j DROP; ip rule add fwmark 0x7 lookup 77 priority 9'
    const show = 'ip -o link; ip -o address; ip route show table all; ip rule; iptables-nft-save | grep -v "^#"'
    const { said, after } = fired(['agent'], {
      before: `${before}; (${show}) > /mnt/before`,
      broken: ':',
      after: `(${show}) > /mnt/after; diff /mnt/before /mnt/after; cat /run/cilium`,
    })
    expect(said).toEqual(["done: hold Cilium's agent down"])
    expect(after).toBe("put here by the guard of cni-migrate: holds Cilium's agent down\n")
  })

  const file = '/etc/sysctl.d/99-zzz-override_cilium.conf'
  const ipv4 = '/proc/sys/net/ipv4'
  const sysctls = `cat ${ipv4}/conf/all/rp_filter ${ipv4}/ip_local_reserved_ports; ls /etc/sysctl.d`
  const strict = `mount -t tmpfs tmpfs /etc/sysctl.d; mount -t tmpfs tmpfs /var/lib; echo 1 > ${ipv4}/conf/all/rp_filter`
  const asCilium = `echo 0 > ${ipv4}/conf/all/rp_filter; echo 1-65535 > ${ipv4}/ip_local_reserved_ports; : > ${file}`

  test("restores sysctls, so that the node opens connections again, and sets Cilium's file aside until the agent may start", () => {
    // Nobody listens. Without a free port, the attempt fails before it is refused.
    const connect = `bash -c ': > /dev/tcp/127.0.0.1/6444' 2>&1 | sed -n '1s/.*: //p'`
    const { said, after } = fired(['agent'], {
      before: strict,
      broken: `${asCilium}; ${connect} > /mnt/meanwhile`,
      after: `cat /mnt/meanwhile; ${connect}; ${sysctls}; sh -c ${quoted(releaseAgentScript)}; ls /etc/sysctl.d`,
    })
    expect(said).toContain('done: set net.ipv4.ip_local_reserved_ports back to nothing')
    expect(after.split('\n')).toEqual([
      'Cannot assign requested address',
      'Connection refused',
      '1',
      '',
      '99-zzz-override_cilium.held-by-cni-migrate',
      '99-zzz-override_cilium.conf',
      '',
    ])
  })

  test("keeps Cilium's file if it was there before, and the sysctls where no agent starts", () => {
    const parts = { before: `${strict}; : > ${file}`, broken: asCilium, after: sysctls }
    expect(fired(['agent'], parts).after).toBe('1\n\n99-zzz-override_cilium.conf\n')
    expect(fired(['-'], parts).after).toBe('0\n1-65535\n99-zzz-override_cilium.conf\n')
  })

  test('restores links, addresses and routes, and keeps what others have added', () => {
    const { said, after } = fired(['-'], {
      broken: `
ip link set eth0 down
ip address flush dev eth0
ip route add 203.0.113.0/24 dev wire`,
      after: 'ip -o link show eth0; ip -o address show dev eth0 scope global; ip route; ip -6 route; ls /run',
    })
    expect(said).toContain('done: set eth0 up')
    expect(said.filter((line) => !line.startsWith('done: '))).toEqual([])
    expect(after).toMatch(/eth0@wire: <[^>]*,UP,/)
    expect(after).toContain('inet 192.0.2.10/24')
    expect(after).toContain('inet6 2001:db8::10/64')
    expect(after).toContain('default via 192.0.2.1 dev eth0')
    expect(after).toContain('203.0.113.0/24 dev wire')
    expect(after, 'nothing is held down where no agent starts').not.toContain('cilium')
  })

  test.each(userlands)('with $name, on a host that has only the iptables and ipset of K3s', ({ into }) => {
    const bundled = '/var/lib/rancher/k3s/data/current/bin'
    const { said, after } = fired(['agent', 'ip-nft filter'], {
      before: `
ipset create KUBE-SRC-A hash:ip
iptables-nft -A INPUT -m set --match-set KUBE-SRC-A src -m mark --mark 0x8000/0x8000 -j DROP
sbin=$(readlink -f /sbin)
mount -t tmpfs tmpfs /var/lib
mkdir -p ${bundled}/aux /mnt/sbin /mnt/work
cp -L $sbin/ipset ${bundled}
cp -L $sbin/iptables-nft* ${bundled}/aux
mount -t overlay -o lowerdir=$sbin,upperdir=/mnt/sbin,workdir=/mnt/work none $sbin
rm $sbin/ip*tables* $sbin/ipset
${into('/mnt/bin')}
hash -r`,
      broken: `
ip address flush dev eth0
ip link add cilium_host type veth peer name cilium_net
ip link set eth0 down
ip link set lo down
ip link set wire down
${bundled}/aux/iptables-nft -F INPUT
until ${bundled}/ipset destroy KUBE-SRC-A 2>/dev/null; do sleep 0.05; done`,
      after: `ip -o address; ip -o link; ip route; ${bundled}/aux/iptables-nft -S INPUT`,
    })
    expect(said.filter((line) => !line.startsWith('done: '))).toEqual([])
    expect(after).toContain('inet 192.0.2.10/24')
    expect(after).toContain('default via 192.0.2.1 dev eth0')
    expect(after).toContain('--match-set KUBE-SRC-A src -m mark --mark 0x8000/0x8000 -j DROP')
    expect(after).not.toContain('cilium')
  })

  test.each([
    ['lacks a rule', '/198.51.100.8/d'],
    ['has a rule twice', '/198.51.100.8/p'],
    ['has a chain twice', '/^:MINE/p'],
  ])('restores a table as it was, although the first read of it %s', (_name, edit) => {
    const { said, after } = fired(['-', 'ip-nft filter'], {
      before: `
iptables-nft -N MINE
for last in 7 8 9; do iptables-nft -A MINE -s 198.51.100.$last -j DROP; done
printf '#!/bin/sh\\n%s\\n' ${quoted(tornOnce(edit))} > /mnt/bin/iptables-nft-save
chmod +x /mnt/bin/iptables-nft-save`,
      broken: 'test -e /run/torn; iptables-nft -F MINE',
      after: 'iptables-nft -S MINE | cut -d" " -f4',
    })
    expect(said).toEqual(['done: put the table filter of ip-nft back'])
    expect(after.trim().split('\n')).toEqual(['198.51.100.7/32', '198.51.100.8/32', '198.51.100.9/32'])
  })

  test('says so when it cannot read the rules', () => {
    const broken = "printf '#!/bin/sh\\nexit 4\\n' > /mnt/bin/iptables-nft-save; chmod +x /mnt/bin/iptables-nft-save"
    expect(fired(['agent'], { broken, after: ':' }).said).toContain('failed: read the rules of ip-nft')
  })

  test('is not armed with a table that differs in every read', () => {
    const before = `
printf '#!/bin/sh\\n/usr/sbin/iptables-nft -A INPUT\\nexec /usr/sbin/iptables-nft-save "$@"\\n' > /mnt/bin/iptables-nft-save
chmod +x /mnt/bin/iptables-nft-save`
    expect(() => fired(['-', 'ip-nft filter'], { before, broken: ':', after: ':' })).toThrow(
      'the table filter of ip-nft keeps changing: no two of 20 reads in a row were alike',
    )
  })

  test('restores no virtual address that another server may have by now, but a /32 that is the only one of its link', () => {
    const { said, after } = fired(['-'], {
      before: `
ip address add 192.0.2.100/32 dev eth0
ip -6 address add 2001:db8::100/128 dev eth0 nodad
ip -6 address add 2001:db8::200/128 dev eth0 nodad valid_lft 3600 preferred_lft 3600
ip address add 198.51.100.7/32 dev wire`,
      broken: 'ip address flush dev eth0 scope global; ip address flush dev wire scope global',
      after: 'ip -o address show scope global | awk "{ print \\$2, \\$4 }" | sort',
    })
    expect(said.filter((line) => !line.startsWith('done: '))).toEqual([])
    expect(after).toBe('eth0 192.0.2.10/24\neth0 2001:db8::10/64\neth0 2001:db8::200/128\nwire 198.51.100.7/32\n')
  })

  test('removes links, rules and chains that Cilium has added, except pods’ links', () => {
    const { said, after } = fired(['agent'], {
      before: `
ip link add lxc0123456789ab type veth peer name mine
ip rule add fwmark 0x200/0xf00 lookup 2004 priority 8
iptables-nft -A INPUT -s 198.51.100.7 -j DROP`,
      broken: `
ip link add cilium_host type veth peer name cilium_net
ip link add lxcffffffffffff type veth peer name pod
ip link add lxc_health type veth peer name health
ip rule add fwmark 0x200/0xf00 lookup 2004 priority 9
ip rule add from all lookup local priority 100
ip rule del priority 0
iptables-nft -A INPUT -s 198.51.100.8 -j DROP
iptables-nft -t nat -N CILIUM_POST_nat
iptables-nft -t nat -A CILIUM_POST_nat -j MASQUERADE
iptables-nft -t nat -A POSTROUTING -j CILIUM_POST_nat
iptables-legacy -t raw -N CILIUM_PRE_raw
iptables-legacy -t raw -I PREROUTING -j CILIUM_PRE_raw`,
      after: 'ip -o link | sed "s/^[0-9]*: //; s/[@:].*//"; ip rule; iptables-nft-save; iptables-legacy-save',
    })
    expect(said.filter((line) => line.startsWith('failed'))).toEqual([])
    expect(after).toContain('lxc0123456789ab\n')
    expect(after).toContain('lxcffffffffffff\n')
    expect(after).not.toMatch(/cilium_|lxc_health|CILIUM/)
    expect(after).toMatch(/^0:\tfrom all lookup local/m)
    expect(after).not.toMatch(/^(9|100):/m)
    expect(after).toMatch(/^8:\tfrom all fwmark 0x200\/0xf00 lookup 2004/m)
    expect(after).toContain('-A INPUT -s 198.51.100.7/32 -j DROP\n-A INPUT -s 198.51.100.8/32 -j DROP')
  })

  test('keeps Cilium’s links, chains and state where it ran before', () => {
    const { said, after } = fired(['agent'], {
      before: `
mkdir -p /run/cilium/state/7
ip link add cilium_host type veth peer name cilium_net
ip link set cilium_host up
iptables-nft -N CILIUM_FORWARD
iptables-nft -A FORWARD -j CILIUM_FORWARD`,
      broken: 'ip link add lxcffffffffffff type veth peer name pod; ip link set cilium_host down',
      after: `ip -o link | sed "s/^[0-9]*: //; s/[@:].*//"; iptables-nft-save
sh -c ${quoted(releaseAgentScript)}; sh -c ${quoted(releaseAgentScript)}; ls -d /run/cilium*; ls /run/cilium/state`,
    })
    expect(said).toContain('done: set cilium_host up')
    for (const kept of ['cilium_host\n', 'lxcffffffffffff\n', '-A FORWARD -j CILIUM_FORWARD'])
      expect(after).toContain(kept)
    expect(after, 'released, the state is where it was').toMatch(/\n\/run\/cilium\n7\n$/)
  })

  test('a released agent starts at later boots too: guards that have fired lose their boot units, also those of other runs', () => {
    const boots = '/etc/systemd/system'
    const units = (run: string) => {
      const unit = `${unitName(run, 'guard')}-boot.service`
      return `${boots}/${unit} ${boots}/multi-user.target.wants/${unit}`
    }
    const { after } = fired(['agent'], {
      before:
        'mount -t tmpfs tmpfs /var/lib; mount -t tmpfs tmpfs /etc/systemd; mkdir -p /etc/systemd/system/multi-user.target.wants',
      broken: [
        ...['abandoned', 'present'].map((run) => `mkdir -p ${runFolder(run)}/guard; touch ${units(run)}`),
        `ln -s fired ${runFolder('abandoned')}/guard/decided`,
      ].join('\n'),
      after: `
sh -c ${quoted(releaseAgentScript)}
find /run/cilium ${boots} -type f 2>/dev/null | sort
ls -d ${runFolder('abandoned')}/guard`,
    })
    expect(after).toBe(`${units('present').replace(' ', '\n')}\n${runFolder('abandoned')}/guard\n`)
  })

  test.each(['nft', 'legacy'])(
    '%s: restores the tables that rules were removed from, with their ipsets, and no others',
    (backend) => {
      const iptables = `iptables-${backend}`
      const { said, after } = fired(['-', `ip-${backend} filter`], {
        before: `
ipset create KUBE-SRC-A hash:ip
ipset add KUBE-SRC-A 192.0.2.33
ipset create theirs hash:ip
ipset add theirs 192.0.2.44
${iptables} -N KUBE-ROUTER-INPUT
${iptables} -A KUBE-ROUTER-INPUT -m set --match-set KUBE-SRC-A src -j ACCEPT
${iptables} -A INPUT -p tcp --dport 22 -j ACCEPT
${iptables} -A INPUT -j KUBE-ROUTER-INPUT
${iptables} -P INPUT DROP
${iptables}-save -t filter | sed '/^#/d; s/\\[.*\\]//' > /mnt/before`,
        broken: `
${iptables} -F INPUT
${iptables} -F KUBE-ROUTER-INPUT
${iptables} -X KUBE-ROUTER-INPUT
ipset del theirs 192.0.2.44
until ipset destroy KUBE-SRC-A 2>/dev/null; do sleep 0.05; done
${iptables} -t nat -A POSTROUTING -s 192.0.2.9 -j MASQUERADE`,
        after: `
${iptables}-save -t filter | sed '/^#/d; s/\\[.*\\]//' > /mnt/after
diff /mnt/before /mnt/after
${iptables}-save -t nat
ipset save`,
      })
      expect(said).toEqual(['done: make 1 ipsets', `done: put the table filter of ip-${backend} back`])
      expect(after).toContain('-A POSTROUTING -s 192.0.2.9/32 -j MASQUERADE')
      expect(after).toContain('add KUBE-SRC-A 192.0.2.33')
      expect(after, 'what somebody took from a set that stayed is not put back').not.toContain('192.0.2.44')
    },
  )

  test.each(['nft', 'legacy'])("%s: nft's own tables, sets, maps and counters are the same afterwards", (backend) => {
    const iptables = `iptables-${backend}`
    const show = `nft -s list table inet mine; nft -s list table ip mine; ${iptables} -S; ${iptables} -t nat -S`
    const { said, after } = fired(['agent', `ip-${backend} filter`, `ip-${backend} nat`], {
      before: `
nft -f - <<'END'
table inet mine {
  set blocked { type ipv4_addr; flags interval; elements = { 198.51.100.0/24, 203.0.113.7 } }
  map ports { type inet_service : verdict; elements = { 22 : accept, 23 : drop } }
  counter refused { }
  chain input {
    type filter hook input priority -10; policy accept;
    ip saddr @blocked counter name refused drop
    tcp dport vmap @ports
    tcp dport 6443 limit rate over 100/second drop
  }
}
table ip mine {
  chain forward {
    type filter hook forward priority 10
    ip daddr 10.42.0.0/16 ct state new accept
  }
}
END
${iptables} -N KUBE-ROUTER-INPUT
${iptables} -A KUBE-ROUTER-INPUT -s 192.0.2.33 -j ACCEPT
${iptables} -A INPUT -j KUBE-ROUTER-INPUT
${iptables} -A INPUT -p tcp --dport 22 -j ACCEPT
${iptables} -t nat -A POSTROUTING -s 10.42.0.0/16 -j MASQUERADE
(${show}) > /mnt/before`,
      broken: `
${iptables} -D INPUT -j KUBE-ROUTER-INPUT
${iptables} -F KUBE-ROUTER-INPUT
${iptables} -X KUBE-ROUTER-INPUT
${iptables} -t nat -F POSTROUTING`,
      after: `
(${show}) > /mnt/after
diff /mnt/before /mnt/after`,
    })
    expect(said).toContain(`done: put the table filter of ip-${backend} back`)
    expect(said.filter((line) => !line.startsWith('done: '))).toEqual([])
    expect(after).toBe('')
  })

  test("ends Cilium's agent, and no other process", () => {
    const { said, after } = fired(['agent'], {
      before: `${containerFunctions}cp "$(command -v sleep)" /mnt/cilium-agent`,
      broken: `
/mnt/cilium-agent 60 & namesake=$!; container a1 tenant cilium-agent $namesake
/mnt/cilium-agent 60 & operator=$!; container b2 kube-system cilium-operator $operator
/mnt/cilium-agent 60 & agent=$!; container c3 kube-system cilium-agent $agent`,
      after: 'kill $namesake $operator; for pid in $agent $namesake $operator; do wait $pid || echo $?; done',
    })
    expect(said).toContain("done: end Cilium's agent")
    expect(after).toBe('137\n143\n143\n')
  })
})
