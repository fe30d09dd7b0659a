import { readFileSync } from 'node:fs'
import { describe, expect, test } from 'vitest'
import { z } from 'zod'
import { type Enforcer, kubeRouter } from '../../../src/cluster/policies/enforcers.ts'
import { type End, evaluatorOf } from '../../../src/cluster/policies/verdict.ts'
import type { Facts } from '../../../src/model/facts/facts.ts'
import { plainCilium as cilium } from '../../support/ciliums.ts'

/*
 * What connected on a real cluster, for each kind of policy that the two programs may read differently: every pod to two ports
 * of every other, to DNS and to the API. The same policies and workloads under both, before and after a migration.
 */

const recording = z.object({
  recorded: z.string(),
  nodes: z.record(z.string(), z.string()),
  namespaces: z.array(z.unknown()),
  policies: z.array(z.unknown()),
  pods: z.array(z.looseObject({ namespace: z.string(), name: z.string() })),
  /** `namespace/pod port`, `node/name port` or `service/namespace/name port` */
  targets: z.array(z.string()),
  /** For each pod one character a target: `+` connected, `-` refused, `.` timed out. */
  tried: z.record(z.string(), z.string()),
})

describe.each<[string, Enforcer]>([
  ['kube-router', kubeRouter],
  ['cilium', cilium],
])('%s', (name, enforcer) => {
  const file = new URL(`../../fixtures/policies/${name}.json`, import.meta.url)
  const { nodes, targets, tried, ...kube } = recording.parse(JSON.parse(readFileSync(file, 'utf8')))
  const judge = evaluatorOf(kube as unknown as Facts['kube'], enforcer)

  const endOf = (place: string): End => {
    const [namespace, name = ''] = place.split('/')
    if (namespace === 'node') return { kind: 'node', name, addresses: [nodes[name] ?? ''] }
    const pod = kube.pods.find((one) => one.namespace === namespace && one.name === name)
    if (pod === undefined) throw new Error(`no pod ${place}`)
    return { kind: 'pod', pod: pod as unknown as Facts['kube']['pods'][number] }
  }
  const flows = Object.entries(tried).flatMap(([from, row]) =>
    targets.flatMap((target, at) => {
      const [to = '', port] = target.split(' ')
      if (to.startsWith('service/')) return []
      const flow = { from: endOf(from), to: endOf(to), port: Number(port), protocol: 'TCP' as const }
      return { what: `${from} -> ${target}`, connects: row[at] === '+', foretold: judge.verdict(flow).allowed }
    }),
  )

  test('every connection is as foretold', () => {
    expect(flows.filter(({ connects, foretold }) => connects !== foretold).map(({ what }) => what)).toEqual([])
    expect(flows.length).toBeGreaterThan(1500)
    expect(flows.filter(({ connects }) => !connects).length).toBeGreaterThan(200)
  })
})
