/** Interfaces on which the owner has switched IPv6 off. With an IPv6 pod range, Cilium's agent switches it on for all. Pure. */
import type { Finding } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { about, firstFew, onEachNode } from '../../model/steps/finding.ts'
import { ipv6PodRange } from '../flannel/network.ts'

/** The node's own, those of pods, and Docker's, on which Docker switches it off. */
const notOwners = /^(lo$|cni0$|flannel|cilium|lxc(?!br)|veth|kube-|nodelocaldns|docker|br-[0-9a-f]{12}$)/

export const staysOff = about('ipv6-stays-off', 'IPv6 stays off where it is off')

export function ipv6StaysOff(facts: Facts): Finding[] {
  if (!ipv6PodRange(facts)) return []
  return onEachNode(facts, 'network', staysOff, (network, here, node) => {
    const links = network.links.flatMap(({ name, up }) => (up && !notOwners.test(name) ? name : []))
    // The program sysctl writes the dot of a VLAN's name as a slash.
    const keyOf = (link: string) => `net.ipv6.conf.${link.replaceAll('.', '/')}.disable_ipv6`
    const off = links.filter((link) => node.kernel?.sysctls[keyOf(link)] === '1')
    if (off.length === 0) return []
    return here.harms(
      off.map((link) => `ipv6-on:${node.name}/${link}`),
      `Cilium would switch IPv6 on for ${firstFew(off)} on ${node.name}, so the neighbours there could reach that node's programs over IPv6`,
      'drop IPv6 at these interfaces in the firewall, and then accept their names',
    )
  })
}
