import { describe, expect, test } from 'vitest'
import type { KubeApi, KubeObject } from '../../../src/access/kube/api.ts'
import { KubeUnreachableError } from '../../../src/access/kube/errors.ts'
import type { TaskContext } from '../../../src/engine/model.ts'
import type { World } from '../../../src/model/steps/world.ts'
import {
  ciliumAgentsRemoved,
  ciliumReleaseDeleted,
  ciliumsAddon,
} from '../../../src/rollback/recovery/forced-removal.ts'
import { ToyClock } from '../../engine/toy/clock.ts'
import { noting } from '../../support/fake-guards.ts'
import { memoryBackups } from '../../support/memory-backups.ts'
import { someFacts } from '../../support/some-facts.ts'

describe('ciliumAgentsRemoved', () => {
  const wanted = { limitMinutes: 60 }

  /** An API that answers from the `answersAt`th request on, and records the changes. */
  function anApi(answersAt: number, objects: Record<string, KubeObject>) {
    const done: string[] = []
    let asked = 0
    const answer = <T>(result: () => T): Promise<T> => {
      asked += 1
      return asked < answersAt
        ? Promise.reject(new KubeUnreachableError('no server answers'))
        : Promise.resolve(result())
    }
    const backups = memoryBackups()
    const kube = {
      raw: () =>
        answer(() => {
          const chart = objects['HelmChart cilium']
          return chart ? { status: 200, body: JSON.stringify(chart) } : { status: 404, body: '' }
        }),
      get: ({ kind }, name) => answer(() => objects[`${kind} ${name}`] ?? null),
      list: ({ kind }) => answer(() => Object.values(objects).filter((object) => object.kind === kind)),
      patch: ({ kind }, name, _namespace, patch) =>
        answer(() => {
          done.push(`patch ${kind} ${name} ${JSON.stringify(patch)}`)
          return objects[`${kind} ${name}`] as KubeObject
        }),
      delete: ({ kind }, name, _namespace, options) =>
        answer(() => {
          if (objects[`${kind} ${name}`])
            done.push(`delete ${kind} ${name}${options?.graceSeconds === 0 ? ' now' : ''}`)
          if (kind !== 'HelmChart') delete objects[`${kind} ${name}`]
        }),
    } satisfies Partial<KubeApi>
    const nodes = { names: [] }
    const world = { kube: kube as unknown as KubeApi, nodes, backups, clock: new ToyClock() } as unknown as World
    return { world, done, kept: backups.kept }
  }

  const object = (kind: string, name: string, spec: object = {}): KubeObject => ({
    apiVersion: '',
    kind,
    metadata: { name },
    spec,
  })
  const byName = (...objects: KubeObject[]) =>
    Object.fromEntries(objects.map((one) => [`${one.kind} ${one.metadata.name}`, one]))

  test('tries until the API answers, then deletes first what would create agents again', async () => {
    const objects = byName(
      object('HelmChart', 'cilium', { chart: 'cilium' }),
      object('DaemonSet', 'cilium'),
      object('DaemonSet', 'cilium-envoy'),
      object('Deployment', 'cilium-operator'),
      object('Pod', 'cilium-abcde'),
    )
    const { world, done, kept } = anApi(4, objects)
    const said: string[] = []
    const task: TaskContext = { ...noting(new Map()), say: (message) => said.push(message) }
    const { kube, ...facts } = someFacts()
    const away = { ...facts, silent: { s1: 'no answer' }, kube: { ...kube, reachable: false } }
    const change = ciliumAgentsRemoved.diff(away, 'cluster', wanted)
    if (change === null) throw new Error('nothing is planned')
    await ciliumAgentsRemoved.apply(world, 'cluster', change, task)
    await ciliumAgentsRemoved.verify(world, 'cluster', { limitMinutes: 1, silent: [] }, task)
    expect(done).toEqual([
      'delete HelmChart cilium',
      // After the deletion: a change before it would install the chart again.
      'patch HelmChart cilium {"spec":{"bootstrap":true}}',
      'delete DaemonSet cilium',
      'delete DaemonSet cilium-envoy',
      'delete Deployment cilium-operator',
      'delete Pod cilium-abcde now',
    ])
    expect(kept.get('cluster/objects/helmcharts/kube-system/cilium.json')).toContain('"chart":"cilium"')
    expect(said[0]).toBe(
      'waiting for the API (at most 60 min): no server answers. The API needs more than half of the servers. These nodes were unreachable when the plan was made: s1. Power-cycle one of them',
    )
  })

  test('notes the manifest that has made the HelmChart object', async () => {
    const chart = object('HelmChart', 'cilium')
    chart.metadata.annotations = { 'objectset.rio.cattle.io/owner-name': 'cni' }
    const notes = new Map<string, string>()
    const { world } = anApi(1, byName(chart))
    await ciliumAgentsRemoved.apply(world, 'cluster', { limitMinutes: 1, silent: [] }, noting(notes))
    expect([...notes.keys()]).toEqual([`${ciliumsAddon}cni`])
  })

  test('works without a HelmChart object, and does not change one that already has bootstrap', async () => {
    const { world, done } = anApi(0, byName(object('DaemonSet', 'cilium')))
    await ciliumAgentsRemoved.apply(world, 'cluster', { limitMinutes: 1, silent: [] }, noting(new Map()))
    expect(done).toEqual(['delete DaemonSet cilium'])
    const ours = anApi(0, byName(object('HelmChart', 'cilium', { bootstrap: true })))
    await ciliumAgentsRemoved.apply(ours.world, 'cluster', { limitMinutes: 1, silent: [] }, noting(new Map()))
    expect(ours.done).toEqual(['delete HelmChart cilium'])
  })

  test('is planned while the API does not answer, and otherwise only if Cilium exists', () => {
    const facts = someFacts()
    expect(ciliumAgentsRemoved.diff(facts, 'cluster', wanted)).toBeNull()
    const away = { ...facts, kube: { ...facts.kube, reachable: false } }
    expect(ciliumAgentsRemoved.diff(away, 'cluster', wanted)).toEqual({ limitMinutes: 60, silent: [] })
    facts.kube.cilium.daemonSet = { desired: 4, ready: 1, updated: 4, generation: 1, observed: 1 }
    const change = ciliumAgentsRemoved.diff(facts, 'cluster', wanted)
    expect(change && ciliumAgentsRemoved.render(change).summary).toMatch(/every 2 s for at most 60 min/)
    expect(
      change && ciliumAgentsRemoved.diff(ciliumAgentsRemoved.predict(facts, 'cluster', change), 'cluster', wanted),
    ).toBeNull()
  })

  test('fails to verify if something creates the DaemonSet again', async () => {
    const { world } = anApi(0, byName(object('DaemonSet', 'cilium')))
    const over = new AbortController()
    const task = { ...noting(new Map(), over.signal), say: (line: string) => over.abort(new Error(line)) }
    await expect(ciliumAgentsRemoved.verify(world, 'cluster', { limitMinutes: 1, silent: [] }, task)).rejects.toThrow(
      'something has created the DaemonSets again',
    )
  })
})

