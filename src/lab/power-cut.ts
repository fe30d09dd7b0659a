/** A power failure of the whole lab, and the wait until its pods are back. */
import { z } from 'zod'
import { firstFew } from '../model/steps/finding.ts'
import { waitUntil } from './host.ts'
import { type Lab, power } from './lab.ts'

const container = z.object({ containerID: z.string().optional(), ready: z.boolean() })
const podSchema = z
  .object({
    metadata: z.object({
      namespace: z.string(),
      name: z.string(),
      deletionTimestamp: z.string().optional(),
      ownerReferences: z.array(z.object({ kind: z.string() })).default([]),
    }),
    status: z.object({ phase: z.string().optional(), containerStatuses: z.array(container).default([]) }),
  })
  .transform(({ metadata, status: { phase, containerStatuses } }) => ({
    name: `${metadata.namespace}/${metadata.name}`,
    isLasting:
      metadata.deletionTimestamp === undefined &&
      phase !== 'Succeeded' &&
      phase !== 'Failed' &&
      metadata.ownerReferences.every(({ kind }) => kind !== 'Job'),
    isReady: containerStatuses.length > 0 && containerStatuses.every(({ ready }) => ready),
    containers: containerStatuses.flatMap(({ containerID }) => containerID ?? []),
  }))
export const podsSchema = z.object({ items: z.array(podSchema) }).transform(({ items }) => items)
type Pod = z.infer<typeof podSchema>

/** After a boot, the API still calls pods ready whose containers died with the node. So only new containers count. */
export function notBack(before: readonly Pod[], now: readonly Pod[]): string[] {
  const dead = new Set(before.flatMap(({ containers }) => containers))
  const excused = new Set(before.filter(({ isReady }) => !isReady).map(({ name }) => name))
  return now
    .filter(({ name, isLasting }) => isLasting && !excused.has(name))
    .filter(({ isReady, containers }) => !isReady || containers.some((id) => dead.has(id)))
    .map(({ name }) => name)
}

/** undefined: the API does not answer. */
async function podsOf(lab: Lab): Promise<Pod[] | undefined> {
  const argv = ['k3s', 'kubectl', 'get', 'pods', '-A', '-o', 'json', '--request-timeout=20s'] as const
  const { code, stdout } = await lab.exec(lab.nodes[0]?.name ?? '', argv)
  return code === 0 ? podsSchema.parse(JSON.parse(stdout)) : undefined
}

/**
 * All nodes are off before the first is on again, so none keeps an interface, a rule or an eBPF map.
 * @throws FailedError when a pod that was ready does not come back by itself
 */
export async function cutPower(lab: Lab, say: (line: string) => void): Promise<void> {
  const wait = { timeoutMs: lab.nodes.some(({ vm }) => vm?.isEmulated) ? 1_800_000 : 360_000, everyMs: 3_000 }
  const before = await waitUntil({ ...wait, waitingFor: () => 'the API to answer' }, () => podsOf(lab))
  for (const state of ['off', 'on'] as const)
    await Promise.all(lab.nodes.map(({ name }) => power(lab.name, name, state)))
  say(`all nodes are on again. Waiting up to ${wait.timeoutMs / 1000} s until their pods are ready`)
  let late: string[] | undefined
  const waitingFor = () =>
    late === undefined
      ? 'the API to answer after the power cut'
      : `${late.length} pods to be ready after the power cut: ${firstFew(late)}`
  await waitUntil({ ...wait, waitingFor }, async () => {
    const now = await podsOf(lab)
    // Cilium's own first: the others wait for them.
    late = now && notBack(before, now).toSorted((a, b) => Number(b.includes('/cilium')) - Number(a.includes('/cilium')))
    return late?.length === 0 ? true : undefined
  })
}
