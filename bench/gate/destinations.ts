/** The values that most people want, and a shorter gate that goes from ServiceLB to a pool of addresses that Cilium announces. */

import type { Values } from '../../src/cluster/values/paths.ts'
import type { Lab } from '../../src/lab/lab.ts'
import type { Manifest } from '../../src/lab/scenarios/manifests.ts'
import type { Operator } from '../../test/lab/support/default-k3s/operator.ts'
import { kubectl } from '../../test/lab/support/default-k3s/ways.ts'
import { accept } from '../../test/lab/support/edit-inventory.ts'
import { isOfServiceLb, listPods } from '../in-place/api.ts'
import { publishedAddresses } from '../in-place/balancer.ts'
import { noticed } from '../in-place/judge.ts'
import type { Allowed } from '../in-place/observe.ts'
import { addWorkload, fewestPods, fewestPolicies, space } from '../in-place/workload.ts'
import { addWorkload as addMatrix } from '../matrix/workload.ts'
import { leftovers, ofFlannel, probed } from './judges.ts'
import type { Judged, PlannedPart } from './report.ts'
import {
  agentsSay,
  backAndForth,
  type Check,
  initWith,
  planWay,
  resumeUntil,
  rollbackPart,
  stageParts,
  timeUntil,
  toTrialKilled,
  type Way,
} from './way.ts'

const common = {
  kubeProxyReplacement: true,
  k8sServiceHost: '127.0.0.1',
  k8sServicePort: 6444,
  bpf: { masquerade: true },
  l2announcements: { enabled: true },
  hubble: { enabled: true },
  envoy: { enabled: false },
  l7Proxy: false,
  operator: { replicas: 1 },
}

/** An archive need not have the digest that the chart names. */
const image = { useDigest: false }

export const usualValues: Values = {
  ...common,
  hubble: { enabled: true, relay: { enabled: true, image } },
  certgen: { image },
}

const nativeValues: Values = {
  ...common,
  // The matrix calls ClusterIPs from outside, so the plan asks for the second.
  bpf: { masquerade: true, lbExternalClusterIP: true },
  routingMode: 'native',
  autoDirectNodeRoutes: true,
}

/** Of what the other gates with stages do. */
export const leftOut: readonly string[] = [
  'the matrix in the trial and after the commit',
  "the matrix's LoadBalancer Services with `externalTrafficPolicy: Local`",
  'the second and the third probe',
  'the capture of the wire',
  "the pods that imitate Cilium's agent",
  "Cilium's connectivity test",
]

const loadBalancerPool = '192.168.77.240-192.168.77.250'

const addProbedPods = (lab: Lab): Promise<void> => addWorkload(lab, fewestPods, fewestPolicies)

/** Each Service leaves ServiceLB's addresses, as the inventory asks. */
async function acceptNewAddresses(lab: Lab, operator: Operator): Promise<void> {
  const { items } = JSON.parse(await kubectl(lab, 'get services -A --field-selector spec.type=LoadBalancer -o json'))
  const names = items.map(({ metadata }: Manifest) => `address-moves:${metadata.namespace}/${metadata.name}`)
  accept(operator, 'addresses-need-api', ...names)
}

/** The probe has followed the Service, so this shows that it has tried the address that the plan named. */
async function poolAsPlanned({ lab, plan }: Way): Promise<Judged> {
  const named = new RegExp(`${space}/balancer moves from .*? to ([\\d.]*\\d)`).exec(plan.replaceAll(/\s+/g, ' '))?.[1]
  const published = (await publishedAddresses(lab))?.join(', ')
  const left = (await listPods(lab))?.items.filter(isOfServiceLb) ?? []
  return {
    problems: [
      ...(named !== undefined && published === named
        ? []
        : [`the plan named ${named}, and the Service has ${published}`]),
      ...left.map(({ name }) => `ServiceLB's pod ${name} is still there`),
    ],
  }
}

export async function fromServiceLbParts(lab: Lab, operator: Operator): Promise<PlannedPart[]> {
  const addServices = () => addMatrix(lab, { isForPool: true })
  await initWith(operator, nativeValues, { loadBalancerPool })
  await Promise.all([addProbedPods(lab), addServices()])
  await acceptNewAddresses(lab, operator)
  const way = await planWay(lab, operator)

  const unnoticed = (work: () => Promise<unknown>) => () => probed(lab, work, noticed, { balancer: 'followed' })
  const inStages: Allowed = { balancer: 'followed', mayBalanceInPods: true }
  const atEnd: Check[] = [
    () => agentsSay(way, [/Network: Native.*Host: BPF/, /Hubble:\s+Ok/]),
    () => poolAsPlanned(way),
  ]
  // The matrix needs ServiceLB's pods on every node.
  const servedAgain: Check = () => addServices().then(() => ({ problems: [] }))
  return [
    {
      id: 'trial',
      title: 'to the trial, killed and resumed',
      stages: ['move'],
      checks: [unnoticed(() => toTrialKilled(way))],
    },
    {
      id: 'switch',
      title: 'the switch back and forth',
      stages: ['move'],
      checks: [unnoticed(() => backAndForth(way))],
    },
    {
      id: 'commit',
      title: 'the commit',
      stages: ['move'],
      checks: [unnoticed(() => resumeUntil(way, 'move')), timeUntil(way, 'move'), leftovers(lab, ofFlannel)],
    },
    ...stageParts(way, atEnd, inStages),
    rollbackPart(way, () => addProbedPods(lab), [servedAgain], inStages),
  ]
}