describe('ciliumReleaseDeleted', () => {
  const ofRelease = (name: string, namespace: string) => ({
    'meta.helm.sh/release-name': name,
    'meta.helm.sh/release-namespace': namespace,
  })
  const object = (kind: string, name: string, more: Partial<KubeObject['metadata']> = {}): KubeObject => ({
    apiVersion: '',
    kind,
    metadata: { name, ...more },
  })

  test('deletes the objects of the helm release, and nothing else', async () => {
    // An operator on a node that was cut off set it after the agents were removed.
    const taint = { key: 'node.cilium.io/agent-not-ready', value: 'true', effect: 'NoSchedule' }
    const there = [
      object('ConfigMap', 'cilium-config', {
        namespace: 'kube-system',
        annotations: ofRelease('cilium', 'kube-system'),
      }),
      object('ConfigMap', 'mine', { namespace: 'kube-system', annotations: ofRelease('mine', 'kube-system') }),
      object('ConfigMap', 'other', { namespace: 'other', annotations: ofRelease('cilium', 'other') }),
      object('ClusterRole', 'cilium', { annotations: ofRelease('cilium', 'kube-system') }),
      object('ClusterRole', 'admin'),
      { ...object('Node', 's1', { labels: { 'cni-migrate.io/cilium': 'admitted' } }), spec: {} },
      { ...object('Node', 's2', { labels: { 'cni-migrate.io/cilium': 'of-mine' } }), spec: { taints: [taint] } },
      object('Secret', 'sh.helm.release.v1.cilium.v1', { namespace: 'kube-system', labels: { owner: 'helm' } }),
    ]
    const deleted: string[] = []
    const patched: string[] = []
    const backups = memoryBackups()
    const kube = {
      async get() {
        return null
      },
      async raw(path) {
        return { status: 200, body: path }
      },
      async list({ kind }, { labelSelector } = {}) {
        if (labelSelector === undefined) return there.filter((one) => one.kind === kind)
        return labelSelector === 'owner=helm,name=cilium'
          ? there.filter(({ metadata }) => metadata.labels?.owner === 'helm')
          : []
      },
      async patch({ kind }, name, _namespace, patch) {
        patched.push(`${kind} ${name} ${JSON.stringify(patch)}`)
        return object(kind, name)
      },
      async delete({ kind }, name, namespace) {
        deleted.push(`${kind} ${namespace === undefined ? '' : `${namespace}/`}${name}`)
      },
    } satisfies Partial<KubeApi>
    const world = { kube: kube as unknown as KubeApi, backups, clock: new ToyClock() } as unknown as World
    await ciliumReleaseDeleted.apply(world, 'cluster', { byObject: false, version: null }, noting(new Map()))
    expect([...backups.kept.keys()]).toEqual(['cluster/objects/secrets/kube-system/sh.helm.release.v1.cilium.v1.json'])
    expect(deleted.slice(0, 3)).toEqual([
      'ConfigMap kube-system/cilium-config',
      'ClusterRole cilium',
      // Last: after an interruption it shows that something is left.
      'Secret kube-system/sh.helm.release.v1.cilium.v1',
    ])
    expect(
      deleted
        .slice(3)
        .every((line) =>
          /^((Lease|Deployment) kube-system\/cilium-operator|CustomResourceDefinition cilium)/.test(line),
        ),
    ).toBe(true)
    expect(patched).toEqual([
      'Node s2 {"spec":{"taints":[]}}',
      'Node s1 {"metadata":{"labels":{"cni-migrate.io/cilium":null,"io.cilium.migration/cilium-default":null}}}',
    ])
  })

  test('finds a release that helm has no record of by the objects it made', () => {
    const facts = someFacts()
    expect(ciliumReleaseDeleted.diff(facts, 'cluster', undefined)).toBeNull()
    facts.kube.cilium.config = { 'tunnel-protocol': 'vxlan' }
    expect(ciliumReleaseDeleted.diff(facts, 'cluster', undefined)).toEqual({ byObject: false, version: null })
    facts.kube.cilium.chart = { by: 'helm-chart-object', version: '1.17.6', values: '' }
    expect(ciliumReleaseDeleted.diff(facts, 'cluster', undefined)).toEqual({ byObject: true, version: '1.17.6' })
  })
})
