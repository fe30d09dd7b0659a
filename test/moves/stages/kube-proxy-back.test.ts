import { expect, test } from 'vitest'
import { FailedError } from '../../../src/base/errors.ts'
import { giveKubeProxyToJoined } from '../../../src/moves/stages/kube-proxy-back.ts'
import { noting } from '../../support/fake-guards.ts'
import { NodesApi } from '../../support/nodes-api.ts'
import { someFacts } from '../../support/some-facts.ts'

/** a1 has joined without kube-proxy, has the only pod of a Service, and takes no command. */
async function rollBack(flags = {}) {
  const [api, { nodes, kube }] = [new NodesApi(), someFacts()]
  Object.assign(nodes.a1.k3s.flags, flags)
  for (const name in nodes.a1.netfilter.rulesets) nodes.a1.netfilter.rulesets[name] = ''
  const [web, labels] = [{ namespace: 'shop', name: 'web' }, { app: 'web' }]
  const pods = [{ ...web, uid: 'first', node: 'a1', phase: 'Running', labels, ready: true }]
  Object.assign(api.facts.kube, { pods, services: [{ ...web, selector: labels }] })
  const published: unknown[] = []
  Object.assign(api.world.kube, {
    list: async () => [],
    patch: async (_kind, _name, _namespace, { spec }) => published.push(spec.publishNotReadyAddresses),
  })
  const world = {
    ...api.world,
    inventory: {
      nodes: kube.nodes.filter(({ name }) => name !== 'a1'),
      added: [{ name: 'a1', role: 'agent' }],
      accept: [],
    },
    lookAtAdded: async () => nodes.a1,
    nodes: {
      get() {
        throw new FailedError('no answer')
      },
    },
  }
  const notes = new Map<string, string>()
  await giveKubeProxyToJoined(world, kube, noting(notes))
  return { published, left: [...notes.values()].at(-1) }
}

test('the Services are released although the restart fails', async () => {
  expect(await rollBack()).toEqual({ published: [true, null], left: expect.stringMatching(/no answer/) })
})

test('K3s is not restarted if that would apply an edit', async () => {
  const snapshotter = { value: 'native', from: '/etc/rancher/k3s/config.yaml' }
  expect(await rollBack({ snapshotter })).toEqual({
    published: [],
    left: expect.stringMatching(/snapshotter is native/),
  })
})
