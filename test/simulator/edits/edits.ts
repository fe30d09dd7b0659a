/** What an owner edits while a run goes on or rests, and by what the simulator knows that the run has then done harm. */
import { configFile } from '../cluster/k3s.ts'
import { namespaced } from '../cluster/make.ts'
import type { ClusterState, NodeState } from '../cluster/state.ts'
import { deeds, deployed, setChart } from '../owner/deeds.ts'
import type { Site } from '../owner/site.ts'

/** @returns whether the harm has happened since. Nothing: the edit makes no sense here, or no step can harm it */
type Edit = (site: Site, node: NodeState) => (() => boolean) | undefined

/** Every cluster has it, so every move depends on policyCIDRMatchMode. */
export const byAddress = namespaced('networking.k8s.io/v1', 'NetworkPolicy', 'shop', 'by-address', {
  podSelector: { matchLabels: { app: 'nightly' } },
  policyTypes: ['Egress'],
  egress: [{ to: [{ ipBlock: { cidr: '192.168.77.0/24' } }], ports: [{ port: 7000 }] }],
})

function becomes(isSo: () => boolean): () => boolean {
  const was = isSo()
  return () => !was && isSo()
}
const switches = ({ nodes }: ClusterState) => becomes(() => nodes.s1.handover?.network === 'cilium')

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
  'writes a policy that Cilium reads differently'({ state }) {
    const egress = [{ to: [{ ipBlock: { cidr: '0.0.0.0/0', except: ['10.42.0.0/16'] } }] }]
    const spec = { ...byAddress.spec, podSelector: { matchLabels: { app: 'batch' } }, egress }
    state.objects['NetworkPolicy shop/outside'] = namespaced(
      byAddress.apiVersion,
      byAddress.kind,
      'shop',
      'outside',
      spec,
    )
    return switches(state)
  },
  'deletes a policy'({ state }) {
    delete state.objects['NetworkPolicy shop/by-address']
  },
  'tightens a policy'({ state }) {
    state.objects['NetworkPolicy shop/by-address'] = { ...byAddress, spec: { ...byAddress.spec, egress: [] } }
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
