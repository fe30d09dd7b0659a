import { describe, expect, test } from 'vitest'
import { shellFile } from '../../../src/base/shell-file.ts'
import { isRoot, onContainerHost } from '../../support/containers.ts'

const pods = ['each-pod', 'pods']
  .map((name) => shellFile(import.meta.url, `../../../src/cluster/in-place/node/${name}.sh`))
  .join('\n')

/** What find_link says of a pod that has run these commands of `ip`, as one with NET_ADMIN can. */
const found = (...commands: string[]) =>
  onContainerHost(
    `ip link add uplink index 20 type veth peer name wire index 21
ip link add cni0 type bridge
for pod in cni-1 cni-12 nested; do ip netns add $pod; done
ip link add vethmine index 30 master cni0 type veth peer name eth0 index 2 address 02:00:00:00:00:01 netns cni-1
ip link add vethother index 31 master cni0 type veth peer name eth0 index 9 netns cni-12
${commands.map((command) => `ip -n cni-1 ${command}`).join('\n')}
sh -c "$SCRIPT" 2>&1; cat /run/ran`,
    { SCRIPT: `${pods}\nif find_link /var/run/netns/cni-1; then echo "$link $index $mac"; fi` },
  ).trim()

const renamed = 'link set eth0 name eth0-nic'
const refused = 'its eth0 is not the veth that flannel made'

describe.skipIf(!isRoot)("the node's end of a pod's eth0", () => {
  test('is found, whatever the alias says', () => {
    expect(found()).toBe('vethmine 30 02:00:00:00:00:01')
    expect(found(`link set eth0 alias '@if20: link/ether x","y '`)).toBe('vethmine 30 02:00:00:00:00:01')
  })

  test("is never another interface of the node, or another pod's", () => {
    for (const [own, peer] of [
      [21, 20],
      [9, 31],
    ])
      expect(found(renamed, `link add eth0 index ${own} type veth peer name peer index ${peer} netns nested`)).toBe(
        refused,
      )
  })

  test('is not found for an eth0 of another kind, and its alias is no command', () => {
    const alias = `'@if//;e echo alias >> /run/ran #:'`
    expect(found(renamed, 'link add eth0 type bridge')).toBe(refused)
    expect(found(renamed, 'link add eth0 type bridge', `link set eth0 alias ${alias}`)).toBe(refused)
  })
})
