/** What an agent needs to start must not need Cilium. Pure. */

import ipaddr from 'ipaddr.js'
import { alwaysPulledIn } from '../../cluster/chart/manifests.ts'
import { localApi as apiReached } from '../../cluster/k3s/api-checks.ts'
import { serversOf } from '../../cluster/k3s/flag-checks.ts'
import { kubeProxyRuns } from '../../cluster/k3s/service-flags.ts'
import { virtualApiAddresses } from '../../cluster/k3s/virtual-address.ts'
import { answerTo, type LookUp, settingIn } from '../../cluster/values/chart-objects.ts'
import { servesServices } from '../../cluster/values/datapath.ts'
import { wordsAt } from '../../cluster/values/devices.ts'
import { hasMove } from '../../cluster/values/ends.ts'
import { ciliumImages } from '../../cluster/values/images.ts'
import type { Values } from '../../cluster/values/paths.ts'
import { valueAt } from '../../cluster/values/value-checks.ts'
import type { Finding } from '../../engine/model.ts'
import { isLoopback } from '../../inventory/schema.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { Rule } from '../../model/rules/rule.ts'
import type { PlanningContext } from '../../model/steps/declare.ts'
import { about, firstFew, orFine } from '../../model/steps/finding.ts'
import { apisToTry } from '../../traffic/probes/node-paths.ts'
import { runAtEnd, whereIs, yourValues } from './as-run.ts'
import { needOfCilium } from './in-cluster.ts'
import { aboutOwnValues, hasOwnValues, type ValueSet, valueSets } from './value-sets.ts'

const check = about('cold-start', 'Cilium starts after a power cut')
const dead = 'After a power cut, no Cilium agent would start'
const localApi = 'write k8sServiceHost: 127.0.0.1 and k8sServicePort: 6444, where K3s serves the API on every node'

interface Endpoint {
  host: string
  port: number
}

function endpointOf(authority: string): Endpoint {
  const url = URL.parse(authority.includes('://') ? authority : `https://${authority}`)
  return { host: url?.hostname.replace(/^\[|\]$/g, '') ?? authority, port: Number(url?.port || 443) }
}

export const apiAddressOf = (values: Values): LookUp[] =>
  settingIn(valueAt(values, 'k8sServiceHostRef.name'), valueAt(values, 'k8sServiceHostRef.key'))

/** The agent tries each of the list. */
function apisOf({ needed }: Facts, values: Values): { path: string; endpoints: Endpoint[] } {
  const urls = wordsAt(values, 'k8s.apiServerURLs')
  if (urls.length > 0) return { path: 'k8s.apiServerURLs', endpoints: urls.map(endpointOf) }
  const [referred] = apiAddressOf(values).map((wanted) => answerTo(needed, wanted)?.found?.text?.trim())
  const [host, port] = [referred || values.k8sServiceHost, values.k8sServicePort]
  return {
    path: referred ? 'k8sServiceHostRef' : 'k8sServiceHost',
    endpoints: host ? [{ host: String(host), port: Number(port) }] : [],
  }
}

/** An address that works, as long as something else does. */
function apiDependsOn({ facts }: PlanningContext, host: string, hasKubeProxy: boolean): string | undefined {
  if (!ipaddr.isValid(host) && !isLoopback(host) && !Object.hasOwn(facts.nodes, host))
    return 'is a name, and was not tested. If a DNS server in this cluster answers for it, no Cilium agent starts after a power cut'
  if (virtualApiAddresses(facts).some(({ address }) => address === host)) {
    const announcer = facts.kube.pods.find(
      ({ name, owner }) => /^kube-vip/.test(name) && owner?.startsWith('DaemonSet/'),
    )
    return announcer && !hasKubeProxy
      ? `is a virtual address. If ${announcer.owner} finds the API by its Service, it and Cilium wait for each other after a power cut`
      : undefined
  }
  const servers = serversOf(facts)
  const server = servers.find(
    ({ name, network }) =>
      !isLoopback(host) &&
      (name === host || network.links.some(({ addresses }) => addresses.some((one) => one.startsWith(`${host}/`)))),
  )
  return server && servers.length > 1
    ? `is the server ${server.name}. While that server is down, no Cilium agent starts or learns of a change`
    : undefined
}

function wayToApi(context: PlanningContext, { asRun, values }: ValueSet): Finding | null {
  const hasKubeProxy = kubeProxyRuns(context.facts) && !servesServices(values)
  const { path, endpoints } = apisOf(context.facts, asRun)
  const fix = path === 'k8sServiceHost' ? localApi : `remove ${path}, and ${localApi}`
  const at = whereIs(context, path)
  const [first, second] = endpoints
  if (first === undefined) {
    if (hasKubeProxy) return null
    return apiAddressOf(values).length > 0
      ? check.unsure(
          `${whereIs(context, 'k8sServiceHostRef')}: the API's address is in a ConfigMap, which was not read. If that address needs Cilium, no Cilium agent starts after a power cut`,
          `remove k8sServiceHostRef, and ${localApi}`,
        )
      : check.blocks(
          `${at}: Cilium's agents get no address of the API, and the API's Service does not work until they run. ${dead}`,
          fix,
        )
  }
  // `api-address` refuses it.
  if (first.host === 'auto') return null
  const needs = endpoints.map(({ host, port }) => needOfCilium(context, host, port, hasKubeProxy))
  if (needs.every(Boolean)) return check.blocks(`${at}: the API's address ${first.host} ${needs[0]}. ${dead}`, fix)
  if (isLoopback(first.host) && String(valueAt(values, 'operator.hostNetwork')) === 'false')
    return check.blocks(
      `${whereIs(context, 'operator.hostNetwork')}: the operator would look for the API at ${first.host} in its own pod`,
      'remove operator.hostNetwork',
    )
  const doubt = second === undefined && apiDependsOn(context, first.host, hasKubeProxy)
  return doubt ? check.warns(`${at}: the API's address ${first.host} ${doubt}`, fix) : null
}

