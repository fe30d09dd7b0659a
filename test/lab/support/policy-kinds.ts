import type { Images } from '../../../src/lab/images.ts'
import { network } from '../../../src/lab/layout.ts'
import { ringPods, ringWorkload } from '../../../src/lab/scenarios/healthy.ts'
import {
  app,
  deployment,
  type Manifest,
  namespace,
  type PolicySpec,
  policy,
  server,
  tcpPort,
} from '../../../src/lab/scenarios/manifests.ts'
import type { Scenario } from '../../../src/lab/scenarios/scenario.ts'

export const sctpPort = 9_999
const pair = { matchLabels: { pair: 'yes' } }
/** A label that Cilium ignores. */
const alone = { 'statefulset.kubernetes.io/pod-name': 'alone' }

/** Policies that kube-router and Cilium read differently, one of each kind. Each selects the pods of the same name. */
const specs: Record<string, PolicySpec> = {
  closed: { podSelector: app('closed'), policyTypes: ['Ingress'] },
  'pods-in-range': {
    podSelector: app('pods-in-range'),
    policyTypes: ['Ingress'],
    ingress: [{ from: [{ ipBlock: { cidr: '10.42.0.0/16' } }], ports: [tcpPort(8080)] }],
  },
  'all-addresses': {
    podSelector: app('all-addresses'),
    policyTypes: ['Egress'],
    egress: [{ to: [{ ipBlock: { cidr: '0.0.0.0/0' } }] }],
  },
  'both-ways': { podSelector: pair, policyTypes: ['Ingress', 'Egress'], egress: [{ to: [{ podSelector: pair }] }] },
  'ignored-label': { podSelector: { matchLabels: alone }, policyTypes: ['Ingress'] },
  'unknown-port': {
    podSelector: app('unknown-port'),
    policyTypes: ['Ingress'],
    ingress: [{ from: [{ podSelector: app('client') }], ports: [tcpPort('nobody')] }],
  },
  sctp: {
    podSelector: app('sctp'),
    policyTypes: ['Ingress'],
    ingress: [{ from: [{ podSelector: app('client') }], ports: [{ port: sctpPort, protocol: 'SCTP' }] }],
  },
  'two-ranges': {
    podSelector: app('two-ranges'),
    policyTypes: ['Egress'],
    egress: [
      {
        to: [
          { ipBlock: { cidr: '192.168.77.0/24', except: [`${network.operator}/32`] } },
          { ipBlock: { cidr: '192.168.0.0/16' } },
        ],
      },
    ],
  },
}

const labels: Record<string, Record<string, string>> = {
  'both-ways': { pair: 'yes' },
  'other-way': { pair: 'yes' },
  'ignored-label': alone,
}

/** The ring's workload with its sixty policies, and these. */
export const policyKinds: Scenario = {
  summary: 'policies that mean something else under Cilium',
  minNodes: 1,
  workload(nodes, images) {
    const apps = [...Object.keys(specs), 'client', 'talker', 'other-way']
    return {
      objects: [...ringWorkload(images), namespace('kinds'), ...apps.map((name) => podOf(name, images)), ...policies()],
      pods: ringPods(nodes.length, images) + apps.length,
    }
  },
}

const podOf = (name: string, { server: program }: Images): Manifest =>
  deployment({ namespace: 'kinds', name, labels: labels[name] ?? {} }, [server(name, program)])
const policies = (): Manifest[] => Object.entries(specs).map(([name, spec]) => policy('kinds', name, spec))
