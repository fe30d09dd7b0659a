import { ourSkip } from '../../../src/cluster/k3s/manifests.ts'
import type { NodeFamily } from '../../../src/model/facts/facts.ts'
import type { ClusterState, NodeState } from '../cluster/state.ts'
import { type Handler, said } from './answer.ts'
import { guardSections, hostSections, kernelSections, upkeepSections } from './facts-of-host.ts'
import { containerdSections, k3sSections, unitSections } from './facts-of-k3s.ts'
import { cniSections, netfilterSections, networkSections } from './facts-of-network.ts'
import {
  agentSections,
  containerSections,
  endpointSections,
  etcdSections,
  imagesSections,
  sandboxSections,
} from './facts-of-runtime.ts'
import { handoverSections, movedSections } from './handover.ts'
import { framed, type SectionText } from './sections.ts'

export type SectionsOf = (
  state: ClusterState,
  node: NodeState,

  script: string,
) => (readonly [string, SectionText])[]

function manifestFiles({ manifest }: NodeState): string {
  if (manifest === undefined) return ''
  const line = (seconds: number, path: string, sha256 = '0'.repeat(64)) => `${seconds} ${sha256} ${path}\n`
  const skip = ourSkip('coredns.yaml')
  return [
    line(1, 'rolebindings.yaml'),
    line(manifest.isEdited ? 100 : 1, 'coredns.yaml'),
    manifest.isSkipped ? line(1, skip.path, skip.sha256) : '',
  ].join('')
}

const sectionsOf: Readonly<Record<NodeFamily, SectionsOf>> = {
  host: hostSections,
  unit: unitSections,
  k3s: k3sSections,
  etcd: etcdSections,
  netfilter: netfilterSections,
  network: networkSections,
  cni: cniSections,
  sandboxes: sandboxSections,
  images: imagesSections,
  kernel: kernelSections,
  firewall: () => [],
  upkeep: upkeepSections,
  containers: containerSections,
  guards: guardSections,
  endpoints: endpointSections,
  handover: handoverSections,
  moved: movedSections,
  containerd: containerdSections,
  agent: agentSections,
  interfaces: () => [['interfaces.changed', '']],
  manifests: (_state, node) => [['manifests.files', manifestFiles(node)]],
  archives: () => [['archives.files', '']],
  logins: (_state, { role, onDisk }) =>
    role === 'server' ? [['logins.compared', `${onDisk?.token ?? 'same'}\nsame\n`]] : [],
}

const known = new Map<string, readonly NodeFamily[]>()
const isFamily = (name: string): name is NodeFamily => Object.hasOwn(sectionsOf, name)

/** The families of a fact script, told by the names of what it emits. */
function familiesOf(text: string): readonly NodeFamily[] {
  const before = known.get(text)
  if (before) return before
  const names = new Set([...text.matchAll(/\bemit "?([a-z0-9]+)\./g)].map(([, name = '']) => name))
  const families = [...names].map((name) => {
    if (isFamily(name)) return name
    throw new Error(`the simulator does not know the family of facts ${name}`)
  })
  known.set(text, families)
  return families
}

/** The one script that all facts of a node are read by. */
export const factScripts: Readonly<Record<string, Handler>> = {
  facts: (state, node, { text }) => {
    const now = `${Math.round(state.nowMs + node.clockSkewMs)}000000\n`

    const families = familiesOf(text).flatMap((family) => sectionsOf[family](state, node, text))
    return said(framed([['begin', now], ...families, ['end', now]]), 20)
  },
}