const policies = ['image.pullPolicy', 'operator.image.pullPolicy']

function alwaysPulled({ inventory }: PlanningContext, { rendering, values }: ValueSet): string[] {
  if (rendering?.agent) return rendering.agent.alwaysPulled
  const images = ciliumImages(inventory.cilium)
  const own = policies.map((path, at) => ({
    image: images[at],
    imagePullPolicy: valueAt(values, path) ?? 'IfNotPresent',
  }))
  return alwaysPulledIn([own, values.extraInitContainers, values.extraContainers])
}

/** Other images stay on a node's disk. */
function wayToImages(context: PlanningContext, set: ValueSet): Finding[] {
  const hasKubeProxy = kubeProxyRuns(context.facts) && !servesServices(set.values)
  const byRegistry = Map.groupBy(alwaysPulled(context, set), (image) => image.split('/', 1)[0] ?? '')
  const path = policies.find((one) => valueAt(set.values, one) === 'Always')
  const fix = path ? `write ${path}: IfNotPresent` : 'give its container imagePullPolicy: IfNotPresent'
  return [...byRegistry].map(([registry, images]) => {
    const { host, port } = endpointOf(registry)
    const need = needOfCilium(context, host, port, hasKubeProxy)
    const pulled = `${whereIs(context, path ?? 'extraInitContainers')}: each start pulls ${firstFew(images, 2)}`
    if (need) return check.blocks(`${pulled}, and ${host} ${need}. ${dead}`, fix)
    return check.warns(`${pulled}. After a power cut, no pod has a network until ${host} answers`, fix)
  })
}

/** A run can stop after every stage. What only a stage on the way has says so. */
export function startsCold(context: PlanningContext, sets: readonly ValueSet[]): Finding[] {
  const found = new Map<string, Finding>()
  for (const set of sets.toReversed())
    for (const finding of [wayToApi(context, set) ?? [], wayToImages(context, set)].flat()) {
      const stage = set === sets.at(-1) ? '' : `. This applies to the stage ${set.stage}`
      if (!found.has(finding.detail)) found.set(finding.detail, { ...finding, detail: finding.detail + stage })
    }
  return orFine([...found.values()], check, 'Cilium needs no pod and no Service to reach the API or to get its images')
}

const apiCheck = about('api-without-kube-proxy', "Cilium's agents find the API without kube-proxy")

/** Whether every node reaches the API at the address that Cilium has at the end. */
function apiAtEnd(context: PlanningContext, now: Facts): Finding[] {
  const { inventory } = context
  const { k8sServiceHost, k8sServicePort } = runAtEnd(context)
  if (typeof k8sServiceHost !== 'string' || k8sServiceHost === '') return []
  const values = { k8sServiceHost, k8sServicePort: Number(k8sServicePort) }
  const fix = `in ${whereIs(context, 'k8sServiceHost')}, write k8sServiceHost: 127.0.0.1 and k8sServicePort: 6444`
  if (!k8sServicePort) return [apiCheck.blocks('k8sServicePort is missing', fix)]
  // No node tries a name. `wayToApi` judges it.
  if (k8sServiceHost !== 'auto' && !isLoopback(k8sServiceHost) && !ipaddr.isValid(k8sServiceHost)) return []
  return apiReached(now, { ...inventory, cilium: { ...inventory.cilium, values } }).map((finding) => {
    // The nodes try only the inventory's address.
    const toTry = context.preset ? 'write that address under cilium.values in the inventory too' : finding.fix
    if (finding.level === 'unknown') return { ...finding, fix: `${toTry}. Or, ${fix}` }
    return finding.level === 'blocks' ? { ...finding, fix } : finding
  })
}

export const ciliumStartsCold: Rule = {
  checks: [check, apiCheck],
  ...aboutOwnValues,
  reads: (run) => [
    'kube',
    'k3s',
    'unit',
    'host',
    'network',
    ...(apisToTry(run.inventory.cilium).length > 0 ? (['paths'] as const) : []),
  ],
  when: (run) => (run.preset ? run.effects.has('serves-services') : hasOwnValues(run) || !hasMove(run)),
  find: (now, run) => [
    ...(run.preset || hasOwnValues(run) ? startsCold(run, valueSets(run)) : []),
    ...(yourValues.some((one) => run.effects.has(one)) ? apiAtEnd(run, now) : []),
  ],
  reason:
    "After a power cut, no pod has a network until an agent runs. So the agent's way to the API, the names on that way and its images must not need Cilium. A run cannot show that, because the old programs serve while an agent restarts. With `k8sServiceHostRef`, the rule reads the address from that ConfigMap. It can't see whether a DNS server outside forwards its queries into the cluster.",
  remedy: 'Write `k8sServiceHost: 127.0.0.1` and `k8sServicePort: 6444`, and the pull policy `IfNotPresent`.',
  restsOn: { source: 'Cilium v1.19.6, Documentation/network/kubernetes/kubeproxy-free.rst' },
  examples: [
    {
      in: 'stages',
      fires: { values: { kubeProxyReplacement: true, k8sServiceHost: 'kubernetes.default', k8sServicePort: 443 } },
      remedy: { values: { k8sServiceHost: '127.0.0.1', k8sServicePort: 6444 } },
    },
  ],
}
