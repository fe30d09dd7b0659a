import { expect, test } from 'vitest'
import { collectScript } from '../../../src/collect/collect.ts'
import { parseSections } from '../../../src/model/facts/sections.ts'
import { interfacesFamily } from '../../../src/moves/in-place/interfaces.ts'
import { onContainerHost } from '../../support/containers.ts'

const cached = JSON.stringify({
  containerId: 'ID',
  cniArgs: Object.entries({ K8S_POD_NAMESPACE: 'vms', K8S_POD_NAME: 'pod-ID', K8S_POD_UID: 'f0-ID' }),
  result: { interfaces: [{ sandbox: '/var/run/netns/cni-ID' }], ips: [{ address: '10.42.0.ID/24' }] },
})

test("only a pod whose eth0 is not flannel's veth is found", () => {
  const output = onContainerHost(
    `mount -t sysfs sysfs /sys; mount -t tmpfs tmpfs /var/lib; mkdir -p /var/lib/cni/results
ip link add cni0 type bridge
for id in 1 2 3 4; do
  ip netns add cni-$id
  ip link add veth$id master cni0 type veth peer name eth0 netns cni-$id
  echo "$CACHED" | sed "s/-ID/-$id/g; s/\\([\\".]\\)ID/\\1$id/g" > /var/lib/cni/results/cbr0-$id-eth0
done
# KubeVirt's bindings: masquerade, then bridge. Not every kernel has dummy interfaces.
ip -n cni-2 link add k6t-eth0 type bridge
ip -n cni-3 link add k6t-eth0 type bridge
ip -n cni-3 link set eth0 name eth0-nic master k6t-eth0
ip -n cni-3 link add eth0 type bridge
# The last pod is ending. Its file goes only when the script waits.
ip -n cni-4 link delete eth0
printf '#!/bin/sh\\nrm -f /var/lib/cni/results/cbr0-4-eth0' > /mnt/bin/sleep; chmod +x /mnt/bin/sleep
sh -c "$SCRIPT"`,
    { CACHED: cached, SCRIPT: collectScript(['interfaces']) },
  )
  expect(interfacesFamily.parse(parseSections(output))).toEqual({ changed: ['f0-3'] })
})

test.each([
  ['before a move', '', { changed: [], lowerMtu: ['f0-2'] }],
  [
    'once a move has begun',
    'mkdir -p /var/lib/cni-migrate/handover; touch /var/lib/cni-migrate/handover/settings',
    { changed: [] },
  ],
  ['without flannel', 'ip link delete cni0', { changed: [] }],
])("only a pod on flannel's bridge that has lowered its MTU is found: %s", (_, then, expected) => {
  const output = onContainerHost(
    `mount -t sysfs sysfs /sys; mount -t tmpfs tmpfs /var/lib; mkdir -p /var/lib/cni/results
ip link add cni0 type bridge
for id in 1 2 3 4 5; do
  ip netns add cni-$id
  ip link add veth$id mtu 1450 master cni0 type veth peer name eth0 mtu 1450 netns cni-$id
  echo "$CACHED" | sed "s/-ID/-$id/g; s/\\([\\".]\\)ID/\\1$id/g" > /var/lib/cni/results/cbr0-$id-eth0
done
ip -n cni-1 link set eth0 alias '<UP> mtu 1300 '
ip -n cni-2 link set eth0 mtu 1300
ip -n cni-3 link set eth0 mtu 1500
# One has left the bridge, and one started when flannel had another MTU.
ip link set veth4 nomaster mtu 1500
ip link set veth5 mtu 1400; ip -n cni-5 link set eth0 mtu 1400
${then}
sh -c "$SCRIPT"`,
    { CACHED: cached, SCRIPT: collectScript(['interfaces']) },
  )
  expect(interfacesFamily.parse(parseSections(output))).toEqual(expected)
})
