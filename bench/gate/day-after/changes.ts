/** What differs between two looks at the cluster. Pure. Each function returns the problems. */
import { isDeepStrictEqual } from 'node:util'
import { z } from 'zod'
import type { Pod } from '../../in-place/api.ts'

/** Each of `before` must still run as it did: the same pod, the same containers, the same address. */
export const podsChanged = (before: readonly Pod[], now: readonly Pod[]): string[] =>
  before.flatMap(({ uid, namespace, name, restarts, address }) => {
    const same = now.find((pod) => pod.uid === uid && pod.isRunning && !pod.isEnding)
    if (same === undefined) return `${namespace}/${name} has ended`
    return [
      ...(same.restarts === restarts ? [] : [`${namespace}/${name} has restarted`]),
      ...(same.address === address ? [] : [`${namespace}/${name} had ${address}, and has ${same.address}`]),
    ]
  })

const members = z.record(z.string(), z.unknown()).optional()
export const objectsSchema = z
  .object({
    items: z.array(
      z.object({ kind: z.string(), metadata: z.object({ name: z.string() }), spec: members, data: members }),
    ),
  })
  .transform(
    ({ items }) => new Map(items.map((one) => [`${one.kind}/${one.metadata.name}`, one.spec ?? one.data ?? {}])),
  )
export type Objects = z.infer<typeof objectsSchema>

/** Lists that are empty by default. Helm 3.19 writes them as "", and Helm 4.2 leaves them out. */
const emptyLists = new Set(['debug-verbose', 'nodeport-addresses', 'policy-cidr-match-mode'])
const settingOf = (object: Record<string, unknown>, key: string): unknown =>
  emptyLists.has(key) ? (object[key] ?? '') : object[key]

/** The chart restarts no agent for a change of its ConfigMap. Such a change would strike at the next boot. */
export const objectsChanged = (before: Objects, now: Objects): string[] =>
  [...new Set([...before.keys(), ...now.keys()])].flatMap((name) => {
    const [was, is] = [before.get(name), now.get(name)]
    if (was === undefined || is === undefined) return `${name} is ${was ? 'gone' : 'new'}`
    const keys = Object.keys({ ...was, ...is }).filter(
      (key) => !isDeepStrictEqual(settingOf(was, key), settingOf(is, key)),
    )
    return keys.length === 0 ? [] : `${name} has changed: ${keys.join(', ')}`
  })
