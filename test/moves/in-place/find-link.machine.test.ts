import { expect, test } from 'vitest'
import { collectScript } from '../../../src/collect/collect.ts'
import { parseSections } from '../../../src/model/facts/sections.ts'
import { interfacesFamily } from '../../../src/moves/in-place/interfaces.ts'
import { describeOnNodes, twoPods } from './support/cluster.ts'
import { startPod } from './support/pods.ts'
import { podState } from './support/state.ts'

describeOnNodes("the node's end of a pod's eth0", () => {
  test("is never another interface of the node or another pod's, whatever a pod with NET_ADMIN does", async () => {
    const { cluster, n0, here } = await twoPods()
    await n0.sh(`ip link add uplink index 20 type veth peer name wire index 21
      ip netns add nested; ip netns add deeper
      ip netns add other; ip link add vethother index 31 type veth peer name eth0 index 9 netns other`)
    const tricks = {
      uplink: 'link add eth0 index 21 type veth peer name peer index 20 netns nested',
      neighbour: 'link add eth0 index 9 type veth peer name peer index 31 netns deeper',
      bridge: 'link add eth0 type bridge',
    }
    const hostile = []
    for (const [name, trick] of Object.entries(tricks)) {
      const pod = await startPod(n0, name)
      await pod.sh(`ip link set eth0 down; ip link set eth0 name eth0-nic; ip ${trick}
        ip link set eth0 alias '@if//;e echo alias >> /run/ran #:'`)
      hostile.push(pod.uid)
    }
    await here.sh(`ip link set eth0 alias '@if20: link/ether x","y '`)
    const facts = interfacesFamily.parse(parseSections(await n0.must(['sh'], collectScript(['interfaces']))))
    expect(facts.changed).toEqual(hostile.toSorted())

    await cluster.installCilium()
    const { stderr } = await n0.attempt(['adopt'])
    const refused = Object.keys(tricks).map((name) => `shop/${name}: its eth0 is not the veth that flannel made`)
    expect(stderr.split('\n').sort()).toEqual(refused.sort())
    expect((await podState(here)).outside.link.ifname).toBe(here.lxc)
    await n0.sh('ip link show uplink; ip link show vethother; test ! -e /run/ran')
  })
})
