/** Judges what was tried of the release of Cilium. Pure. */

import type { Finding } from '../../engine/model.ts'
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'
import { about, firstFew } from '../../model/steps/finding.ts'
import { podLinks } from './facts.ts'
import { routerOf } from './layout.ts'

const handoverDryRun = about('handover-dry-run', "Cilium's programs drop what policies forbid")
const handoverFilter = about('handover-filter', "the tc filter of migrate runs before Cilium's program")
const handoverMark = about('handover-mark', "Cilium lets the kubelet's probes through")
const handoverRoom = about('handover-room', 'Cilium will handle no packet before the switch')
const handoverTable = about('handover-table', "open connections can be handed over to Cilium's connection table")
const handoverTried = about('handover-tried', 'this release of Cilium was tried on the nodes')

const otherRelease =
  'no packet has gone through Cilium yet. Roll back (migrate rollback), and set another cilium.version. Or choose a move that restarts the pods: set cilium.podCidr to a free range'

/** Before any pod is adopted: a program that is not behind our filter would get the pod's packets at once. */
export function roomForFlannel({ nodes, kube }: Facts): Finding[] {
  return Object.values(nodes).map(({ name, handover, network }) => {
    const here = handoverRoom.on(name)
    const priority = handover?.filterPriority
    if (priority === undefined)
      return {
        ...here.blocks(
          "Cilium has no tc filter on cilium_host yet. Cilium's agent may still be compiling, or it ignores bpf.enableTCX: false",
          `if clang still runs on ${name}, wait and then run migrate resume. If the filter never appears: ${otherRelease}`,
        ),
        inProgress: "Cilium's agent compiles its programs",
      }
    if (priority < 2)
      return here.blocks(
        `Cilium's tc filter has priority ${priority}, so the filter of migrate can't run before it`,
        otherRelease,
      )
    const { podCidr, podCidr6 } = kube.nodes.find((node) => node.name === name) ?? {}
    const routers = [podCidr, podCidr6].flatMap((range) => (range ? routerOf(range) : []))
    const addresses = network.links.find((link) => link.name === 'cilium_host')?.addresses ?? []
    const others = addresses.filter(
      (one) => !one.startsWith('fe80:') && !routers.includes(one.replace(/\/(32|128)$/, '')),
    )
    return others.length > 0
      ? here.blocks(
          `Cilium has taken ${firstFew(others)} as its router address, and a pod may have the same address`,
          otherRelease,
        )
      : here.fine(`Cilium's tc filters have priority ${priority}, and its router has the address of cni0`)
  })
}

const results = ({ handover }: NodeFacts, what: string): readonly string[] => handover?.tried?.[what] ?? []

const tableProblems: Readonly<Record<string, string>> = {
  'services-unread': "migrate can't find the API's Service in Cilium's list of Services",
  refused: "Cilium's connection table refuses the entries that migrate writes",
  differs: "cilium-dbg reads back a different entry from the one that migrate wrote into Cilium's connection table",
}

function tableFits(node: NodeFacts): Finding {
  const here = handoverTable.on(node.name)
  const [result = ''] = results(node, 'table')
  if (result === 'same') return here.fine('three entries were written, and cilium-dbg read them back')
  const problem = tableProblems[result]
  const detail = `${problem ?? "Cilium's connection table could not be tried"}. So a switch to Cilium or back can't preserve connection state: open TCP connections through a Service, or of a pod with policies, may be reset`
  const fix = 'unless your applications reconnect by themselves, run migrate rollback, and set another cilium.version'
  return problem === undefined ? here.warns(detail, fix) : here.harms(['connections-reset'], detail, fix)
}

function filterFirst(node: NodeFacts): Finding | null {
  const here = handoverFilter.on(node.name)
  const [result] = results(node, 'filters')
  if (result === 'first') return here.fine('on the interface of every pod')
  if (result === 'behind')
    return here.blocks(
      'Cilium already handles the packets of a pod, although the nodes have not switched',
      'migrate rollback',
    )
  const hasPods = node.handover && podLinks(node.handover).some((link) => link.startsWith('lxc'))
  return hasPods ? here.unknown("tc lists Cilium's program on no pod's interface", otherRelease) : null
}

function nodeKnown(node: NodeFacts): Finding | null {
  const here = handoverMark.on(node.name)
  const [result] = results(node, 'from-node')
  if (result === undefined) return null
  return result === 'passed'
    ? here.fine('a dry run let a probe through to a pod that a policy protects')
    : here.blocks("in a dry run, a pod's policy dropped a packet from the pod's own node", otherRelease)
}

/** One node is enough, because all run the same programs. */
function policiesHold(nodes: readonly NodeFacts[], { kube }: Facts): Finding | null {
  const here = handoverDryRun
  const open = nodes.find((node) => results(node, 'forbidden').includes('passed'))
  const probesFollow =
    'nothing to do: the switch to Cilium tests forbidden connections, and returns to flannel if one succeeds'
  if (open)
    return here
      .on(open.name)
      .harms(['policy-not-enforced'], 'in a dry run, a packet passed that NetworkPolicies forbid', otherRelease)
  if (kube.policies.length === 0) return null
  if (nodes.some((node) => results(node, 'forbidden').includes('dropped')))
    return here.fine('policies dropped the forbidden packets in a dry run')
  return here.unsure(
    'not tested: the test needs two pods on one node whose connection a policy forbids, and eBPF programs that support a dry run',
    probesFollow,
  )
}

export function releaseSupportsSwitch(facts: Facts): Finding[] {
  const nodes = Object.values(facts.nodes).filter(({ handover }) => handover?.tried)
  if (nodes.length === 0)
    return [
      handoverTried.unsure(
        "an earlier release of migrate planned this run, without the step that tests Cilium's release",
      ),
    ]
  const ofNodes = nodes.flatMap((node) => [filterFirst(node), tableFits(node), nodeKnown(node)])
  return [...ofNodes, policiesHold(nodes, facts)].filter((one) => one !== null)
}
