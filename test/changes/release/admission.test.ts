import { describe, expect, test } from 'vitest'
import { KubeError } from '../../../src/access/kube/errors.ts'
import { ciliumAdmitted, nodeLabelsAbsent } from '../../../src/changes/release/admission.ts'
import { admittedLabel } from '../../../src/cluster/cilium/labels.ts'
import { noting } from '../../support/fake-guards.ts'
import { NodesApi } from '../../support/nodes-api.ts'
import { route, routedFacts, someValues } from '../../support/routed-facts.ts'

describe('ciliumAdmitted', () => {
  const saying = (said: string[]) => ({ ...noting(new Map()), say: (line: string) => void said.push(line) })

  /** Cilium is installed, limited to admitted nodes, and runs on a1 only. */
  function onA1Only(): NodesApi {
    const api = new NodesApi()
    api.facts = routedFacts('tunnel')
    api.facts.kube.cilium.agents = api.facts.kube.cilium.agents.filter(({ node }) => node === 'a1')
    const values = someValues('tunnel', { nodeSelector: admittedLabel })
    api.facts.kube.cilium.chart = { by: 'helm-chart-object', version: '1.17.6', values }
    Object.assign(api.node('a1').labels, admittedLabel)
    const { network } = api.facts.nodes.s1 ?? {}
    if (network) network.links = network.links.filter(({ name }) => !name.startsWith('cilium'))
    return api
  }

  const agent = (node: string, ready: boolean) => ({
    name: `cilium-of-${node}`,
    node,
    ready,
    startedMs: 1,
    waiting: null,
    restarts: 0,
    annotations: {},
  })

  test('only sets the label while Cilium is not installed', async () => {
    const api = new NodesApi()
    const change = ciliumAdmitted.diff(api.facts, 'a1', undefined)
    expect(change).toEqual({})
    const predicted = ciliumAdmitted.predict(api.facts, 'a1', {})
    await expect(ciliumAdmitted.verify(api.world, 'a1', {}, saying([]))).rejects.toThrow(/a1 does not have the label/)
    await ciliumAdmitted.apply(api.world, 'a1', {}, saying([]))
    await ciliumAdmitted.verify(api.world, 'a1', {}, saying([]))
    expect(api.facts).toEqual(predicted)
    expect(ciliumAdmitted.diff(api.facts, 'a1', undefined)).toBeNull()
  })

  test("waits for the node's agent and tunnel where Cilium is installed, and for no other node", async () => {
    const api = onA1Only()
    await ciliumAdmitted.apply(api.world, 's1', {}, saying([]))
    const stages = [
      () => {},
      () => void api.facts.kube.cilium.agents.push(agent('s1', false)),
      () => void api.facts.kube.cilium.agents.splice(1, 1, agent('s1', true)),
      // Its agents, and then their endpoints.
      () => {},
      () => {},
      () => {},
      () => route(api.facts, 's1', 'tunnel'),
    ]
    api.onLook = () => stages.shift()?.()
    const said: string[] = []
    await ciliumAdmitted.verify(api.world, 's1', {}, saying(said))
    expect(said).toEqual([
      expect.stringContaining('the agent is not ready yet'),
      expect.stringContaining('s1: the interface cilium_vxlan does not exist'),
    ])
  })

  test('undo removes the label and waits until the agent is gone', async () => {
    const api = onA1Only()
    const looks = [() => {}, () => void api.facts.kube.cilium.agents.splice(0)]
    api.onLook = () => looks.shift()?.()
    const said: string[] = []
    if ('run' in ciliumAdmitted.undo) await ciliumAdmitted.undo.run(api.world, 'a1', {}, saying(said))
    expect(api.node('a1').labels).toEqual({})
    expect(said).toEqual(["waiting for Cilium's agent on a1 to stop: the agent still runs"])
  })
})

describe('nodeLabelsAbsent', () => {
  const task = noting(new Map())
  const ours = { 'cni-migrate.io/cilium': 'admitted', other: 'ours' }

  test('removes our labels, keeps labels with another value, and restores ours', async () => {
    const api = new NodesApi()
    const labels = { 'cni-migrate.io/cilium': 'admitted', other: 'theirs', zone: 'b' }
    api.node('s1').labels = { ...labels }
    const change = nodeLabelsAbsent.diff(api.facts, 's1', ours)
    expect(change).toEqual({ labels: { 'cni-migrate.io/cilium': 'admitted' } })
    if (change === null) return
    const predicted = nodeLabelsAbsent.predict(api.facts, 's1', change)
    await nodeLabelsAbsent.apply(api.world, 's1', change, task)
    expect(api.facts).toEqual(predicted)
    expect(api.node('s1').labels).toEqual({ other: 'theirs', zone: 'b' })
    if ('run' in nodeLabelsAbsent.undo) await nodeLabelsAbsent.undo.run(api.world, 's1', change, task)
    expect(api.node('s1').labels).toEqual(labels)
  })

  test('a refusal stops nothing, and leaves the command to do', async () => {
    const api = new NodesApi()
    expect(nodeLabelsAbsent.diff(api.facts, 's1', ours)).toBeNull()
    api.world.kube.patch = () => Promise.reject(new KubeError(403, 'denied'))
    const notes = new Map()
    await nodeLabelsAbsent.apply(api.world, 's1', { labels: ours }, noting(notes))
    await nodeLabelsAbsent.verify(api.world, 's1', { labels: ours }, task)
    expect(notes.get('to do labels of s1')).toMatch(
      /\(denied\).*: kubectl label node s1 cni-migrate.io\/cilium- other-$/,
    )
  })
})
