import { beforeEach, expect, test } from 'vitest'
import type { KindRef } from '../../../src/access/kube/api.ts'
import { ciliumValuesSet } from '../../../src/changes/release/values-set.ts'
import { withoutRollout, withRouting } from '../../../src/cluster/values/routing-values.ts'
import { CLUSTER } from '../../../src/engine/model.ts'
import type { Facts } from '../../../src/model/facts/facts.ts'
import type { World } from '../../../src/model/steps/world.ts'
import { ToyClock } from '../../engine/toy/clock.ts'
import { releaseRecord } from '../../simulator/cluster/cilium.ts'
import { noting } from '../../support/fake-guards.ts'
import { memoryBackups } from '../../support/memory-backups.ts'
import { routedFacts, someValues } from '../../support/routed-facts.ts'
import { podCidr, someInventory } from '../../support/some-facts.ts'

let facts: Facts
let patches: [string, string, object][]
let world: World
/** The values in helm's record. */
let deployed: string
beforeEach(() => {
  facts = routedFacts('tunnel')
  patches = []
  deployed = former
  const kube = {
    get: async () => null,
    list: async () => [releaseRecord('1.17.6', deployed)],
    patch: async ({ kind }: KindRef, name: string, _namespace: string, patch: object) => {
      patches.push([kind, name, patch])
      if (kind !== 'HelmChart') return
      deployed = (patch as { spec: { valuesContent: string } }).spec.valuesContent
      facts = helmHasRun(deployed)
    },
  }
  world = {
    inventory: someInventory,
    backups: memoryBackups(),
    kube,
    clock: new ToyClock(),
    look: async () => facts,
  } as unknown as World
})

const former = someValues('tunnel')
const native = withRouting(former, { mode: 'native', podCidr })
const wanted = {
  install: 'helm-chart-object' as const,
  version: '1.17.6',
  chart: { repo: 'https://helm.cilium.io' },
  values: withoutRollout(native),
  back: withoutRollout(former),
}
const change = () => {
  const found = ciliumValuesSet.diff(facts, CLUSTER, wanted)
  if (found === null) throw new Error('no change')
  return found
}

/** The facts after helm has applied these values. helm keeps keys that others added to the ConfigMap. */
function helmHasRun(values: string): Facts {
  const done = { before: '', after: { ...wanted, values }, config: null }
  const applied = ciliumValuesSet.predict(facts, CLUSTER, done)
  const foreign = Object.entries(facts.kube.cilium.config ?? {}).filter(([key]) => key.startsWith('ipv4-native'))
  Object.assign(applied.kube.cilium.config ?? {}, Object.fromEntries(foreign))
  return applied
}

test('changes only the values of the HelmChart object', async () => {
  await ciliumValuesSet.apply(world, CLUSTER, change(), noting(new Map()))
  expect(patches).toEqual([
    ['HelmChart', 'cilium', { spec: { valuesContent: withoutRollout(native), failurePolicy: 'abort' } }],
  ])
})

test('shows the version that helm installs with the values, and takes another one for drift', () => {
  const older = ciliumValuesSet.diff(facts, CLUSTER, { ...wanted, version: '1.15.1' })
  if (older === null) throw new Error('no change')
  expect(ciliumValuesSet.render(older).summary).toContain('Cilium 1.15.1')
  expect(ciliumValuesSet.fingerprint(older)).not.toEqual(ciliumValuesSet.fingerprint(change()))
})

test('predicts a state with nothing left to change, in which no agent restarts', () => {
  const after = ciliumValuesSet.predict(facts, CLUSTER, change())
  expect(ciliumValuesSet.diff(after, CLUSTER, wanted)).toBeNull()
  expect(after.kube.cilium.daemonSet?.strategy).toBe('OnDelete')
  expect(after.kube.cilium.config).toMatchObject({ 'routing-mode': 'native', 'enable-policy': 'default' })
})

test('the plan shows changed keys of the ConfigMap too', () => {
  facts.kube.cilium.config = { ...facts.kube.cilium.config, 'routing-mode': 'native' }
  const { diffs } = ciliumValuesSet.render(change())
  expect(diffs?.[1]).toMatchObject({
    subject: 'ConfigMap kube-system/cilium-config',
    before: expect.stringContaining('routing-mode: native\n'),
  })
})

