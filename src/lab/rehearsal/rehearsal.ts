import { readdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { z } from 'zod'
import { unlessThrown } from '../../base/errors.ts'
import { parseJson } from '../../base/nesting.ts'
import { ignoreInGit, makeFolder, writeDurably } from '../../engine/durable-file.ts'
import { digestOf } from '../../engine/json.ts'
import type { Finding, Plan } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { isRollbackOnly, mayChange } from '../../report/plan-summary.ts'

/** What a rehearsal was made for, to notice later that the cluster or the plan has changed since. */
const outlineSchema = z.object({
  runbook: z.string(),
  paramsDigest: z.string(),
  inventoryDigest: z.string(),
  /** Ids of the steps that change something. */
  steps: z.array(z.string()),
  nodes: z.array(z.string()),
  k3s: z.array(z.string()),
  /** Digests of the NetworkPolicies, by namespace/name. */
  policies: z.record(z.string(), z.string()),
})
type Outline = z.infer<typeof outlineSchema>

const milliseconds = z.number()

/** One rehearsal, as `rehearsals/<time>.json` keeps it. */
export const rehearsalSchema = z.object({
  kind: z.literal('rehearsal'),
  format: z.literal(1),
  cluster: z.string(),
  startedAt: z.string(),
  tookMs: milliseconds,
  /** The release of K3s on the copy. null: it ran a kit, which `notProved` names. */
  k3s: z.string().nullable(),
  /** Each node of the copy with its Linux, and its original with that of the cluster. Older files lack them. */
  kernels: z
    .array(
      z.object({
        node: z.string(),
        kernel: z.string(),
        machine: z.enum(['container', 'virtual machine', 'emulated machine']),
        original: z.string(),
        originalKernel: z.string(),
      }),
    )
    .default([]),
  outline: outlineSchema,
  /** In their order. After a failure only the rollback is tried. */
  stages: z.array(
    z.object({
      name: z.string(),
      tookMs: milliseconds,
      /** null: it went well. */
      problem: z.string().nullable(),
    }),
  ),
  /** What was interrupted on the copy, by step. */
  interruptions: z.array(
    z.object({
      stepId: z.string(),
      what: z.string(),
      expectedMs: milliseconds.nullable(),
      longestMs: milliseconds,
      /** How many pairs of pods and Services were interrupted. */
      pairs: z.number(),
    }),
  ),
  /** Policies that mean something else under Cilium, compared and not tried. Older files lack them. */
  policies: z
    .array(
      z.object({
        policy: z.string(),
        effect: z.enum(['opens', 'closes']),
        why: z.string(),
        connections: z.array(z.string()),
      }),
    )
    .default([]),
  /** What was different after the move: policies, DNS, host ports. */
  findings: z.array(z.object({ level: z.string(), title: z.string(), target: z.string(), detail: z.string() })),
  /** What the copy does not have. It is not tested. */
  notProved: z.array(z.string()),
})
export type Rehearsal = z.infer<typeof rehearsalSchema>

export const findingText = ({ title, target, detail }: Rehearsal['findings'][number]): string =>
  `${target} ${title}: ${detail}`.trim()

/**
 * Sorts the findings of a `verify` that passed on the copy. What never worked there is no difference, but was not tested.
 * `verify` calls that unknown, or warns of a pod that never had DNS.
 */
export function sortFindings(found: readonly Finding[]): { differences: Rehearsal['findings']; notProved: string[] } {
  const open = found.filter(({ level }) => level !== 'fine')
  const isDifference = ({ level, id }: Finding) => level !== 'unknown' && id !== 'dns'
  const kept = ({ level, title, target = '', detail }: Finding) => ({ level, title, target, detail })
  return {
    differences: open.filter(isDifference).map(kept),
    notProved: open.flatMap((one) => (isDifference(one) ? [] : findingText(kept(one)))),
  }
}

export const hasPassed = ({ stages }: Rehearsal): boolean => stages.every(({ problem }) => problem === null)

export const outlineOf = (plan: Plan, facts: Facts): Outline => ({
  runbook: plan.runbook,
  paramsDigest: digestOf(plan.params),
  inventoryDigest: plan.inventoryDigest,
  steps: plan.steps.filter((step) => mayChange(step) || isRollbackOnly(step)).map(({ stepId }) => stepId),
  nodes: Object.keys(facts.nodes).sort(),
  k3s: [...new Set(Object.values(facts.nodes).map(({ k3s }) => k3s.version))].sort(),
  policies: Object.fromEntries(
    facts.kube.policies.map(({ namespace, name, spec }) => [`${namespace}/${name}`, digestOf(spec)]),
  ),
})

/** What has changed since the rehearsal, one phrase each. */
export function changedSince(before: Outline, now: Outline): string[] {
  const names = new Set([...Object.keys(before.policies), ...Object.keys(now.policies)])
  const policies = [...names].filter((name) => before.policies[name] !== now.policies[name]).length
  const differs = (key: 'inventoryDigest' | 'steps' | 'nodes' | 'k3s') => digestOf(before[key]) !== digestOf(now[key])
  return [
    ...(differs('inventoryDigest') ? ['the inventory'] : []),
    ...(differs('nodes') ? ['the nodes'] : []),
    ...(differs('k3s') ? [`K3s (${before.k3s.join(', ')} then, ${now.k3s.join(', ')} now)`] : []),
    ...(policies > 0 ? [policies === 1 ? 'one NetworkPolicy' : `${policies} NetworkPolicies`] : []),
    ...(differs('steps') ? ['the steps of the plan'] : []),
  ]
}

const folderOf = (stateDir: string, cluster: string) => join(stateDir, cluster, 'rehearsals')

/** Saves it as `<stateDir>/<cluster>/rehearsals/<time>.json`. @returns the path without `.json` */
export async function saveRehearsal(stateDir: string, rehearsal: Rehearsal): Promise<string> {
  const folder = folderOf(stateDir, rehearsal.cluster)
  await makeFolder(folder)
  await ignoreInGit(join(stateDir, rehearsal.cluster))
  const path = join(folder, rehearsal.startedAt.replaceAll(/[-:]|\.\d+/g, ''))
  await writeDurably(`${path}.json`, `${JSON.stringify(rehearsal, null, 2)}\n`)
  return path
}

/** The newest rehearsal of the same runbook with the same parameters. null: there is none that can be read. */
export async function rehearsalOf(stateDir: string, { cluster, runbook, params }: Plan): Promise<Rehearsal | null> {
  const folder = folderOf(stateDir, cluster)
  const names = await readdir(folder).catch(() => [])
  for (const name of names
    .filter((one) => one.endsWith('.json'))
    .toSorted()
    .toReversed()) {
    const text = await readFile(join(folder, name), 'utf8').catch(() => '')
    const found = unlessThrown(() => rehearsalSchema.parse(parseJson(text)))
    if (found?.outline.runbook === runbook && found.outline.paramsDigest === digestOf(params)) return found
  }
  return null
}
