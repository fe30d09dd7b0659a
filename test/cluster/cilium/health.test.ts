import { describe, expect, test } from 'vitest'
import { agentProblem, ciliumProblem, routingProblem } from '../../../src/cluster/cilium/health.ts'
import { admittedLabel, stageAnnotation } from '../../../src/cluster/cilium/labels.ts'
import { route, routedFacts } from '../../support/routed-facts.ts'
import { someFacts } from '../../support/some-facts.ts'

describe('ciliumProblem and agentProblem', () => {
  const values = (stage: string, more = '') => `podAnnotations:\n  ${stageAnnotation}: ${stage}\n${more}`

  /** Cilium with these values, its agents of this stage, on these nodes. */
  function installed(text: string, stage: string, nodes: readonly string[]) {
    const facts = someFacts()
    const count = nodes.length
    Object.assign(facts.kube.cilium, {
      chart: { by: 'helm-chart-object', version: '1.17.6', values: text },
      daemonSet: { desired: count, ready: count, updated: count, generation: 1, observed: 1 },
      agents: nodes.map((node) => ({
        name: `cilium-${node}`,
        node,
        ready: true,
        startedMs: 0,
        waiting: null,
        restarts: 0,
        annotations: { [stageAnnotation]: stage },
      })),
      operatorReady: 1,
      nodes: nodes.map((name) => ({ name, podCidrs: ['10.52.0.0/24'] })),
    })
    return facts
  }

  const everywhere = ['s1', 's2', 's3', 'a1']

  test('says why helm does not get on', () => {
    const facts = installed(values('beside'), 'beside', everywhere)
    const [pod] = facts.kube.pods
    if (!pod) throw new Error('no pods')
    facts.kube.pods.push({
      ...pod,
      namespace: 'kube-system',
      name: 'helm-install-cilium-x2x4z',
      owner: 'Job/helm-install-cilium',
      waiting: 'CrashLoopBackOff',
    })
    expect(ciliumProblem(facts, values('enforcing', 'a: b'))).toBe(
      "Cilium's Helm release does not have the planned values",
    )
    const why = '(helm: CrashLoopBackOff. See: kubectl -n kube-system logs job/helm-install-cilium)'
    Object.assign(facts.kube.cilium.chart ?? {}, { values: values('enforcing') })
    expect(ciliumProblem(facts, values('enforcing'))).toBe(`0 of 4 agents run with the new values ${why}`)
    facts.kube.cilium.daemonSet = null
    expect(ciliumProblem(facts, values('enforcing'))).toBe(`Cilium is not installed yet ${why}`)
  })

  test('counts agents with old values, except those of deleted nodes', () => {
    const text = values('enforcing')
    expect(ciliumProblem(installed(text, 'enforcing', everywhere), text)).toBeNull()
    expect(ciliumProblem(installed(text, 'beside', everywhere), text)).toBe('0 of 4 agents run with the new values')
    const facts = installed(text, 'enforcing', everywhere)
    const [first] = facts.kube.cilium.agents
    if (first) facts.kube.cilium.agents.push({ ...first, node: 'gone', annotations: { [stageAnnotation]: 'beside' } })
    expect(ciliumProblem(facts, text)).toBeNull()
  })

  test('counts only admitted nodes while Cilium is limited to these', () => {
    const text = values('beside', `nodeSelector: ${JSON.stringify(admittedLabel)}\n`)
    const facts = installed(text, 'beside', ['a1'])
    for (const node of facts.kube.nodes)
      if (node.name === 'a1' || node.name === 's1') Object.assign(node.labels, admittedLabel)
    expect(ciliumProblem(facts, text)).toBe('1 of 2 nodes have an agent')
    for (const node of facts.kube.nodes) if (node.name === 's1') node.labels = {}
    expect(ciliumProblem(facts, text)).toBeNull()
  })

  test('agentProblem looks at one node only', () => {
    const text = values('beside')
    const facts = installed(text, 'beside', ['a1', 's1'])
    for (const agent of facts.kube.cilium.agents) agent.ready = agent.node === 'a1'
    expect(agentProblem(facts, 'a1', text)).toBeNull()
    expect(agentProblem(facts, 's1', text)).toBe('the agent is not ready yet')
    expect(agentProblem(facts, 's2', text)).toBe('the agent has not started yet')
  })
})

describe('routingProblem', () => {
  test.each(['native', 'tunnel'] as const)('%s: every node must have its links and routes', (mode) => {
    const other = mode === 'native' ? 'tunnel' : 'native'
    expect(routingProblem(routedFacts(mode), mode, 8473)).toBeNull()
    const facts = routedFacts(mode)
    route(facts, 'a1', other)
    expect(routingProblem(facts, mode, 8473)).toMatch(/^a1: /)
  })

  test('finds a route of the old mode that an agent left', () => {
    const facts = routedFacts('native')
    facts.nodes.s2?.network.routes.push('10.52.0.0/24 via 10.52.1.1 dev cilium_host proto kernel mtu 1450')
    expect(routingProblem(facts, 'native', 8473)).toBe(
      's2: a route of the former routing mode still exists: 10.52.0.0/24 via 10.52.1.1 dev cilium_host proto kernel mtu 1450',
    )
  })

  test('ignores a route to a node’s old address', () => {
    const facts = routedFacts('native')
    const [first] = facts.kube.nodes
    if (first) first.internalIp = '192.168.77.99'
    expect(routingProblem(facts, 'native', 8473)).toMatch(
      /no route to 10\.52\.0\.0\/24 \(pods on s1\) through 192\.168\.77\.99/,
    )
  })

  test('finds a tunnel that is DOWN or uses another port', () => {
    expect(routingProblem(routedFacts('tunnel'), 'tunnel', 8472)).toMatch(/uses UDP port 8473, not 8472/)
    const facts = routedFacts('tunnel')
    for (const link of facts.nodes.s3?.network.links ?? []) if (link.name === 'cilium_vxlan') link.up = false
    expect(routingProblem(facts, 'tunnel', 8473)).toMatch(/s3: cilium_vxlan is DOWN/)
  })
})
