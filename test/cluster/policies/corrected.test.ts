import { expect, test } from 'vitest'
import type { KubeObject } from '../../../src/access/kube/api.ts'
import { policySpecSchema } from '../../../src/access/kube/policy-spec.ts'
import { policiesCorrected } from '../../../src/cluster/policies/earlier-releases/corrected.ts'
import { correctionsToCome } from '../../../src/cluster/policies/earlier-releases/correction.ts'
import { policyManifest } from '../../../src/cluster/policies/manifests.ts'
import { CLUSTER } from '../../../src/engine/model.ts'
import type { Facts } from '../../../src/model/facts/facts.ts'
import type { World } from '../../../src/model/steps/world.ts'
import { noting } from '../../support/fake-guards.ts'
import { someFacts } from '../../support/some-facts.ts'

const task = noting(new Map())

/** Two policies for shop/web: one needs a second policy beside it, the other has to change itself. */
function aCluster(): Facts {
  const facts = structuredClone(someFacts())
  const [first] = facts.kube.pods
  if (!first) throw new Error('no pod')
  const pod = { ...first, namespace: 'shop', ports: [8080], owner: 'ReplicaSet/web-abc' }
  facts.kube.pods = [1, 2].map((n) => ({
    ...pod,
    name: `web-abc-${n}`,
    node: `s${n}`,
    ip: `10.42.${n - 1}.7`,
    labels: { app: 'web' },
  }))
  const policy = (name: string, ...peers: object[]) => ({
    namespace: 'shop',
    name,
    spec: policySpecSchema.parse({
      podSelector: { matchLabels: { app: 'web' } },
      policyTypes: ['Ingress'],
      ingress: [{ from: peers }],
    }),
  })
  const block = (cidr: string, except: string[] = []) => ({ ipBlock: { cidr, except } })
  facts.kube.policies = [
    policy('by-address', block('10.42.0.0/16')),
    policy('with-exception', block('172.16.0.0/12', ['172.16.1.0/24']), block('172.16.0.0/20')),
  ]
  return facts
}

/** The run of an earlier release, whose plan has the corrections for that cluster. */
function aRun() {
  const facts = aCluster()
  const [byAddress, withException] = facts.kube.policies
  const spec = policySpecSchema.parse({ ...byAddress.spec, ingress: [{ from: [{ namespaceSelector: {} }] }] })
  const edited = structuredClone(withException)
  edited.spec.ingress[0].from[1].ipBlock.except = ['172.16.1.0/24']
  const corrections = [
    { policy: 'shop/by-address', manifest: policyManifest({ ...byAddress, name: 'pods-in', spec }), replaces: null },
    { policy: 'shop/with-exception', manifest: policyManifest(edited), replaces: policyManifest(withException) },
  ]
  return { facts, begun: { steps: [{ stepId: 'policies-corrected', tasks: [{ change: { corrections } }] }] } }
}

const changeIn = (facts: Facts) =>
  policiesCorrected.diff(facts, CLUSTER, correctionsToCome(facts, aRun(), ['policies-corrected']))

/** The API, whose policies the facts show. */
function apiOf(facts: Facts) {
  const { policies } = facts.kube
  const at = (name: string) => policies.findIndex((one) => one.name === name)
  return {
    create: async ({ metadata, spec }: KubeObject) =>
      void policies.push({
        namespace: 'shop',
        name: metadata.name,
        spec: policySpecSchema.parse(spec),
        isCorrection: true,
      }),
    patch: async (_kind: object, name: string, _namespace: string, { spec }: { spec?: object }) =>
      void Object.assign(policies[at(name)] ?? {}, spec && { spec: policySpecSchema.parse(spec) }),
    get: async (_kind: object, name: string) => policies[at(name)] ?? null,
    delete: async (_kind: object, name: string) => void policies.splice(at(name), 1),
  }
}

test('adds and changes policies, finds nothing more to do, and undoes both', async () => {
  const facts = aCluster()
  const before = structuredClone(facts.kube.policies)
  const change = changeIn(facts)
  expect(change?.corrections.map(({ policy, replaces }) => [policy, replaces !== null])).toEqual([
    ['shop/by-address', false],
    ['shop/with-exception', true],
  ])
  if (!change || !('run' in policiesCorrected.undo)) throw new Error('no change, or no undo')
  const predicted = policiesCorrected.predict(facts, CLUSTER, change)
  const world = { kube: apiOf(facts), look: async () => facts } as unknown as World
  await expect(policiesCorrected.verify(world, CLUSTER, change, task)).rejects.toThrow('not corrected: shop/by-address')
  await policiesCorrected.apply(world, CLUSTER, change, task)
  await policiesCorrected.verify(world, CLUSTER, change, task)
  const byName = (list: Facts['kube']['policies']) => [...list].sort((a, b) => (a.name < b.name ? -1 : 1))
  expect(byName(predicted.kube.policies)).toEqual(byName(facts.kube.policies))
  expect(changeIn(facts)).toBeNull()
  await policiesCorrected.undo.run(world, CLUSTER, change, task)
  expect(facts.kube.policies).toEqual(before)

  await policiesCorrected.apply(world, CLUSTER, change, task)
  const changed = facts.kube.policies.find(({ name }) => name === 'with-exception')
  if (changed) changed.spec = { ...changed.spec, ingress: [] }
  const notes = new Map<string, string>()
  await policiesCorrected.undo.run(world, CLUSTER, change, noting(notes))
  expect(facts.kube.policies.map(({ name }) => name)).toEqual(['by-address', 'with-exception'])
  expect(changed?.spec.ingress).toEqual([])
  expect([...notes.values()]).toEqual(['NetworkPolicy shop/with-exception was changed, and is left as it is'])
})

test.each([0, 1])('leaves out the correction of a policy that was edited since the plan: %i', (at) => {
  const facts = aCluster()
  facts.kube.policies[at].spec.ingress = []
  expect(changeIn(facts)?.corrections).toMatchObject([{ policy: `shop/${facts.kube.policies[1 - at].name}` }])
})
