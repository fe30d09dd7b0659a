import { execFileSync } from 'node:child_process'
import { expect, test } from 'vitest'
import { shellFile } from '../../../src/base/shell-file.ts'

const isRoot = process.getuid?.() === 0
const functions = ['each-pod', 'pods']
  .map((name) => shellFile(import.meta.url, `../../../src/cluster/handover/node/${name}.sh`))
  .join('\n')

/** A node whose eth0 has the index 2 and a peer with this index, and a pod as flannel makes it: index 2, with the peer 5. */
function afterFindLink(peerOfNode: number): string[] {
  const script = `${functions}
    set -e
    mount -t tmpfs none /run
    ip netns add host && ip netns add pod
    ip link add eth0 index 2 type veth peer name port index ${peerOfNode} netns host
    ip link add cni0 index 3 up type bridge
    ip link add veth1 index 5 master cni0 up type veth peer name eth0 index 2 netns pod
    ip -n pod address add 10.42.0.2/24 dev eth0 && ip -n pod link set eth0 up
    find_link /run/netns/pod
    echo "$index"
    ip -o link show | sed -n "s/^$index: $link@if2: <.*LOWER_UP>.* master \\([a-z0-9]*\\) .*/\\1/p"
    ip -n pod -o address show eth0 | grep -o '10.42.0.2/24'
    ip -o link show | wc -l`
  return execFileSync('unshare', ['--net', '--mount', 'sh', '-c', script], { encoding: 'utf8' }).trim().split('\n')
}

test.skipIf(!isRoot)("a pod's interface keeps its index", () => {
  expect(afterFindLink(9)).toEqual(['5', 'cni0', '10.42.0.2/24', '4'])
})

test.skipIf(!isRoot)("one that looks like the peer of the node's eth0 gets another, and stays on the bridge", () => {
  const [index, ...rest] = afterFindLink(5)
  expect(Number(index)).toBeGreaterThan(3)
  expect(index).not.toBe('5')
  expect(rest).toEqual(['cni0', '10.42.0.2/24', '4'])
})
