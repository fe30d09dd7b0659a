/** What must hold before the switch, and before the commit. Pure. */

import { duration } from '../../base/duration.ts'
import { backendOf } from '../../cluster/flannel/network.ts'
import { wireguardPort } from '../../cluster/values/like-flannel.ts'
import type { Finding } from '../../engine/model.ts'
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'
import { about, firstFew } from '../../model/steps/finding.ts'
import { notAdopted } from './adopted.ts'
import { notSwitched } from './switched.ts'

const handoverEndpoints = about('handover-endpoints', 'every pod has a ready Cilium endpoint')
const handoverSwitched = about('handover-switched', 'every node is switched to Cilium')
const handoverTunnel = about('handover-tunnel', "large packets pass through Cilium's tunnel")
const keeperWorks = about('keeper-works', "migrate's keeper service (cni-migrate-handover) works")

const readKeeperLog = 'on that node: journalctl -u cni-migrate-handover'

/** An agent or an API that restarts causes errors for less than this. */
const passingErrorMs = 60_000

/** There is nothing to decide, so it is no warning. `verify` prints it all the same. */
export const keeperRecovered = about('keeper-recovered', "migrate's keeper service (cni-migrate-handover) works again")

/** Only the keeper switches a node back and repairs its routes, and nobody watches it. */
export function keepersWork({ nodes }: Facts): Finding[] {
  return Object.values(nodes).flatMap(({ name, handover }) => {
    if (!handover) return []
    const here = keeperWorks.on(name)
    const { keeperRuns, error } = handover
    if (!keeperRuns) return here.blocks('cni-migrate-handover.service does not run', readKeeperLog)
    if (!error) return here.fine('no error since the boot')
    if (error.isOver)
      return keeperRecovered.on(name).fine(`the service's last error ended ${duration(error.agoMs)} ago: ${error.text}`)
    const level = error.lastedMs < passingErrorMs ? 'warns' : 'blocks'
    return here[level](
      `the service has been failing for ${duration(error.lastedMs + error.agoMs)}: ${error.text}`,
      readKeeperLog,
    )
  })
}

export function endpointsReady(facts: Facts): Finding[] {
  return Object.values(facts.nodes).map(({ name, endpoints, handover }) => {
    const here = handoverEndpoints.on(name)
    if (!handover) return here.blocks('cni-migrate-handover.service is not installed', 'migrate rollback')
    const ofPods = (endpoints ?? []).filter(({ pod }) => pod !== null)
    const unready = ofPods.flatMap(({ pod, ready }) => (ready || pod === null ? [] : [pod]))
    const missing = notAdopted(facts, name)
    if (unready.length > 0)
      return here.blocks(
        `these endpoints are not ready: ${firstFew(unready)}`,
        "read the log of Cilium's agent on that node",
      )
    return here.fine(
      `${ofPods.length} pods${missing.length > 0 ? `; the switch first adopts ${missing.length} more` : ''}`,
    )
  })
}

export function tunnelsPassLargePackets(facts: Facts, tunnelPort: number): Finding[] {
  const isEncrypted = backendOf(facts) === 'wireguard-native'
  const judge = ({ name, handover }: NodeFacts): Finding => {
    const here = handoverTunnel.on(name)
    const peers = (wanted: string) =>
      Object.entries(handover?.tunnels ?? {}).flatMap(([peer, result]) => (result === wanted ? [peer] : []))
    const [passed, stuck, unknown] = [peers('passed'), peers('stuck'), peers('unknown')]
    if (peers('clear').length > 0)
      return here.blocks(
        `a ping reached ${firstFew(peers('clear'))}, but not through Cilium's WireGuard`,
        'flannel still encrypts every packet of a pod. Roll back (migrate rollback), and set another cilium.version',
      )
    if (stuck.length > 0)
      return here.blocks(
        `a ping as large as a pod's MTU does not reach ${firstFew(stuck)} through Cilium, although a small ping through flannel does`,
        `open UDP ${isEncrypted ? `${wireguardPort} between the nodes and ${tunnelPort} on cilium_wg0` : `${tunnelPort} between the nodes`}, or roll back and set a lower cilium.mtu`,
      )
    return unknown.length > 0 || passed.length === 0
      ? isEncrypted
        ? here.unknown(
            'not every node answers pings, so WireGuard could not be checked',
            'let the nodes answer pings from the pod range',
          )
        : here.unsure(
            'the other nodes answer no ping through Cilium or through flannel, so the tunnel could not be tested',
            'nothing to do: the run tests large packets between pods right after the switch to Cilium',
          )
      : here.fine(`to ${passed.length} nodes`)
  }
  return Object.keys(facts.nodes).length < 2 || backendOf(facts) === 'host-gw'
    ? []
    : Object.values(facts.nodes).map(judge)
}

export function allOnCilium(facts: Facts): Finding {
  const left = notSwitched(facts)
  return handoverSwitched.blocksIf(
    left.length === 0 ? null : `the pods of ${firstFew(left)} use flannel`,
    'switch to Cilium again: migrate rollback --to before-switch, then migrate resume',
    `${Object.keys(facts.nodes).length} nodes`,
  )
}
