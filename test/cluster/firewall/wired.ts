/** A node in a network namespace of its own, with a neighbour and a pod. */
import { expect } from 'vitest'
import { machine, nodeJs } from '../../collect/machine.ts'

export const uplink = 'ip link add eth0 type veth peer name far'

/** A neighbour behind eth0, and a pod behind lxc0. */
export const wired = `${uplink}
ip link add lxc0 type veth peer name pod
wire() {
  ip netns add $2; ip link set $2 netns $2; ip addr add $3/24 dev $1; ip link set $1 up
  printf 'addr add %s/24 dev %s\\nlink set %s up\\nroute add default via %s\\n' $4 $2 $2 $3 | ip -n $2 -batch -
}
wire eth0 far 192.168.77.11 192.168.77.254
wire lxc0 pod 10.42.0.1 10.42.0.9
echo 1 >/proc/sys/net/ipv4/ip_forward`

/** Nothing listens, so a port that the rules let through refuses. */
export async function dropped(setup: string, from: string, address: string, ports: number[]): Promise<number[]> {
  const code = `for (const port of [${ports}]) net.connect({ port, host: '${address}', timeout: 3000 }).on('error', (error) => assert.equal(error.code, 'ECONNREFUSED')).on('timeout', function () { console.log(String(port)); this.destroy() })`
  // The node's namespace lives only as long as a process is in it.
  const argv = ['sh', '-c', '"$@"; exit', 'sh', 'ip', 'netns', 'exec', from, nodeJs, '-e', code]
  const outcome = await machine('s1', { setup: `${wired}\n${setup}` }).run({ argv })
  expect(outcome).toMatchObject({ code: 0, stderr: '' })
  return ports.filter((port) => outcome.stdout.split('\n').includes(`${port}`))
}

/** Every pod's chain of kube-router sets the mark. */
export const ofKubeRouter = `iptables-nft -I INPUT -m mark --mark 0x20000/0x20000 -j ACCEPT
iptables-nft -N KUBE-ROUTER-INPUT; iptables-nft -I INPUT -j KUBE-ROUTER-INPUT
iptables-nft -A KUBE-ROUTER-INPUT -s 10.42.0.9 -j MARK --set-xmark 0x20000/0x20000`