test('corrects the ConfigMap itself if the release already has these values: no Job would run', async () => {
  facts.kube.cilium.chart = { by: 'helm-chart-object', version: '1.17.6', values: withoutRollout(native) }
  if (facts.kube.cilium.daemonSet) facts.kube.cilium.daemonSet.strategy = 'OnDelete'
  deployed = withoutRollout(native)
  await ciliumValuesSet.apply(world, CLUSTER, change(), noting(new Map()))
  expect(patches).toEqual([
    [
      'ConfigMap',
      'cilium-config',
      {
        data: {
          'routing-mode': 'native',
          'auto-direct-node-routes': 'true',
          'ipv4-native-routing-cidr': podCidr,
          'kube-proxy-replacement': 'false',
        },
      },
    ],
  ])
})

test('removes a key that someone added to the ConfigMap, after helm, which keeps it', async () => {
  facts = routedFacts('native')
  const tunnel = { ...wanted, values: withoutRollout(withRouting(someValues('native'), { mode: 'tunnel', podCidr })) }
  facts.kube.cilium.config = { ...facts.kube.cilium.config, 'ipv4-native-routing-cidr': '10.99.0.0/16' }
  const planned = ciliumValuesSet.diff(facts, CLUSTER, tunnel)
  if (planned === null) throw new Error('no change')
  await ciliumValuesSet.apply(world, CLUSTER, planned, noting(new Map()))
  expect(patches.map(([kind]) => kind)).toEqual(['HelmChart', 'ConfigMap'])
  expect(patches[1]?.[2]).toMatchObject({ data: { 'ipv4-native-routing-cidr': null, 'routing-mode': 'tunnel' } })
})

test('waits for the release, the DaemonSet, helm’s record and the ConfigMap', async () => {
  const planned = change()
  const said: string[] = []
  const { signal } = new AbortController()
  const after = ciliumValuesSet.predict(facts, CLUSTER, planned)
  const { chart, config, daemonSet } = after.kube.cilium
  // The order in which they change while the Job runs.
  const stages = [
    () => Object.assign(facts.kube.cilium, { chart }),
    () => Object.assign(facts.kube.cilium, { daemonSet }),
    () => {
      deployed = wanted.values
    },
    () => Object.assign(facts.kube.cilium, { config }),
  ]
  const say = (line: string) => {
    said.push(line)
    stages.shift()?.()
  }
  await ciliumValuesSet.verify(world, CLUSTER, planned, { ...noting(new Map(), signal), say })
  expect(said).toEqual([
    expect.stringContaining("Cilium's Helm release does not have the planned values"),
    expect.stringContaining("the DaemonSet's strategy is RollingUpdate, not OnDelete"),
    expect.stringContaining('helm has not applied the values yet'),
    expect.stringContaining('cilium-config has routing-mode: tunnel, not native'),
  ])
})

test('corrects the ConfigMap only after the Job of the HelmChart object has ended', async () => {
  facts = routedFacts('native')
  deployed = withoutRollout(someValues('native'))
  if (facts.kube.cilium.daemonSet) facts.kube.cilium.daemonSet.strategy = 'OnDelete'
  const values = withoutRollout(withRouting(someValues('native'), { mode: 'tunnel', podCidr }))
  const seen: string[] = []
  const kube = {
    get: async () => null,
    list: async () => [releaseRecord('1.17.6', deployed)],
    patch: async ({ kind }: KindRef) => {
      seen.push(`${kind}, ${deployed === values ? 'after' : 'before'} helm`)
      if (kind === 'HelmChart' && facts.kube.cilium.chart) facts.kube.cilium.chart.values = values
    },
  }
  const say = () => {
    deployed = values
  }
  const task = { ...noting(new Map()), say }
  const planned = ciliumValuesSet.diff(facts, CLUSTER, { ...wanted, values })
  if (planned === null) throw new Error('no change')
  await ciliumValuesSet.apply({ ...world, kube } as unknown as World, CLUSTER, planned, task)
  expect(seen).toEqual(['HelmChart, before helm', 'ConfigMap, after helm'])
})

test('undo restores the values, but not the update strategy', async () => {
  const planned = change()
  facts = ciliumValuesSet.predict(facts, CLUSTER, planned)
  const { undo } = ciliumValuesSet
  if (!('run' in undo)) throw new Error('no undo')
  const held = ciliumValuesSet.predict(facts, CLUSTER, { ...planned, after: { ...wanted, values: wanted.back } })
  let looks = 0
  const look = async () => (looks++ === 0 ? facts : held)
  await undo.run({ ...world, look } as World, CLUSTER, planned, noting(new Map()))
  expect(patches).toMatchObject([['HelmChart', 'cilium', { spec: { valuesContent: withoutRollout(former) } }]])
})
