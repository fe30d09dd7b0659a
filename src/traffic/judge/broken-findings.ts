/** One finding for each cause of the paths that are lost, with advice for that cause alone. Pure. */

import { readAgentLog } from '../../cluster/cilium/agent-checks.ts'
import type { Finding } from '../../engine/model.ts'
import { awaiting } from '../../engine/patience.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { about, firstFew } from '../../model/steps/finding.ts'
import { type Group, groupsOf } from './causes.ts'
import { type Judged, ofSort } from './judge.ts'
import type { Explain } from './known-causes.ts'
import { pairsKept } from './pair-findings.ts'
import { countOf, pathLines, pathsText } from './path-text.ts'
import { checkOf, seeDrops, whereToLook } from './subjects.ts'
import { ifAny, orAccept } from './wording.ts'

const tunnelOpen = about('tunnel-open', "the nodes receive each other's packets at the port of Cilium's tunnel")
const nodesConnected = about('nodes-connected', 'pods reach the pods of every other node')
const nodeCarries = about('node-carries', 'the pods of every node have their network')

/** What only its own probe shows comes first. */
const order: readonly Judged['sort'][] = [
  'flow',
  'new-pod',
  'large',
  'north-south',
  'host-port',
  'egress',
  'dns',
  'pair',
  'policy',
  'datagram',
]
const ordered = (paths: readonly Judged[]): Judged[] =>
  paths.toSorted((a, b) => order.indexOf(a.sort) - order.indexOf(b.sort))

function tunnelFinding(paths: readonly Judged[], lost: string): Finding {
  const closed = ofSort(paths, 'tunnel')
  const port = `UDP port ${closed[0]?.port}`
  const receivers = firstFew([...new Set(closed.map(({ toNode }) => toNode))])
  return tunnelOpen.blocks(
    `${port}, Cilium's tunnel, is closed ${firstFew(closed.map(({ fromNode, toNode }) => `from ${fromNode} to ${toNode}`))}${lost && `. ${lost}`}`,
    `allow ${port} in the firewall of ${receivers}, and in every firewall on the way there`,
  )
}

function findingOf({ what, names, cause, paths: all }: Group, now: Facts): Finding[] {
  const paths = ordered(all.filter(({ sort }) => sort !== 'tunnel'))
  const [[name = '', other], [first]] = [names, paths]
  const lost = first ? `${countOf(paths)}: ${pathsText(paths)}` : ''
  if (what === 'tunnel') return [tunnelFinding(all, lost)]
  if (first === undefined) return []
  const [check, look] = [checkOf(first), whereToLook(first, paths, now)]
  const says = (shared: string, advice = look) => [orAccept(check.blocks(`${shared}${lost}`, advice), paths)]
  const ifMany = (shared: string) => says(pathLines(paths).length > 1 ? shared : '')
  const isOfSize = paths.every((one) => one.sort === 'large' || (one.sort === 'datagram' && one.arrivedBytes?.length))
  const between = (nodes: string) =>
    isOfSize
      ? says(`Large packets are lost between ${nodes}. `)
      : [
          nodesConnected.blocks(
            `The pods' network is cut between ${nodes}. ${lost}`,
            `look for a firewall or a missing route between them: ip route get POD-ADDRESS. Then ${seeDrops(now, 'each node')}`,
          ),
        ]
  const agentLog = now.kube.cilium.config === null ? "read K3s' log there" : readAgentLog
  switch (what) {
    case 'flow':
      return first.sort === 'flow' ? [check.blocks(first.text, look)] : []
    case 'known':
      return says(`${name}. `, cause?.fix)
    case 'machine':
      return says(`Pods no longer reach ${name}, although the nodes do. `)
    case 'server':
      return ifMany(`Paths to ${name} are broken. `)
    case 'client':
      return ifMany(`Paths from ${name} are broken. `)
    case 'direction':
      return between(`${name} and ${other}`)
    case 'between-nodes':
      return between('the nodes')
    case 'node':
      return [nodeCarries.on(name).blocks(`The pods of ${name} are cut off. ${lost}`, agentLog)]
    case 'all':
      return [nodeCarries.blocks(`The pods of several nodes are cut off. ${lost}`, agentLog)]
    default: {
      const accepts = paths.map((one) => one.name)
      if (name === 'new-pod') return [check.harms(accepts, pathsText(paths), look)]
      return says(name === 'egress' ? 'Pods no longer reach these machines, although the nodes do. ' : '')
    }
  }
}

export function brokenFindings(
  judged: readonly Judged[],
  now: Facts,
  explain: Explain,
  inProgress: (paths: readonly Judged[]) => string | undefined,
): Finding[] {
  const { groups, rest } = groupsOf(judged, now, explain)
  const others = ifAny(rest, () =>
    pairsKept.blocks(
      `For other reasons, ${countOf(rest)}: ${pathsText(rest)}`,
      'repair the others first, and test again: migrate verify',
    ),
  )
  return [
    ...groups.flatMap((group) => awaiting(inProgress(group.paths), findingOf(group, now))),
    ...awaiting(inProgress(rest), others),
  ]
}
