/** What owners do to their cluster, and what they do when `migrate` advises it. */
import { gunzipSync } from 'node:zlib'
import { yamlText } from '../../../src/base/yaml-text.ts'
import { inventoryOf } from '../base.ts'
import { inPlace } from '../campaign.ts'
import { recordKey, releaseRecord } from '../cluster/cilium.ts'
import { end, reconcile } from '../cluster/evolve.ts'
import { configFile } from '../cluster/k3s.ts'
import { pod } from '../cluster/make.ts'
import { chainOf, tableOf } from '../cluster/netfilter.ts'
import type { ClusterState } from '../cluster/state.ts'
import { remove } from '../spare-node.ts'
import type { Site } from './site.ts'

export const shapeWith = (agents: number) => ({ ...inPlace, servers: 1, agents })

const chartKey = 'HelmChart kube-system/cilium'
export const fluxKey = 'HelmRelease kube-system/cilium'
export const policyKey = 'CiliumNetworkPolicy shop/own'

/** What helm has applied last. */
export function deployed({ objects }: ClusterState) {
  if (!objects[recordKey]) return null
  const { chart, config } = JSON.parse(
    gunzipSync(Buffer.from(atob(objects[recordKey].data.release), 'base64')).toString(),
  )
  return { version: chart.metadata.version, values: config }
}

export async function rest({ simulation }: Site): Promise<void> {
  reconcile(simulation.state)
  await simulation.idle(20_000)
}

export function setChart({ state }: Site, { version, values } = deployed(state)) {
  const metadata = { name: 'cilium', namespace: 'kube-system' }
  const spec = { ...state.objects[chartKey]?.spec, version, valuesContent: yamlText(values) }
  state.objects[chartKey] = { apiVersion: 'helm.cattle.io/v1', kind: 'HelmChart', metadata, spec }
  state.objects[recordKey] = releaseRecord(version, spec.valuesContent)
}

/** `undefined` removes a value. */
export async function setValues(site: Site, changed: object) {
  const { version, values } = deployed(site.state)
  site.valuesLeft ??= values
  setChart(site, { version, values: JSON.parse(JSON.stringify({ ...values, ...changed })) })
  await rest(site)
  for (const agent of Object.values(site.state.cilium.agents)) agent.ready = false
  await rest(site)
}

function setFlag({ state }: Site, key: string, value: string) {
  const file = state.nodes.s1.files[configFile]
  file.text = `${file.text.replace(new RegExp(`^${key}:.*\n`, 'm'), '')}${key}: ${value}\n`
}

async function restartK3s(site: Site) {
  for (const node of Object.values(site.state.nodes)) {
    end(node, 'auto-restart')
    await rest(site)
  }
}

const edit = (cilium: object) => (site: Site) => {
  site.inventory = { ...site.inventory, cilium: { ...site.inventory.cilium, ...cilium } }
}
const valuesFile = (values: object) => edit({ wanted: { file: 'values.yaml', values, lines: {}, release: {} } })
const listNodes = (site: Site) => {
  site.inventory = { ...site.inventory, nodes: inventoryOf(shapeWith(site.state.nodes.a2 ? 2 : 1)).nodes }
}

const withCilium = (deed) => (site: Site) => deployed(site.state) && deed(site)
const afterMove = (deed) => (site: Site) =>
  Object.values(site.state.nodes).every(({ runs, handover }) => !runs.flannel && !handover) && deed(site)

function addHelmRelease({ state }: Site) {
  const metadata = { name: 'cilium', namespace: 'kube-system' }
  state.objects[fluxKey] = { apiVersion: 'helm.toolkit.fluxcd.io/v2', kind: 'HelmRelease', metadata, spec: {} }
}

