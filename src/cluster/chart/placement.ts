/** Values with which pods of the chart find no node. Pure. */
import { z } from 'zod'
import type { Facts } from '../../model/facts/facts.ts'
import { firstFew } from '../../model/steps/finding.ts'
import { proxiedPolicies, proxyLosses, proxyLostNames } from '../policies/proxy-users.ts'
import { hasEnvoyPods } from '../values/datapath.ts'
import { isOn, type Values } from '../values/paths.ts'
import { valueAt } from '../values/value-checks.ts'
import type { Problem } from './agent-rules.ts'
import { gatewaysCut } from './gateways.ts'

type Node = Facts['kube']['nodes'][number]

const optional = z.string().nullish()
const tolerations = z.array(z.object({ key: optional, operator: optional, value: optional, effect: optional }))
type Tolerations = z.infer<typeof tolerations>
const requirements = z
  .array(z.object({ key: z.string(), operator: z.string(), values: z.array(z.coerce.string()).nullish() }))
  .nullish()
type Requirement = NonNullable<z.infer<typeof requirements>>[number]
const terms = z.array(z.object({ matchExpressions: requirements, matchFields: requirements }))
const labels = z.record(z.string(), z.unknown())

interface Workload {
  /** What its keys begin with. */
  prefix: string
  pod: string
  /** Absent: always. */
  isUsed?: (values: Values) => boolean
  onEveryNode?: true
  /** The chart's default. */
  tolerates?: Tolerations
}

const [controlPlane, master] = ['node-role.kubernetes.io/control-plane', 'node-role.kubernetes.io/master']
const everything = [{ operator: 'Exists' }]
const serverTaints = [controlPlane, master].map((key) => ({ key, operator: 'Exists' }))
const ifOn = (path: string) => (values: Values) => isOn(values, path)
const workloads: readonly Workload[] = [
  { prefix: '', pod: 'agent', onEveryNode: true, tolerates: everything },
  { prefix: 'envoy.', pod: 'Envoy', isUsed: hasEnvoyPods, tolerates: everything },
  { prefix: 'operator.', pod: 'operator', tolerates: serverTaints },
  { prefix: 'hubble.relay.', pod: 'relay', isUsed: ifOn('hubble.relay.enabled') },
  { prefix: 'hubble.ui.', pod: 'UI', isUsed: ifOn('hubble.ui.enabled') },
  { prefix: 'clustermesh.apiserver.', pod: 'API server for the mesh', isUsed: ifOn('clustermesh.useAPIServer') },
]

function holds({ operator, values }: Requirement, value: string | undefined): boolean {
  if (operator === 'Gt') return Number(value) > Number(values?.[0])
  if (operator === 'Lt') return Number(value) < Number(values?.[0])
  const isThere = value !== undefined && (/Exist/.test(operator) || (values ?? []).includes(value))
  return isThere !== /Not/.test(operator)
}

/** Taints of Kubernetes and Cilium themselves come and go. */
const lastingTaints = ({ taints }: Node): string[] =>
  taints.filter((taint) => !/^node\.(kubernetes|cilium)\.io\/|:PreferNoSchedule$/.test(taint))

function isTolerated(taint: string, given: Tolerations): boolean {
  const [, key, value = '', effect] = /^([^=:]*)(?:=([^:]*))?:(\w+)$/.exec(taint) ?? []
  return given.some(
    (one) =>
      (!one.effect || one.effect === effect) &&
      (one.operator === 'Exists' ? !one.key || one.key === key : one.key === key && (one.value ?? '') === value),
  )
}

/** A key of the values that keeps pods from nodes. */
interface Filter {
  path: string
  admits: (node: Node) => boolean
  instead: string
}

function filtersOf({ prefix, tolerates = [] }: Workload, values: Values, nodes: readonly Node[]): Filter[] {
  const at = (path: string) => valueAt(values, prefix + path)
  // A null deletes a label of the chart's default.
  const wanted = Object.entries(labels.safeParse(at('nodeSelector')).data ?? {}).filter(([, value]) => value !== null)
  const required = terms.safeParse(
    at('affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution.nodeSelectorTerms'),
  ).data
  const role = wanted.find(([key]) => key === controlPlane || key === master)?.[0]
  const ofServers = nodes.find((node) => controlPlane in node.labels)?.labels[controlPlane]
  const meansServers = prefix !== '' && role !== undefined && wanted.length === 1 && ofServers !== undefined
  const tolerated = tolerations.safeParse(at('tolerations')).data ?? tolerates
  return [
    {
      path: `${prefix}nodeSelector`,
      admits: (node) => wanted.every(([key, value]) => node.labels[key] === String(value)),
      instead: meansServers
        ? `write ${prefix}nodeSelector: { ${controlPlane}: "${ofServers}" }`
        : `remove ${prefix}nodeSelector, or label the nodes`,
    },
    {
      path: `${prefix}affinity`,
      admits: ({ name, labels }) =>
        required?.some(
          ({ matchExpressions, matchFields }) =>
            (matchExpressions ?? []).every((one) => holds(one, labels[one.key])) &&
            (matchFields ?? []).every((one) => holds(one, name)),
        ) ?? true,
      instead: `remove ${prefix}affinity.nodeAffinity, or label the nodes`,
    },
    {
      path: `${prefix}tolerations`,
      admits: (node) => lastingTaints(node).every((taint) => isTolerated(taint, tolerated)),
      instead: `write ${prefix}tolerations: [{ operator: Exists }]`,
    },
  ]
}

function withoutEnvoy(facts: Facts, values: Values, nodes: string[], path: string, instead: string): Problem[] {
  const cause = { path, what: `keeps Envoy off ${firstFew(nodes)}`, instead }
  const ofGateways = gatewaysCut(facts, values, nodes, cause)
  const cut = proxiedPolicies(facts, nodes, 'envoy')
  if (cut.length === 0) return ofGateways
  const what = `${cause.what}, where pods lose what these policies allow on layer 7: ${firstFew(cut)}`
  const losses = proxyLosses(facts, nodes, 'envoy')
  return [{ ...cause, level: 'blocks', what, names: proxyLostNames(cut), losses }, ...ofGateways]
}

export function placementProblems(facts: Facts, values: Values): Problem[] {
  const { nodes } = facts.kube
  return workloads
    .filter(({ isUsed }) => nodes.length > 0 && (isUsed?.(values) ?? true))
    .flatMap((workload): Problem[] => {
      let left = nodes
      const harms: Problem[] = []
      for (const { path, admits, instead } of filtersOf(workload, values, nodes)) {
        const keptOff = left.flatMap((node) => (admits(node) ? [] : node.name))
        if (workload.prefix === 'envoy.') harms.push(...withoutEnvoy(facts, values, keptOff, path, instead))
        left = left.filter(admits)
        if (workload.onEveryNode ? left.length === nodes.length : left.length > 0) continue
        const without = firstFew(nodes.flatMap((node) => (left.includes(node) ? [] : node.name)))
        const what = workload.onEveryNode
          ? `keeps Cilium's ${workload.pod} off ${without}, where pods would have no network`
          : `leaves no node for Cilium's ${workload.pod}, so it would not run`
        return [{ level: 'blocks', path, what, instead }]
      }
      return harms
    })
}
