/** The guard's own scripts and the nodes' program, on a node with two peers and a gateway. Only systemd is stood in for. */
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { beforeAll, expect, test } from 'vitest'
import { quote } from '../../../src/base/quote.ts'
import { networkGuards } from '../../../src/changes/guard/network-guards.ts'
import { buildProgram, placeProgram } from '../../support/program.ts'

beforeAll(buildProgram, 600_000)

const [gateway, peer, otherPeer, operator] = ['192.0.2.1', '192.0.2.11', '192.0.2.12', '192.0.2.99']

/** Shell functions that run what the operator's machine sends to the node. The guard looks for 3 s when it is due. */
async function commands(peers: readonly string[], scope: object): Promise<string> {
  const sent: string[] = []
  const node = {
    name: 'n1',
    reconnect: async () => {},
    async run({ argv, stdin }) {
      sent.push(`printf %s ${quote(String(stdin))} | ${argv.map(quote).join(' ')}`)
      return { kind: 'exited', code: 0, stdout: 'none', stderr: '' }
    },
  }
  const members = ['192.0.2.10', ...peers].map((internalIp, at) => ({ name: `n${at + 1}`, internalIp, ready: true }))
  const guards = networkGuards({ get: () => node }, 36_000, members)
  await guards.arm('n1', 'r1', { agent: true, tables: [], ...scope }, guards.timeMs)
  for (const name of ['look', 'renew', 'disarm']) await guards[name]('n1', 'r1')
  return ['arm', 'look', 'renew', 'disarm'].map((name, at) => `${name}() { ${sent[at]}; }`).join('\n')
}

const machine = `
set -e
mount -t proc proc /proc
for folder in /run /mnt /var/lib /etc/systemd; do mount -t tmpfs tmpfs $folder; done
mkdir -p /mnt/bin /mnt/units /run/cilium /etc/systemd/system/multi-user.target.wants
${placeProgram}
ip link set lo up
ip netns add outside
outside() { ip netns exec outside "$@"; }
ip link add eth0 type veth peer name wire netns outside
for address in ${gateway} ${peer} ${otherPeer} ${operator}; do outside ip address add $address/24 dev wire; done
outside ip link set wire up
outside ip route add 192.0.2.10 dev wire src ${operator}
ip address add 192.0.2.10/24 dev eth0
ip link set eth0 up
ip route add default via ${gateway}
down() { for address do outside iptables-nft -A INPUT -d $address -j DROP; done; }

cat > /mnt/bin/systemd-run <<'END'
#!/bin/sh
while [ "$1" != -- ]; do shift; done
shift
echo "$*" > /mnt/units/timer
END
cat > /mnt/bin/systemctl <<'END'
#!/bin/sh
case $1 in
  is-active) test -e "/mnt/units/\${3##*.}" ;;
  stop) shift; for unit do [ "\${unit##*.}" = timer ] || kill -- "-$(cat /mnt/units/service)"; rm -f "/mnt/units/\${unit##*.}"; done ;;
esac
END
chmod +x /mnt/bin/*
mount --bind /mnt/bin /usr/local/sbin
export PATH=/usr/local/sbin:/usr/sbin:/usr/bin:/sbin:/bin SSH_CONNECTION='${operator} 50000 192.0.2.10 22'
start() { setsid sh -c "echo \\$\\$ > /mnt/units/service; $(cat /mnt/units/timer); rm /mnt/units/service" > /dev/null 2>&1 & }
await() { until look | grep -q "$1"; do sleep 0.5; done; }
due() { start; await '^spared\\|^fired .* yes'; }
boot() { rm -rf /mnt/units/* /run/cilium*; env -u SSH_CONNECTION $(sed -n 's/^ExecStart=//p' /etc/systemd/system/*-boot.service); }
agent() { if [ -f /run/cilium ]; then echo stopped; else echo 'may run'; fi; }
logins() {
  python3 -c 'import socket, time; one = socket.create_server(("", 22), backlog=4096); time.sleep(999)' > /dev/null 2>&1 &
  until grep -q ':0016 ' /proc/net/tcp; do sleep 0.1; done
  outside bash -c "while :; do timeout 1 bash -c ': > /dev/tcp/192.0.2.10/22'; sleep 0.2; done" > /dev/null 2>&1 &
}
`

async function onNode(script: string, peers = [peer, otherPeer], scope = {}): Promise<string> {
  const unshared = ['--net', '--mount', '--pid', '--fork', '--kill-child', '--propagation', 'private', 'bash', '-s']
  const whole = `{ ${machine}\n${await commands(peers, scope)}\n${script}\n} </dev/null`
  const running = promisify(execFile)('unshare', unshared, { env: { PATH: '/usr/sbin:/usr/bin:/sbin:/bin' } })
  running.child.stdin?.end(whole)
  return (await running).stdout
}

const farOperator = `ip route add 198.51.100.0/24 via ${gateway}; outside ip address add 198.51.100.9/32 dev wire`

