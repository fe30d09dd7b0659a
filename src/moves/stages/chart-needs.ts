/** Whether the cluster has the objects and the free ports that the rendered chart counts on. Pure. */

import { parseYaml } from '../../base/yaml-text.ts'
import { ciliumDatapath } from '../../cluster/firewall/datapath.ts'
import { nodePortsOf } from '../../cluster/k3s/service-flags.ts'
import {
  answerTo,
  type LookUp,
  onceEach,
  type Port,
  type Reference,
  titleOf,
} from '../../cluster/values/chart-objects.ts'
import type { Values } from '../../cluster/values/paths.ts'
import type { Finding } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { Rule } from '../../model/rules/rule.ts'
import type { PlanningContext } from '../../model/steps/declare.ts'
import { about, firstFew, orFine, readAgain } from '../../model/steps/finding.ts'
import { whereIs } from './as-run.ts'
import { balancersCheck, balancersGetPorts } from './chart-balancers.ts'
import { apiAddressOf } from './cold-start.ts'
import { gatewayCheck, gatewayCrdsFit, gatewayCrdsOf } from './gateway-crds.ts'
import { ownMasqueradeList } from './unmasqueraded.ts'
import { aboutOwnValues, hasOwnValues, type ValueSet, valueSets } from './value-sets.ts'

const referencesOf = (sets: readonly ValueSet[]): Reference[] =>
  onceEach(sets.flatMap(({ rendering }) => rendering?.references ?? []))

/** All that the checks of these values want to know of the cluster's objects. */
export const toLookUp = (sets: readonly ValueSet[]): LookUp[] => [
  ...gatewayCrdsOf(sets).map((object) => ({ object, entries: [] })),
  ...referencesOf(sets).map(({ object, entries }) => ({ object, entries })),
  ...new Map(
    sets
      .flatMap(({ values, asRun }) => [...apiAddressOf(values), ...ownMasqueradeList(asRun)])
      .map((one) => [`${one.object.name} ${one.reads}`, one]),
  ).values(),
]

const needing = (context: PlanningContext, { by, path }: Reference | Port): string =>
  `${whereIs(context, path ?? '')}: ${by} needs`

const objectsCheck = about('values-objects', "the cluster has the objects that Cilium's chart refers to")

function objectsThere(context: PlanningContext, sets: readonly ValueSet[], { needed }: Facts): Finding[] {
  // `values-chart` says why there are no manifests.
  if (sets.some(({ rendering }) => rendering?.refusal !== null)) return []
  if (sets.some(({ rendering }) => rendering?.references === undefined))
    return [objectsCheck.unsure('the saved facts do not say which objects the chart refers to', readAgain)]
  const references = referencesOf(sets)
  const findings = references.flatMap((reference) => {
    const { object, entries, path, isDispensable } = reference
    const answer = answerTo(needed, reference)
    const found = answer?.found
    const needs = `${needing(context, reference)} the ${titleOf(object)}`
    const report = isDispensable ? objectsCheck.warns : objectsCheck.blocks
    const orChange = `${path === undefined ? '' : `change ${path}, or `}remove the values that ask for it`
    const keys = (names: readonly string[]) => `the ${names.length === 1 ? 'key' : 'keys'} ${firstFew(names, 5)}`
    if (found === undefined)
      return (isDispensable ? objectsCheck.unsure : objectsCheck.unknown)(
        `${needs}, which was not read`,
        answer === undefined ? readAgain : `make sure that the API answers for that ${object.kind}, and plan again`,
      )
    if (found === null)
      return report(
        `${needs}, which does not exist`,
        `create that ${object.kind}${entries.length === 0 ? '' : ` with ${keys(entries)}`}. Or ${orChange}`,
      )
    if (found.release === 'cilium' && object.kind !== 'Namespace')
      return report(
        `${needs}. helm would delete it, because the chart no longer creates it`,
        `give that ${object.kind} the annotation helm.sh/resource-policy: keep. Or ${orChange}`,
      )
    if (found.lacks.length === 0) return []
    return report(`${needs}, which lacks ${keys(found.lacks)}`, `add ${keys(found.lacks)}. Or ${orChange}`)
  })
  return orFine(
    findings,
    objectsCheck,
    firstFew(references.map(({ object }) => titleOf(object))) || 'it refers to none',
  )
}

const usualPorts = (values: Values): Port[] =>
  ciliumDatapath(values, [])
    .listeners.filter(({ protocol }) => protocol === 'tcp')
    .map(({ port, what }) => ({ kind: 'host port', port, by: `Cilium (${what})` }))

const isOfChart = ({ namespace, labels }: Facts['kube']['pods'][number]): boolean =>
  namespace === 'kube-system' &&
  (labels['app.kubernetes.io/part-of'] === 'cilium' || /^cilium/.test(labels['k8s-app'] ?? ''))

