import { describe, expect, test } from 'vitest'
import type { KubeApi, KubeObject } from '../../../src/access/kube/api.ts'
import { ciliumUninstalled, stopOperator } from '../../../src/changes/release/uninstalled.ts'
import { CLUSTER } from '../../../src/engine/model.ts'
import type { World } from '../../../src/model/steps/world.ts'
import { ToyClock } from '../../engine/toy/clock.ts'
import { noting } from '../../support/fake-guards.ts'
import { someFacts } from '../../support/some-facts.ts'

describe('ciliumUninstalled', () => {
  const withKinds = (kinds: string[]) => {
    const facts = someFacts()
    return { ...facts, kube: { ...facts.kube, cilium: { ...facts.kube.cilium, chart: null, kinds } } }
  }

  test('deletes the kinds that an earlier uninstall left, except those of policies', () => {
    const facts = withKinds(['ciliumnetworkpolicies.cilium.io', 'ciliumnodes.cilium.io'])
    const change = ciliumUninstalled.diff(facts, CLUSTER, undefined)
    if (change === null) throw new Error('no change')
    expect(change.release).toBeNull()
    const after = ciliumUninstalled.predict(facts, CLUSTER, change)
    expect(after.kube.cilium.kinds).toEqual(['ciliumnetworkpolicies.cilium.io'])
    expect(ciliumUninstalled.diff(after, CLUSTER, undefined)).toBeNull()
  })

  test('has nothing to do if only kinds of policies are left', () => {
    expect(ciliumUninstalled.diff(withKinds(['ciliumnetworkpolicies.cilium.io']), CLUSTER, undefined)).toBeNull()
  })

  test('waits for kinds that the API is still deleting, and says which', async () => {
    const left = ['ciliumnodes.cilium.io', 'ciliumendpoints.cilium.io']
    const look = async () => {
      const { kube } = withKinds([...left])
      left.pop()
      return { ...someFacts(), kube: { ...kube, cilium: { ...kube.cilium, daemonSet: null } } }
    }
    const said: string[] = []
    const task = { ...noting(new Map()), say: (message: string) => said.push(message) }
    await ciliumUninstalled.verify(
      { look, clock: new ToyClock() } as unknown as World,
      CLUSTER,
      { release: null },
      task,
    )
    expect(said).toEqual(["waiting for Cilium's CRDs to disappear: ciliumnodes.cilium.io still exist"])
  })
})

describe('stopOperator', () => {
  const key = 'node.cilium.io/agent-not-ready'
  const aNode = (name: string, taints?: object[], reason = 'FlannelIsUp'): KubeObject => ({
    apiVersion: 'v1',
    kind: 'Node',
    metadata: { name },
    spec: taints === undefined ? {} : { taints },
    status: { conditions: [{ type: 'NetworkUnavailable', reason }] },
  })

  test("removes the operator's taint and condition after the operator has stopped, and no others", async () => {
    const theirs = { key: 'dedicated', value: 'db', effect: 'NoSchedule' }
    const atBoot = { key, value: 'true', effect: 'NoExecute' }
    const nodes = [
      aNode('s1', [theirs, { key, value: 'true', effect: 'NoSchedule' }]),
      aNode('s2', [atBoot]),
      aNode('s3', [], 'CiliumIsUp'),
    ]
    const said: unknown[] = []
    let operatorPods = 2
    const kube = {
      async delete(kind, name) {
        said.push(`delete ${kind.kind} ${name}`)
      },
      async list({ kind }) {
        if (kind === 'Node') return nodes
        return Array.from({ length: operatorPods-- }, () => aNode('cilium-operator'))
      },
      async patch(_kind, name, _namespace, patch) {
        said.push({ name, patch, operatorPods: operatorPods + 1 })
        return aNode(name)
      },
      async deleteNodeCondition(name, type) {
        said.push(`delete ${type} of ${name}`)
      },
    } satisfies Partial<KubeApi>
    await stopOperator({ kube: kube as unknown as KubeApi, clock: new ToyClock() }, noting(new Map()))
    expect(said).toEqual([
      'delete Deployment cilium-operator',
      { name: 's1', patch: { spec: { taints: [theirs] } }, operatorPods: 0 },
      'delete NetworkUnavailable of s3',
    ])
  })
})
