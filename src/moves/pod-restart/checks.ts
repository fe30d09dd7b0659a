import { ciliumAbsent } from '../../changes/cleanup/cilium.ts'
import { seeEvents } from '../../cluster/cilium/carried-pods.ts'
import { flannelBridge } from '../../cluster/flannel/names.ts'
import { backendOf, backends } from '../../cluster/flannel/network.ts'
import type { Finding } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { about } from '../../model/steps/finding.ts'
import { podsOnFlannelProblem } from './to-flannel.ts'

const ciliumGone = about('cilium-gone', 'nothing of Cilium is left')
const flannelTunnel = about('flannel-tunnel', "flannel's tunnel is up")
const podsOnFlannelCheck = about('pods-on-flannel', 'every pod is on flannel')

/** Per node: whether flannel's tunnel is up, every pod is on flannel, and nothing of Cilium is left. */
export function podsOnFlannel(facts: Facts): Finding[] {
  const [own = flannelBridge] = backends[backendOf(facts)].links ?? []
  return Object.values(facts.nodes).flatMap(({ name, network }) => {
    const tunnel = flannelTunnel.on(name)
    const pods = podsOnFlannelCheck.on(name)
    const leftovers = ciliumGone.on(name)
    const isUp = network.links.some((link) => link.name === own && link.up)
    const left = ciliumAbsent.diff(facts, name, undefined)
    return [
      isUp
        ? tunnel.fine(own)
        : tunnel.blocks(`${own} does not exist or is DOWN`, "read K3s' log on the node: journalctl -u 'k3s*'"),
      pods.blocksIf(podsOnFlannelProblem(facts, name, []), seeEvents),
      left === null
        ? leftovers.fine('no interfaces, rules or files')
        : leftovers.blocks(`still to do: ${ciliumAbsent.render(left).summary}`, 'to see what is left: migrate plan'),
    ]
  })
}
