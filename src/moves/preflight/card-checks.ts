/** Whether the nodes' network cards carry Cilium's tunnel as they carry flannel's. Pure. */

import { backendOf } from '../../cluster/flannel/network.ts'
import { clusterDevice } from '../../cluster/host/cluster-device.ts'
import { commandOn } from '../../cluster/host/programs.ts'
import type { Finding } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { Rule } from '../../model/rules/rule.ts'
import { about, firstFew, namesOf, onEachNode } from '../../model/steps/finding.ts'

const card = about('network-card', 'the network card does not corrupt tunnelled packets')

const faultyCards = (facts: Facts): Finding[] =>
  onEachNode(facts, 'kernel', card, ({ drivers }, here, node) => {
    const device = clusterDevice(facts, node.name)?.name ?? ''
    return drivers[device] === 'vmxnet3'
      ? here.warns(
          `${device} is a vmxnet3 card. Some versions of its driver write wrong checksums into VXLAN packets (cilium#21801), and it is not known whether this one does`,
          `if TCP hangs while ping works, run: ${commandOn(node, 'ethtool')} -K ${device} tx-udp_tnl-segmentation off tx-udp_tnl-csum-segmentation off`,
        )
      : null
  })

/** The interface of Cilium that takes the place of flannel's. host-gw has none. */
const successors = { vxlan: 'cilium_vxlan', 'wireguard-native': 'cilium_wg0', 'host-gw': null }

const notTuned = about('flannel-device-settings', "no setting applies only to flannel's network interfaces")

function flannelTuned(facts: Facts): Finding[] {
  const successor = successors[backendOf(facts)]
  if (successor === null) return []
  return onEachNode(facts, 'upkeep', notTuned, ({ flannelOffloads = [] }, here) =>
    // A single node sends nothing through its tunnel.
    flannelOffloads.length === 0 || facts.kube.nodes.length === 1
      ? here.fine("no file in the usual places sets offloads that Cilium's tunnel would lack")
      : here.harms(
          namesOf('workaround-ends', flannelOffloads),
          `${firstFew(flannelOffloads)} sets the offloads of flannel's interface, as one does for a network card that corrupts tunnelled packets. That will not apply to Cilium's interface ${successor}, so connections between nodes would meet that fault again`,
          `do the same for ${successor} in that file, in a way that acts as soon as that interface appears, such as a udev rule`,
        ),
  )
}

export const cardsCarryTunnel: Rule = {
  checks: [notTuned, card],
  accepts: {
    'workaround-ends:FILE': "the offloads that this file sets for flannel's interface do not apply to Cilium's",
  },
  about: ['installs-cilium'],
  step: 'kernels-fit',
  reads: ['unit', 'k3s', 'host', 'network', 'kernel', 'upkeep', 'kube'],
  // With the other backends, the card sees no VXLAN.
  find: (now) => [...(backendOf(now) === 'vxlan' ? faultyCards(now) : []), ...flannelTuned(now)],
  reason:
    "Some virtual network cards corrupt the checksums of tunnelled TCP packets, while ping works. A workaround that names flannel's interface does not apply to Cilium's.",
  remedy: "Do the same for Cilium's interface, in a way that acts as soon as it appears.",
  restsOn: { report: 'cilium#21801' },
  examples: [{ fires: { 'a1.upkeep.flannelOffloads': ['/etc/rc.local'] }, remedy: 'undo' }],
}
