/** What a run of the gate leaves. The manual's figures and the product's "tested" are made from these files. */
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { z } from 'zod'
import { backendNames } from '../../src/cluster/flannel/network.ts'
import { buildSchema, buildsSchema, versionOf } from '../../test/slow/builds.ts'

/** Both end with a pool of addresses. `usual` begins with MetalLB, and has its own cluster and judges: see usual/. */
export const destinationNames = ['usual', 'from-servicelb'] as const
export type DestinationName = (typeof destinationNames)[number]

const figuresSchema = z
  .object({
    longestGapMs: z.int(),
    controlGapMs: z.int(),
    /** At the address of a LoadBalancer Service, if the plan announced a gap there. `longestGapMs` then leaves that path out. */
    addressGapMs: z.int(),
    openConnections: z.int(),
    /** The names of the paths whose open connections ended. */
    ended: z.array(z.string()),
    restartsOfAllAgents: z.int(),
    /** What `migrate` took for the part's steps, by its journal. */
    stepsMs: z.int(),
    /** Whether Cilium translated Services at the sockets of pods afterwards. */
    balancesInPods: z.boolean(),
    /** Connections through each node that opened on flannel, and still answered. */
    heldSinceFlannel: z.int(),
    forbiddenAttempts: z.int(),
    forbiddenThrough: z.int(),
    /** At ports that must stay closed. */
    knocks: z.int(),
    knocksThrough: z.int(),
    knocksThroughAccepted: z.int(),
    longestOpenNewPodMs: z.int(),
    /** Of all address families together. */
    cells: z.int(),
    cellsDiffering: z.int(),
    cellsUnnamed: z.int(),
    /** Between the trial and the end, summed over all comparisons. */
    cellsCompared: z.int(),
    cellsChanged: z.int(),
    cellsUnlisted: z.int(),
    frames: z.int(),
    framesWithPayload: z.int(),
    /** Pods that began on flannel, and ran through the upgrade. */
    movedPods: z.int(),
    /** From the power cut until all pods were ready again. */
    backAfterMs: z.int(),
    /** Of the usual cluster's application: the longest times without a success, and how often its open connection ended. */
    shop: z.object({ httpMs: z.int(), sqlMs: z.int(), pooledMs: z.int(), volumeMs: z.int(), pooledEnded: z.int() }),
    /** Of `cilium connectivity test`. `leftOut` has tests and single scenarios, by the reason. */
    connectivity: z.object({
      ran: z.array(z.string()),
      leftOut: z.record(z.string(), z.array(z.string())),
      excusedLogLines: z.array(z.string()),
    }),
  })
  .partial()
export type PartFigures = z.infer<typeof figuresSchema>

const partSchema = z.object({
  id: z.string(),
  title: z.string(),
  /** The stages that it ran. The first is `move`. */
  stages: z.array(z.string()),
  tookMs: z.int(),
  /** Empty: it passed. */
  problems: z.array(z.string()),
  figures: figuresSchema,
})
export type Part = z.infer<typeof partSchema>

const resultSchema = z.object({
  commit: z.string().regex(/^[0-9a-f]{8,40}$/, 'expected a commit, without changes on top'),
  /** Of `migrate`, at that commit. */
  release: z.string(),
  startedAt: z.iso.datetime(),
  tookMs: z.int(),
  passed: z.boolean(),
  builds: buildsSchema.extend({
    /** By file name. */
    sha256: z.record(z.string(), z.string()),
  }),
  machine: z.object({ linux: z.string(), cores: z.int() }),
  cluster: z.object({ backend: z.enum(backendNames), isDualStack: z.boolean(), servers: z.int(), agents: z.int() }),
  /** On flannel, in all namespaces. Only a whole gate has it, and only from 0.25.1 on. */
  workload: z.object({ pods: z.int(), policies: z.int(), newPodEveryMs: z.int() }).exactOptional(),
  /** Of a run that begins its probe when the move has finished, and has no rollback. */
  dayAfter: z.object({ nextCilium: buildSchema, hasFlux: z.boolean().exactOptional() }).exactOptional(),
  /** Of a run that ends with a pool. `leftOut`: what other runs do and this one does not. */
  destination: z.object({ name: z.enum(destinationNames), leftOut: z.array(z.string()) }).exactOptional(),
  /** All stages after the move together, if each came to its end. `ended`: as in a part. */
  stages: z
    .object({ restartsOfAllAgents: z.int(), seconds: z.int(), commitSeconds: z.int(), ended: z.array(z.string()) })
    .exactOptional(),
  parts: z.array(partSchema),
})
export type Result = z.infer<typeof resultSchema>

export function stagesSummed(parts: readonly Part[]): Pick<Result, 'stages'> {
  const commitMs = parts.find(({ id }) => id === 'commit')?.figures.stepsMs
  const all = parts.filter(({ id }) => id.startsWith('stage-')).map(({ figures }) => figures)
  if (
    commitMs === undefined ||
    all.length === 0 ||
    all.some((one) => one.stepsMs === undefined || one.restartsOfAllAgents === undefined)
  )
    return {}
  const sum = (key: 'restartsOfAllAgents' | 'stepsMs') => all.reduce((total, one) => total + (one[key] ?? 0), 0)
  return {
    stages: {
      restartsOfAllAgents: sum('restartsOfAllAgents'),
      seconds: Math.round(sum('stepsMs') / 1000),
      commitSeconds: Math.round(commitMs / 1000),
      ended: all.flatMap(({ ended = [] }) => ended),
    },
  }
}

export const resultsFolder = join(import.meta.dirname, 'results')

/** One file for each kind of cluster: a later run takes the place of an earlier one. */
export function fileNameOf(result: Result): string {
  const { builds, cluster, dayAfter, destination } = result
  const series = versionOf(builds.k3s).split('.', 2).join('.')
  const cilium = versionOf(builds.cilium)
  const families = cluster.isDualStack ? 'dual-stack' : 'ipv4'
  const later = dayAfter ? '_day-after' : ''
  const end = destination ? `_${destination.name}` : ''
  return `k3s-${series}_cilium-${cilium}_${cluster.backend}_${families}_${cluster.servers}${later}${end}.json`
}

export const readResults = (): Result[] =>
  readdirSync(resultsFolder)
    .filter((name) => name.endsWith('.json'))
    .sort()
    .map((name) => resultSchema.parse(JSON.parse(readFileSync(join(resultsFolder, name), 'utf8'))))
