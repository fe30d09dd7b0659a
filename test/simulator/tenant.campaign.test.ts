import { expect, test } from 'vitest'
import { sampleOrAll } from '../support/all-cases.ts'
import { prepare } from './base.ts'
import { oneChange, scenarios } from './campaign.ts'
import { reconcile } from './cluster/evolve.ts'
import { stopSandbox } from './cluster/pods.ts'
import { type ClusterState, podKey } from './cluster/state.ts'
import { play } from './play.ts'

/**
 * What owners of namespaces do at any time: they create pods, jobs and policies, and delete those that they created
 * before.
 */
function interfere(state: ClusterState, moment: number): void {
  const isTheirs = ({ namespace }: { namespace?: string }) => namespace === 'late'
  for (const node of Object.values(state.nodes))
    for (const sandbox of node.sandboxes)
      if (sandbox.ready && state.pods.some((pod) => isTheirs(pod) && podKey(pod) === sandbox.pod))
        stopSandbox(state, node, sandbox)
  const [first] = state.pods
  if (!first) throw new Error('no pod')
  state.pods = [
    ...state.pods.filter((pod) => !isTheirs(pod)),
    ...Object.keys(state.nodes).map((node) => ({
      ...structuredClone(first),
      namespace: 'late',
      name: `${moment}-${node}`,
      node,
      labels: { 'k8s-app': 'kube-dns' },
      ports: [{ name: 'dns', containerPort: 53, hostPort: 5300, protocol: 'TCP' }],
      status: { ip: null, ready: false },
      ready: false,
    })),
  ]
  for (const [key, { metadata }] of Object.entries(state.objects)) if (isTheirs(metadata)) delete state.objects[key]
  const create = (apiVersion: string, kind: string, namespace: string, spec: object) => {
    const name = `of-${moment}`
    state.objects[`${kind} ${namespace}/${name}`] = { apiVersion, kind, metadata: { namespace, name }, spec }
  }
  create('batch/v1', 'CronJob', 'late', { schedule: '* * * * *', suspend: false })
  // Owners of `shop` close it. Until then, others connected to its pods.
  const closed = { podSelector: { matchLabels: {} }, policyTypes: ['Ingress'], ingress: [] }
  if (moment === 8) create('networking.k8s.io/v1', 'NetworkPolicy', 'shop', closed)
  delete state.objects['CronJob shop/report']
  reconcile(state)
}

const withoutHostPorts = scenarios.filter(({ hostPort }) => !hostPort)

test.each(sampleOrAll(withoutHostPorts.slice(0, 1), withoutHostPorts))(
  '$servers servers, $agents agents, $order: tenants do not stop a run that nobody watches',
  async (scenario) => {
    const base = await prepare(scenario)
    const simulation = base.simulation.fork()
    for (let moment = 0; ; moment++) {
      interfere(simulation.state, moment)
      const end = await play(simulation, base, 'forward', 'stop', oneChange())
      if (end === 'finished') break
      expect(end).toMatchObject({ error: expect.stringContaining('stopped before') })
    }
  },
)
