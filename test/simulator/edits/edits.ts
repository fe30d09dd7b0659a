/** What an owner edits while a run goes on or rests, and by what the simulator knows that the run has then done harm. */
import { configFile } from '../cluster/k3s.ts'
import { namespaced } from '../cluster/make.ts'
import type { ClusterState, NodeState } from '../cluster/state.ts'
import { deeds, deployed, setChart } from '../owner/deeds.ts'
import type { Site } from '../owner/site.ts'

/** @returns whether the harm has happened since. Nothing: the edit makes no sense here, or no step can harm it */
type Edit = (site: Site, node: NodeState) => (() => boolean) | undefined

/** Every cluster has it, so every move has corrections. */
export const byAddress = namespaced('networking.k8s.io/v1', 'NetworkPolicy', 'shop', 'by-address', {
  podSelector: { matchLabels: { app: 'nightly' } },
  policyTypes: ['Egress'],
  egress: [{ to: [{ ipBlock: { cidr: '10.42.0.0/16' } }], ports: [{ port: 7000 }] }],
})

const correctionsOf = ({ objects }: ClusterState, name: string) =>
  Object.keys(objects).filter((key) => key.includes(`shop/${name}-`))

function becomes(isSo: () => boolean): () => boolean {
  const was = isSo()
  return () => !was && isSo()
}
const switches = ({ nodes }: ClusterState) => becomes(() => nodes.s1.handover?.network === 'cilium')
const commits = ({ nodes }: ClusterState) => becomes(() => nodes.s1.handover?.committed === true)

const serverFor = ({ nodes }: ClusterState, node: NodeState) => (node.role === 'server' ? node : nodes.s1)

function restarts({ unit }: NodeState): () => boolean {
  const { starts } = unit
  return () => unit.starts > starts
}

export const edits = {
  'puts a newer K3s on the disk'(_, node) {
    node.onDisk = { version: 'v1.32.1+k3s1' }
    return restarts(node)
  },
  'writes disable: traefik'({ state }, node) {
    const server = serverFor(state, node)
    server.files[configFile].text += 'disable: traefik\n'
    return restarts(server)
  },
  'edits the Corefile'({ state }, node) {
    const { manifest } = serverFor(state, node)
    manifest.isEdited = true
    return () => !manifest.isEdited
  },
  'loses a member of etcd'({ state }) {
    if (!state.nodes.s3) return
    state.hasDeadMember = true
    return () => state.quorumLosses !== undefined
  },
  'writes a policy with 0.0.0.0/0'({ state }) {
    const spec = { ...byAddress.spec, egress: [{ to: [{ ipBlock: { cidr: '0.0.0.0/0' } }] }] }
    spec.podSelector = { matchLabels: { app: 'batch' } }
    state.objects['NetworkPolicy shop/anywhere'] = namespaced(
      byAddress.apiVersion,
      'NetworkPolicy',
      'shop',
      'anywhere',
      spec,
    )
    const hasSwitched = switches(state)
    return () => hasSwitched() && correctionsOf(state, 'anywhere').length === 0
  },
  'prunes the corrections'({ state }) {
    for (const key of correctionsOf(state, 'by-address')) delete state.objects[key]
    const goesOn = [switches(state), commits(state)]
    // Once the owner has taken the range out of the policy, it needs no correction.
    const hasRange = () => state.objects['NetworkPolicy shop/by-address'].spec.egress.length > 0
    return () => goesOn.some((one) => one()) && hasRange() && correctionsOf(state, 'by-address').length === 0
  },
  'tightens a corrected policy'({ state }) {
    state.objects['NetworkPolicy shop/by-address'] = { ...byAddress, spec: { ...byAddress.spec, egress: [] } }
    const goesOn = [switches(state), commits(state)]
    return () => goesOn.some((one) => one()) && correctionsOf(state, 'by-address').length > 0
  },
  'sets a Helm value'(site) {
    const release = settledRelease(site)
    if (!release) return
    setChart(site, { ...release, values: { ...release.values, resources: { requests: { memory: '300Mi' } } } })
    return () => !chartOf(site.state).valuesContent.includes('300Mi')
  },
  'upgrades Cilium'(site) {
    const release = settledRelease(site)
    if (!release) return
    setChart(site, { ...release, version: '1.20.5' })
    return () => chartOf(site.state).version !== '1.20.5'
  },
  'gives Flux a HelmRelease'(site) {
    if (!settledRelease(site)) return
    deeds['gives Flux a HelmRelease'](site)
    const { valuesContent } = chartOf(site.state)
    return () => chartOf(site.state).valuesContent !== valuesContent
  },
  'writes a CiliumNetworkPolicy': (site) => void deeds['writes a CiliumNetworkPolicy'](site),
} satisfies Record<string, Edit>

export type EditName = keyof typeof edits

const chartOf = ({ objects }: ClusterState) => objects['HelmChart kube-system/cilium'].spec

/** helm refuses a change while another is under way. */
const settledRelease = ({ state }: Site) =>
  state.cilium.release?.values === state.objects['HelmChart kube-system/cilium']?.spec.valuesContent && deployed(state)
