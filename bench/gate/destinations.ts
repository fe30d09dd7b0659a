/** Two shorter gates, whose values are those that most people want. Both end with a pool of addresses that Cilium announces. */

import { exitCodes } from '../../src/base/errors.ts'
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
import type { DestinationName } from './result.ts'
import {
  agentsSay,
  type Check,
  initWith,
  planWay,
  resumeUntil,
  rollbackPart,
  stageParts,
  timeUntil,
  type Way,
} from './way.ts'

interface Destination {
  hasServiceLb: boolean
  hasRelay: boolean
  values: Values
  /** In the status of Cilium's agent at the end. */
  routing: RegExp
}

const common = {
  kubeProxyReplacement: true,
  k8sServiceHost: '127.0.0.1',
  k8sServicePort: 6444,
  // The matrix calls ClusterIPs from outside, so the plan asks for the second.
  bpf: { masquerade: true, lbExternalClusterIP: true },
  l2announcements: { enabled: true },
  hubble: { enabled: true },
  envoy: { enabled: false },
  l7Proxy: false,
  operator: { replicas: 1 },
}

export const destinations: Readonly<Record<DestinationName, Destination>> = {
  usual: {
    hasServiceLb: false,
    hasRelay: true,
    // An archive need not have the digest that the chart names.
    values: { ...common, hubble: { enabled: true, relay: { enabled: true, image: { useDigest: false } } } },
    routing: /Network: Tunnel.*Host: BPF/,
  },
  'from-servicelb': {
    hasServiceLb: true,
    hasRelay: false,
    values: { ...common, routingMode: 'native', autoDirectNodeRoutes: true },
    routing: /Network: Native.*Host: BPF/,
  },
}

/** Of what the other gates with stages do. */
export const leftOut: readonly string[] = [
  'the kill of `migrate`',
  'the switch back in the trial',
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

/** The relay is ready as soon as it reaches one agent. */
async function relayServes({ lab }: Way): Promise<Judged> {
  await kubectl(lab, '-n kube-system rollout status deployment hubble-relay --timeout=10s')
  return { problems: [] }
}

export async function partsTo(name: DestinationName, lab: Lab, operator: Operator): Promise<PlannedPart[]> {
  const { hasServiceLb, hasRelay, values, routing } = destinations[name]
  const addServices = () => addMatrix(lab, { isForPool: true, hasServiceLb })
  await initWith(operator, values, { loadBalancerPool })
  await Promise.all([addProbedPods(lab), addServices()])
  await acceptNewAddresses(lab, operator)
  const way = await planWay(lab, operator)

  const unnoticed = (work: () => Promise<unknown>) => () => probed(lab, work, noticed, { balancer: 'followed' })
  const inStages: Allowed = { balancer: 'followed', mayBalanceInPods: true }
  const atEnd: Check[] = [
    () => agentsSay(way, [routing, /Hubble:\s+Ok/]),
    () => poolAsPlanned(way),
    ...(hasRelay ? [() => relayServes(way)] : []),
  ]
  // The matrix needs ServiceLB's pods on every node.
  const servedAgain: Check = () => addServices().then(() => ({ problems: [] }))
  return [
    {
      id: 'trial',
      title: 'to the trial',
      stages: ['move'],
      checks: [unnoticed(() => operator.ends(exitCodes.stopped, ['run', '--until', 'trial', '--yes']))],
    },
    {
      id: 'commit',
      title: 'the commit',
      stages: ['move'],
      checks: [unnoticed(() => resumeUntil(way, 'move')), timeUntil(way, 'move'), leftovers(lab, ofFlannel)],
    },
    ...stageParts(way, atEnd, inStages),
    hasServiceLb
      ? rollbackPart(way, () => addProbedPods(lab), [servedAgain], inStages)
      : // The Service had no address on flannel, and has none that answers afterwards.
        rollbackPart(way, () => addProbedPods(lab), [], { ...inStages, balancer: 'left out' }),
  ]
}
