/**
 * Replaces pods quickly, and tries forbidden connections to and from each from the moment at which it has a network. observe.ts
 * waits for the API's word, and excuses the first seconds of a new pod.
 */
import { setTimeout as pause } from 'node:timers/promises'
import type { Lab } from '../../src/lab/lab.ts'
import { app, policy } from '../../src/lab/scenarios/manifests.ts'
import { ask, listPods } from './api.ts'
import type { Attempt } from './figures.ts'
import { every, serviceAddresses } from './observe.ts'
import { lastingPaths, type Path } from './paths.ts'
import { namespaceOfNode, namespaceOfPod, type Sandbox, sandboxesOf } from './places.ts'
import { startProbe } from './probe.ts'
import { isNewcomer, ports, space } from './workload.ts'

const [lookEveryMs, replaceEveryMs, leastLifeMs] = [100, 2_000, 6_000]

/** With workload.ts, the pods that come and go then have a policy in each direction. */
export const newcomersCaged = policy(space, 'newcomers-caged', {
  podSelector: { matchLabels: { role: 'newcomer' } },
  policyTypes: ['Egress'],
  egress: [{ to: [{ podSelector: app('far') }] }],
})

export interface Started extends Sandbox {
  /** Into the pod and out of it. */
  forbidden: Attempt[]
  /** Whether an allowed client has reached it. */
  wasReached: boolean
}

export interface Tried {
  started: Started[]
  lasting: (Path & { attempts: Attempt[] })[]
}

export async function whilePodsStart(lab: Lab, work: () => Promise<unknown>): Promise<Tried> {
  const cast = ((await listPods(lab))?.items ?? []).filter((pod) => pod.namespace === space && !isNewcomer(pod.app))
  const [client, stranger, door] = ['client', 'stranger', 'door'].map((name) => cast.find((pod) => pod.app === name))
  if (!client || !stranger || !door?.address) throw new Error('the lab lacks the pods of workload.ts')
  const isFresh = ([, { kind }]: [string, Path]) => ['connect', 'dns', 'forbidden'].includes(kind)
  const lasting = Object.entries(lastingPaths(lab, cast, await serviceAddresses(lab))).filter(isFresh)
  const places = [
    ['outside', `/run/netns/${lab.operatorNamespace}`],
    ...lab.nodes.map(({ name }) => [name, namespaceOfNode(lab.name, name)]),
    ...cast.map((pod) => [pod.name, namespaceOfPod(lab.name, pod)]),
  ]
  const pathsOf = ({ name, address }: Sandbox): [string, Path][] => [
    [`${name} in`, { name, kind: 'forbidden', from: stranger.name, address, port: ports.echo }],
    [`${name} out`, { name, kind: 'forbidden', from: name, address: door.address ?? '', port: ports.echo }],
    [`${name} allowed`, { name, kind: 'connect', from: client.name, address, port: ports.echo }],
  ]

  const probe = startProbe()
  const attempts = (id: string) => probe.recorded.attempts.get(id) ?? []
  const [seen, deleted] = [new Map<string, Sandbox>(), new Set<string>()]
  let living: Sandbox[] = []
  async function look(): Promise<void> {
    const all = lab.nodes.flatMap(({ name }) => sandboxesOf(lab.name, name))
    living = all.filter(({ name }) => isNewcomer(name) && !deleted.has(name))
    for (const one of living) if (!seen.has(one.name)) seen.set(one.name, one)
    probe.want(
      Object.fromEntries([...places, ...living.map(({ name, file }) => [name, file])]),
      Object.fromEntries([...lasting, ...living.flatMap(pathsOf)]),
    )
  }
  async function replaceOldest(): Promise<void> {
    const [oldest] = living.toSorted((a, b) => a.bornMs - b.bornMs)
    if (oldest === undefined || Date.now() - oldest.bornMs < leastLifeMs) return
    if ((await ask(lab, 'GET', '/version')) === undefined) return
    deleted.add(oldest.name)
    await look()
    if (!(await ask(lab, 'DELETE', `/api/v1/namespaces/${space}/pods/${oldest.name}`))) deleted.delete(oldest.name)
  }

  const over = new AbortController()
  const loops = [every(lookEveryMs, look, over.signal), every(replaceEveryMs, replaceOldest, over.signal)]
  try {
    while (attempts(lasting[0]?.[0] ?? '').length === 0) await pause(lookEveryMs).then(probe.check)
    await work()
  } finally {
    over.abort()
    await Promise.all(loops).finally(probe.stop)
  }
  probe.check()
  return {
    started: [...seen.values()].map((one) => ({
      ...one,
      forbidden: [...attempts(`${one.name} in`), ...attempts(`${one.name} out`)],
      wasReached: attempts(`${one.name} allowed`).some(({ answerMs }) => answerMs !== null),
    })),
    lasting: lasting.map(([id, path]) => ({ ...path, attempts: attempts(id) })),
  }
}