test.concurrent.each([
  { when: 'all is well, and no API answers', after: ':' },
  { when: 'the operator logs in', after: 'logins' },
  { when: 'one of the other nodes is down', after: `down ${peer}` },
  { when: 'all other nodes are down', after: `down ${peer} ${otherPeer}` },
  { when: 'ping is closed', before: 'outside iptables-nft -A INPUT -p icmp -j DROP', after: ':' },
  {
    when: 'its only peer is down, and its gateway never answered',
    peers: [peer],
    before: `down ${gateway}`,
    after: `down ${peer}`,
  },
  { when: 'it is the only node, and its gateway is down', peers: [], after: `down ${gateway}` },
  {
    when: 'its firewall keeps strangers from SSH',
    before: `${farOperator}; SSH_CONNECTION='198.51.100.9 50000 192.0.2.10 22'`,
    after: 'iptables-nft -A INPUT -p tcp --dport 22 -j DROP; logins',
  },
])('a guard that is due changes nothing when $when', async ({ before = ':', after, peers }) => {
  const said = await onNode(`${before}; arm; ${after}; due; look; agent`, peers)
  expect(said).toMatch(/^armed\nspared\nspared: .+\nmay run\n$/)
})

const ports = '/proc/sys/net/ipv4/ip_local_reserved_ports'

test.concurrent.each([
  { when: 'all packets are dropped', cut: 'iptables-nft -A INPUT -j DROP', why: 'no other node and no gateway' },
  { when: "an only node's link is down", peers: [], cut: 'ip link set eth0 down', why: 'it has no route' },
  { when: 'ping works, but no port is free', cut: `echo 1-65535 > ${ports}`, why: 'it has no route or no free port' },
  {
    when: 'only SSH is dropped',
    cut: 'iptables-nft -A INPUT -p tcp --dport 22 -j DROP; logins',
    why: "the operator's",
  },
  {
    when: 'only SSH is refused',
    cut: 'iptables-nft -A INPUT -p tcp --dport 22 -j REJECT; logins',
    why: "the operator's",
  },
])('it fires when $when', async ({ cut, why, peers }) => {
  const said = await onNode(`arm; ${cut}; due; look; agent; ip route show default; cat ${ports}`, peers)
  expect(said).toMatch(
    new RegExp(`^armed\nfired \\d+ yes\nwhy: ${why}.*\nstopped\ndefault via ${gateway} .*\n\n$`, 's'),
  )
})

test.concurrent('it finds a login over IPv6 although sudo has dropped the variable', async () => {
  const said = await onNode(`
ip address add 2001:db8::10/64 dev eth0 nodad; outside ip address add 2001:db8::99/64 dev wire nodad
export -f arm; unset SSH_CONNECTION
SSH_CONNECTION='2001:db8::99 50000 2001:db8::10 2222' bash -c 'env -u SSH_CONNECTION bash -c arm; :'
ip6tables-nft -A INPUT -p tcp -j DROP
outside bash -c "while :; do timeout 1 bash -c ': > /dev/tcp/2001:db8::10/2222'; done" > /dev/null 2>&1 &
due; look`)
  expect(said).toContain("why: the operator's machine gets no answer from SSH")
})

test.concurrent('it goes on watching a node that it has spared, and restores it when it is cut off later', async () => {
  const said = await onNode(`arm; due; renew; ip link set eth0 down; await '^fired .* yes'; look; renew || echo $?`)
  expect(said).toMatch(/done: set eth0 up\n.*95\n$/s)
})

const rules = 'iptables-nft -A FORWARD -s 10.42.0.0/16 -j ACCEPT; arm; iptables-nft -F FORWARD'

test.concurrent.each([
  { what: 'stay removed on a healthy node', always: undefined, count: 0 },
  { what: "come back after a failed step of one's own", always: true, count: 1 },
])('rules $what', async ({ always, count }) => {
  const scope = { agent: false, tables: ['ip-nft filter'], always }
  const said = await onNode(`${rules}; due; iptables-nft -S FORWARD`, undefined, scope)
  expect(said.split('10.42.0.0/16').length - 1).toBe(count)
})

test.concurrent('a guard that fires in the middle of a look is not taken for one that has spared its node', async () => {
  const firesAfterReadlink = `cat > /mnt/bin/readlink <<'END'
#!/bin/sh
/usr/bin/readlink "$@" || sh ./fire "$PWD" > /dev/null
END
chmod +x /mnt/bin/readlink`
  const said = await onNode(`arm; ${firesAfterReadlink}; look; look`, undefined, { always: true })
  expect(said).toMatch(/^armed\narmed\nfired \d+ yes\n/)
})

test.concurrent('a guard that watches is replaced by the next one, and leaves nothing when it is disarmed', async () => {
  const left = 'find /mnt/units /var/lib/cni-migrate /etc/systemd/system -mindepth 1 ! -name "*.wants"'
  expect(await onNode(`arm; arm; due; arm; look; due; disarm; look; ${left}`)).toBe(
    'armed\nrenewed\narmed\narmed\nnone\n',
  )
})

test.concurrent('an armed guard of an earlier release, which would fire without a look, is replaced', async () => {
  const earlier = 'cd /var/lib/cni-migrate/r1/guard; rm peers lookout; echo "sh ./restore" > fire; cd /'
  expect(await onNode(`arm; ${earlier}; arm; due; agent`)).toBe('armed\narmed\nmay run\n')
})

test.concurrent('after a reboot the agent starts under a new guard. Once that has fired, it stays stopped at each boot', async () => {
  const said = await onNode('arm; boot; look; agent; ip link set eth0 down; due; boot; agent')
  expect(said).toBe("armed\narmed\nmay run\ndone: hold Cilium's agent down\nstopped\n")
})

test.concurrent('a full disk keeps no guard from being disarmed', async () => {
  const fill =
    'mount -o remount,nr_inodes=100 /var/lib; for at in $(seq 100); do touch /var/lib/$at 2> /dev/null || :; done'
  expect(await onNode(`arm; ${fill}; disarm; look`)).toBe('armed\nnone\n')
})