/** Each leaves a working cluster. One that makes no sense where the cluster stands does nothing. */
export const deeds: Record<string, (site: Site) => unknown> = {
  'adds a value to the inventory': edit({ values: { prometheus: { enabled: true } } }),
  'writes hubble: true': edit({ hubble: true }),
  'writes another version': edit({ version: '1.18.9' }),
  'names a values file for Hubble alone': valuesFile({ hubble: { enabled: true }, envoy: { enabled: false } }),
  'upgrades Cilium': withCilium((site) => setChart(site, { ...deployed(site.state), version: '1.20.5' })),
  "upgrades Cilium with helm, past K3s' object": withCilium(({ state }) => {
    state.objects[recordKey] = releaseRecord('1.20.5', yamlText(deployed(state).values))
  }),
  'switches WireGuard on': withCilium((site) => setValues(site, { encryption: { enabled: true, type: 'wireguard' } })),
  'gives Flux a HelmRelease': withCilium(addHelmRelease),
  'hands Cilium to Flux': afterMove((site) => {
    addHelmRelease(site)
    delete site.state.objects[chartKey]
  }),
  "copies our flags into K3s' config.yaml": afterMove((site) => {
    setFlag(site, 'flannel-backend', 'none')
    setFlag(site, 'disable-network-policy', 'true')
  }),
  'switches kube-proxy off': afterMove(async (site) => {
    await setValues(site, { kubeProxyReplacement: true, k8sServiceHost: '127.0.0.1', k8sServicePort: 6444 })
    setFlag(site, 'disable-kube-proxy', 'true')
    await restartK3s(site)
    for (const node of Object.values(site.state.nodes).filter(({ runs }) => !runs.proxy)) {
      const nat = tableOf(node, 'nat')
      nat.chains = nat.chains.filter((one) => one !== chainOf(nat, 'KUBE-SERVICES'))
      for (const chain of nat.chains) chain.rules = chain.rules.filter((rule) => !rule.endsWith('KUBE-SERVICES'))
    }
  }),
  'gives K3s another flag': async (site) => {
    setFlag(site, 'tls-san', 'k3s.example.org')
    await restartK3s(site)
  },
  'writes a CiliumNetworkPolicy': withCilium(({ state }) => {
    const metadata = { namespace: 'shop', name: 'own' }
    state.objects[policyKey] = { apiVersion: 'cilium.io/v2', kind: 'CiliumNetworkPolicy', metadata }
  }),
  'adds a node': ({ state, simulation }) => state.nodes.a2 ?? remove(simulation)(),
  deploys: ({ state }) => state.pods.push(pod('shop', `web-${state.lastId++}`, 'a1', { app: 'web' })),
  "loses the runs' folder": (site) => Object.assign(site, { runs: [], saved: undefined }),
}

async function takeValuesBack(site: Site, paths: string) {
  const ours = site.valuesLeft
  await setValues(
    site,
    Object.fromEntries(
      paths
        .split(', ')
        .map((path) => path.split('.')[0])
        .map((key) => [key, ours[key]]),
    ),
  )
}

/** Advice that an owner can follow without `migrate`, by its words. */
export const repairs: [RegExp, (site: Site, ...named: string[]) => unknown][] = [
  [
    /flux suspend helmrelease cilium -n kube-system/,
    ({ state }) => Object.assign(state.objects[fluxKey].spec, { suspend: true }),
  ],
  [/give the release back to K3s|give the HelmChart object/, (site) => setChart(site)],
  // The simulator has no helm program.
  [/Cilium was installed by helm, but/, (site) => setChart(site)],
  [/bring Cilium back to (\S+) /, (site, version) => setChart(site, { ...deployed(site.state), version })],
  [
    /on s1, set (\S+): (\S+) in \S+\w(\. If K3s has started)?/,
    async (site, key, value, isInForce) => {
      setFlag(site, key, value)
      if (isInForce) await restartK3s(site)
    },
  ],
  [/would be lost: ((?:[\w.-]*\w(?:, )?)+).*\n.*restore the former values/, takeValuesBack],
  [/write a NetworkPolicy for it, and then delete it/, ({ state }) => delete state.objects[policyKey]],
  [/take it over again: delete the folder/, deeds["loses the runs' folder"]],
  [/add (it|the node) under "nodes"/, listNodes],
  [/kubectl delete node a2/, (site) => remove(site.simulation) && listNodes(site)],
  [
    /copy (\w+) into that file/,
    (site, key) =>
      valuesFile({ ...site.inventory.cilium.wanted.values, [key]: deployed(site.state).values[key] })(site),
  ],
]