/** Who has this host port, and where. */
function holdersOf(port: number, { kube, nodes }: Facts): string[] {
  const pods = kube.pods.filter(({ hostPorts, phase }) => hostPorts.includes(port) && !/Succeeded|Failed/.test(phase))
  const { chart } = kube.cilium
  const isCiliums =
    pods.some(isOfChart) ||
    (chart !== null && usualPorts(parseYaml(chart.values) ?? {}).some((one) => one.port === port))
  const listening = Object.values(nodes).filter(
    ({ name, network }) =>
      !isCiliums && network.tcpListeners?.some((one) => one.port === port) && !pods.some(({ node }) => node === name),
  )
  return [
    ...pods
      .filter((pod) => pod.node !== null && !isOfChart(pod))
      .map(({ namespace, name, node }) => `${namespace}/${name} on ${node}`),
    ...listening.map(({ name }) => `a program on ${name}`),
  ]
}

/** Why a Service of the chart can't get this NodePort. */
function nodePortProblem({ port, by }: Port, now: Facts): string | undefined {
  const { first, last } = nodePortsOf(now)
  if (port < first || port > last) return `K3s gives out only ${first} to ${last}`
  const holder = now.kube.services.find(({ ports }) => ports.some(({ nodePort }) => nodePort === port))
  const isOwn = holder?.namespace === 'kube-system' && `Service ${holder.name}` === by
  return holder && !isOwn ? `it is taken by the Service ${holder.namespace}/${holder.name}` : undefined
}

const portsCheck = about('values-ports', "the ports that Cilium's chart takes on the nodes are free")

/** Without manifests, it judges the ports that the chart is known to open. */
function portsFree(context: PlanningContext, sets: readonly ValueSet[], now: Facts): Finding[] {
  const all = sets.flatMap(({ rendering, asRun }) => rendering?.ports ?? usualPorts(asRun))
  const ports = all.filter(
    (one, at) => at === all.findIndex(({ kind, port }) => kind === one.kind && port === one.port),
  )
  const findings = ports.flatMap((one) => {
    const { kind, port, path } = one
    const holders = kind === 'host port' ? firstFew(holdersOf(port, now)) : ''
    const problem = kind === 'NodePort' ? nodePortProblem(one, now) : holders && `it is taken by ${holders}`
    if (!problem) return []
    return portsCheck.blocks(
      `${needing(context, one)} the ${kind} ${port}, but ${problem}`,
      `write another ${path ?? 'port'} in your values`,
    )
  })
  return orFine(findings, portsCheck, ports.map(({ port }) => port).join(', ') || 'it takes none')
}

export const chartFindsObjects: Rule = {
  checks: [objectsCheck, gatewayCheck],
  about: aboutOwnValues.about,
  step: 'values-fit',
  reads: ['needed'],
  when: hasOwnValues,
  find(now, run) {
    // The chart of a later stage may have created what an earlier one referred to.
    const sets =
      run.made.length === 0 ? valueSets(run) : run.effects.has('applies-your-values') ? valueSets(run).slice(-1) : []
    return [gatewayCrdsFit(run, sets, now) ?? [], objectsThere(run, sets, now)].flat()
  },
  reason:
    "A Cilium agent does not start without a Secret or a ConfigMap that its pod refers to. Cilium's operator crashes, or starts no gateway, with other CRDs of the Gateway API than its release needs. The rule also looks up the namespaces, service accounts, claims, classes and issuers that the chart names. It only warns of an image pull Secret, of an Ingress's class or certificate, and of a cluster without any CRD of the Gateway API. It does not judge a Secret's content.",
  remedy: 'Create the object or install the CRDs, or remove the values that ask for them.',
  restsOn: {
    source: 'Cilium v1.19.6, install/kubernetes/cilium/templates/cilium-agent/daemonset.yaml',
    report: 'cilium#44920',
  },
  examples: [{ fires: { 'values.gatewayAPI.enabled': true }, remedy: 'undo' }],
}

export const chartFindsPorts: Rule = {
  checks: [portsCheck, balancersCheck],
  ...aboutOwnValues,
  reads: ['kube', 'k3s', 'unit', 'network'],
  find: (now, run) => [...portsFree(run, valueSets(run), now), ...balancersGetPorts(run, now)],
  reason:
    'A pod of the chart does not start where its host port is taken. ServiceLB serves a LoadBalancer Service with host ports, so two such Services cannot have the same port.',
  remedy:
    'Write another port in your values, or give each Service an address of its own with `cilium.loadBalancerPool`.',
  restsOn: { source: 'Cilium v1.19.6, install/kubernetes/cilium/templates/cilium-agent/daemonset.yaml' },
  examples: [{ fires: { 'values.ingressController.enabled': true }, remedy: 'undo' }],
}
