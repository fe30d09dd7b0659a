import { spawnSync } from 'node:child_process'
import { expect, test } from 'vitest'
import { admitChainRules, admittingInput } from '../../../src/changes/cleanup/admit-chain.ts'
import { planRemoval, removalScript } from '../../../src/cluster/netfilter/removal.ts'
import { parse } from '../../../src/cluster/netfilter/ruleset.ts'

const path = `${process.env.PATH}:/usr/sbin:/sbin`
const sh = (script: string, argv = ['sh']) => {
  const [program = '', ...args] = [...argv, '-s']
  return spawnSync(program, args, { input: script, encoding: 'utf8', env: { ...process.env, PATH: path, LC_ALL: 'C' } })
}

/** What kube-router has for a pod that a policy selects, with no connection allowed. */
const kubeRouter = `*filter
:KUBE-POD-FW-AAAAAAAAAAAAAAAA - [0:0]
-A FORWARD -d 10.42.0.5/32 -j KUBE-POD-FW-AAAAAAAAAAAAAAAA
-A KUBE-POD-FW-AAAAAAAAAAAAAAAA -m mark ! --mark 0x10000/0x10000 -j REJECT --reject-with icmp-port-unreachable
-A KUBE-POD-FW-AAAAAAAAAAAAAAAA -j MARK --set-xmark 0x0/0x10000
COMMIT
`

test.each(['nft', 'legacy'])('kube-router lets in whom migrate admits, and nobody else, %s', (backend) => {
  const input = admittingInput(['10.42.1.0', '0.0.0.0/0 -j MARK --set-mark 0x10000\n#'])
  const removal = removalScript(
    planRemoval(parse(`${input.replace('*mangle\n', '*mangle\n:FORWARD ACCEPT [0:0]\n')}`), [admitChainRules]),
  )
  const { stdout, stderr } = sh(
    `
set -e
echo 1 > /proc/sys/net/ipv4/ip_forward
mine=$(readlink /proc/self/ns/net)
unshare --net sleep 1h & other=$!
unshare --net sleep 1h & pod=$!
trap 'kill $other $pod' EXIT
for one in $other $pod; do while [ "$(readlink /proc/$one/ns/net)" = "$mine" ]; do sleep 0.01; done; done
ip link add flannel.1 type veth peer name eth0 netns $other
ip link add cni0 type veth peer name eth0 netns $pod
for link in flannel.1 cni0; do ip link set $link up; done
ip route add 10.42.1.0/24 dev flannel.1
ip route add 10.42.0.0/24 dev cni0
for one in $other $pod; do nsenter --net=/proc/$one/ns/net ip link set eth0 up; done
for address in 10.42.1.0 10.42.1.9; do nsenter --net=/proc/$other/ns/net ip address add $address/32 dev eth0; done
nsenter --net=/proc/$other/ns/net ip route add default dev eth0
# Each end answers for every address, as a bridge would.
for link in flannel.1 cni0; do echo 1 > /proc/sys/net/ipv4/conf/$link/proxy_arp; done
# By default such an answer waits up to 0.8 s.
for link in flannel.1 cni0; do echo 0 > /proc/sys/net/ipv4/neigh/$link/proxy_delay; done
# The pod has no listener, so it refuses what reaches it.
nsenter --net=/proc/$pod/ns/net ip address add 10.42.0.5/32 dev eth0
nsenter --net=/proc/$pod/ns/net ip route add default dev eth0
# Every refusal is sent, so each attempt ends by itself.
ip address add 10.42.0.1/32 dev cni0
echo 0 > /proc/sys/net/ipv4/icmp_ratemask
restore() { iptables-${backend}-restore --noflush; }
restore <<'RULES'
${kubeRouter}RULES
# Tries to connect from an address, and tells how many packets kube-router has refused since.
refused() {
  iptables-${backend} -Z
  nsenter --net=/proc/$other/ns/net ip route replace 10.42.0.5 dev eth0 src $1
  nsenter --net=/proc/$other/ns/net bash -c 'exec 3<>/dev/tcp/10.42.0.5/80' 2>/dev/null || true
  iptables-${backend}-save -c -t filter | sed -n 's/^.\\([0-9]*\\):.*REJECT.*/\\1/p'
}
echo "before: $(refused 10.42.1.0)"
restore <<'RULES'
${input}RULES
echo "admitted: $(refused 10.42.1.0)"
echo "another: $(refused 10.42.1.9)"
restore <<'RULES'
${removal}RULES
echo "after: $(refused 10.42.1.0)"
`,
    ['unshare', '--net', 'sh'],
  )
  expect(stderr).toBe('')
  // TCP may send its SYN again, so one attempt can count more than once.
  expect(stdout).toMatch(/^before: [1-9]\nadmitted: 0\nanother: [1-9]\nafter: [1-9]\n/)
})
