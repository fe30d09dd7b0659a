import { expect, test } from 'vitest'
import { agentFamily, agentsWhole } from '../../../src/cluster/cilium/degraded.ts'
import { about, answered } from '../../collect/sections.ts'

const header = 'Level\tModule\tComponent\tMessage\tError\n'
const told = (text: string) =>
  agentsWhole({ nodes: { a1: { name: 'a1', agent: agentFamily.parse(answered({ 'agent.degraded': text }), about) } } })

test('a degraded part is named, with its error', () => {
  expect(
    told(`${header}Degraded\tagent.controlplane.envoy-proxy\ttimer-job-version-check\terrored\tsignal: aborted\n`),
  ).toMatchObject([
    {
      level: 'warns',
      target: 'a1',
      detail: expect.stringMatching(/envoy-proxy \(timer-job-version-check.*aborted\)$/),
    },
  ])
})

test('only an agent that has answered is fine', () => {
  expect(told(header)).toMatchObject([{ level: 'fine' }])
  expect(told('')).toMatchObject([{ level: 'warns', kind: 'note' }])
})
