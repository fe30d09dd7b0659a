/** A check of the MTU. It judges directions between nodes, through whichever pairs connect. Pure. */
import type { Finding } from '../../engine/model.ts'
import { pairText } from '../probes/pairs.ts'
import type { LargePath } from '../probes/probe-state.ts'
import { about, firstFew } from '../steps/finding.ts'

/** Whether data larger than a packet arrives between pods on different nodes. If not, the pods' MTU is too large. */
export function largePacketsCross(paths: readonly LargePath[]): Finding[] {
  const check = about('large-packets', 'large packets arrive on other nodes')
  if (paths.length === 0) return [check.fine('there is only one node')]
  const passed = paths.filter(({ results }) => results.some(({ result }) => result === 'passed'))
  const stuck = paths.filter((path) => !passed.includes(path) && path.results.some(({ result }) => result === 'stuck'))
  const unknown = paths.filter((path) => !passed.includes(path) && !stuck.includes(path))
  const shown = ({ fromNode, toNode, results }: LargePath) => {
    const [one] = results.filter(({ result }) => result === 'stuck')
    return one ? `${fromNode} -> ${toNode} (${pairText(one)})` : `${fromNode} -> ${toNode}`
  }
  const findings: Finding[] = []
  if (stuck.length > 0)
    findings.push(
      check.blocks(
        `in ${stuck.length} of ${paths.length} directions between nodes, connections open, but a transfer of 6000 bytes does not arrive: ${firstFew(stuck.map(shown))}`,
        "the pods' MTU is too large for the network between these nodes. With VXLAN, the pods' MTU must be 50 bytes less than that of the node's interface: set MTU in the values of Cilium's chart, and recreate the pods",
      ),
    )
  // Policies may leave no pair for a direction. The MTU is a property of a node, so other directions show it as well.
  const notKnown = unknown.every((path) => isCovered(path, passed)) ? check.unsure : check.unknown
  if (unknown.length > 0)
    findings.push(
      notKnown(
        `large packets were not tested in ${unknown.length} of ${paths.length} directions between nodes, because no connection there stays open for long enough: ${firstFew(unknown.map(shown))}`,
      ),
    )
  if (findings.length === 0)
    findings.push(check.fine(`6000 bytes of TCP arrived in all ${paths.length} directions between nodes`))
  return findings
}

/** Large packets left the one node and reached the other, in other directions. */
const isCovered = ({ fromNode, toNode }: LargePath, passed: readonly LargePath[]): boolean =>
  passed.some((other) => other.fromNode === fromNode) && passed.some((other) => other.toNode === toNode)
