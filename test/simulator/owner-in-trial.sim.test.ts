/** What the owner does in a trial is no fault of the move. */
import { expect, test } from 'vitest'
import { runHistory } from '../../src/report/run-history.ts'
import { prepare } from './base.ts'
import { inPlace } from './campaign.ts'
import { reconcile } from './cluster/evolve.ts'
import { pod } from './cluster/make.ts'
import { sandboxOf, stopSandbox } from './cluster/pods.ts'
import { arrive } from './play.ts'
import { takeOver } from './take-over.ts'

const base = await prepare({ ...inPlace, servers: 1 })
const inTrial = base.simulation.fork()
expect(await arrive(inTrial, base, 'forward', 'trial')).toBe('arrived')

async function after(change) {
  const simulation = inTrial.fork()
  change(simulation.state)
  for (const node of Object.values(simulation.state.nodes)) node.kubeRouter.dirty = true
  reconcile(simulation.state)
  await simulation.idle(60_000)
  return simulation
}
const journalOf = ({ disk }) => disk.journal.lines.map((line) => JSON.parse(line))
/** Of the last check, as the report lists them. */
const warnings = (simulation) =>
  journalOf(simulation)
    .findLast(({ kind }) => kind === 'gate-passed')
    .findings.flatMap(({ level, detail }) => (level === 'fine' ? [] : detail))
    .join('\n')

function apply({ objects }, apiVersion, kind, spec) {
  objects[`${kind} shop/own`] = { apiVersion, kind, metadata: { namespace: 'shop', name: 'own' }, spec }
}

test('a new application whose policy has no DNS', async () => {
  const simulation = await after((state) => {
    state.pods.push(pod('shop', 'added-1', 'a1', { app: 'added' }))
    const spec = { podSelector: { matchLabels: { app: 'added' } }, policyTypes: ['Ingress', 'Egress'], ingress: [] }
    apply(state, 'networking.k8s.io/v1', 'NetworkPolicy', spec)
  })
  expect(await arrive(simulation, base, 'forward')).toBe('arrived')
  expect(warnings(simulation)).toMatch(/shop\/added-1 .*Egress policies in shop deny DNS$/m)
  expect(warnings(simulation)).not.toMatch(/worked before|is gone/)
})

test('an application with a NodePort is scaled to 0', async () => {
  const simulation = await after((state) => {
    const web = state.pods.filter(({ labels }) => labels.app === 'web')
    for (const one of web) stopSandbox(state, state.nodes[one.node], sandboxOf(state.nodes[one.node], one))
    state.pods = state.pods.filter((one) => !web.includes(one))
  })
  expect(await arrive(simulation, base, 'forward')).toBe('arrived')
  expect(warnings(simulation)).toMatch(/outside -> shop\/web:30080\/tcp.* scaled to 0/)
})

test('a CiliumNetworkPolicy closes a NodePort, also through a second switch', async () => {
  const simulation = await after((state) =>
    apply(state, 'cilium.io/v2', 'CiliumNetworkPolicy', {
      endpointSelector: { matchLabels: { app: 'web' } },
      ingressDeny: [{ fromEntities: ['all'] }],
    }),
  )
  expect(await arrive(simulation, base, 'back', 'proved')).toBe('arrived')
  expect(await arrive(simulation, base, 'forward')).toBe('arrived')
  expect(warnings(simulation)).toMatch(/outside -> shop\/web:30080\/tcp.* may forbid that traffic: shop\/own/)
})

test('what the move has cut off blocks, until the names in the error are accepted', async () => {
  const simulation = await after(({ cilium }) => Object.assign(cilium, { dropsToNodes: true }))
  const error = await arrive(simulation, base, 'forward')
  expect(error).toContain('pods reach the nodes')
  const accept = [...error.matchAll(/"(\S+ -> \S+)"/g)].map(([, name]) => name)
  const run = { ...base.run, inventory: { ...base.run.inventory, accept } }
  expect(await arrive(simulation, { ...base, run }, 'forward')).toBe('arrived')
  expect(warnings(simulation)).toMatch(/-> nodes:10250\/tcp.* You accepted this loss/)
})

test('the report does not take a take-over for a kill', async () => {
  const simulation = inTrial.fork()
  const { go, planned } = await takeOver(simulation, base)
  expect(await go(simulation, 'back', 'proved')).toBe('arrived')
  expect(runHistory(planned.plan, journalOf(simulation)).pauses).toMatchObject([{ reason: 'the move was taken over' }])
})

test('a policy that was written before the switch, and that Cilium reads differently, stops the run', async () => {
  const simulation = base.simulation.fork()
  expect(await arrive(simulation, base, 'forward', 'proved')).toBe('arrived')
  const egress = [{ to: [{ ipBlock: { cidr: '0.0.0.0/0' } }] }]
  apply(simulation.state, 'networking.k8s.io/v1', 'NetworkPolicy', {
    podSelector: { matchLabels: { app: 'web' } },
    policyTypes: ['Egress'],
    ingress: [],
    egress,
  })
  expect(await arrive(simulation, base, 'forward')).toMatch(/migrate policies -o.*"policy-closes:shop\/own"/s)
  delete simulation.state.objects['NetworkPolicy shop/own']
  expect(await arrive(simulation, base, 'forward')).toBe('arrived')
})
