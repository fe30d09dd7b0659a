import { z } from 'zod'
import { kubeSchema } from '../access/kube/facts.ts'
import { InputError } from '../base/errors.ts'
import { untilFirstIssue } from '../base/nesting.ts'
import { balancersSchema } from '../changes/load-balancer/facts.ts'
import { poolAnswersSchema } from '../changes/load-balancer/pool-answers.ts'
import { jobImagesSchema } from '../changes/release/job-image.ts'
import { repositorySchema } from '../changes/release/repository.ts'
import { sealsSchema } from '../changes/release/seals.ts'
import { installationSchema } from '../cluster/cilium/installation.ts'
import { obstaclesSchema } from '../cluster/pods/obstacles.ts'
import { chartSchema } from '../cluster/values/chart-facts.ts'
import { neededSchema } from '../cluster/values/chart-objects.ts'
import { refuseLaterFormat, refuseOtherKind } from '../engine/formats.ts'
import { parsedJson } from '../engine/json.ts'
import type { Facts } from '../model/facts/facts.ts'
import { writesSchema } from '../moves/writes/facts.ts'
import { moveStartSchema } from '../rollback/drift/move-start.ts'
import { stuckSchema } from '../rollback/recovery/stuck/facts.ts'
import { flowsSchema } from '../traffic/flows/facts.ts'
import { sinceBaselineSchema } from '../traffic/judge/baseline.ts'
import {
  datagramsSchema,
  egressSchema,
  exposedPortsSchema,
  pathsSchema,
  probedSchema,
  reachabilitySchema,
  trafficPathSchema,
} from '../traffic/probes/facts.ts'
import { firewalledPortsSchema } from '../traffic/probes/firewalled-ports.ts'
import { nodeFactsSchema } from './families.ts'
import { operatorSchema } from './operator.ts'

/** Everything known about a cluster at one time, as `migrate plan --facts FILE` reads it. */
export const factsSchema = z.object({
  format: z.literal(1),
  cluster: z.string(),
  readAt: z.string(),
  nodes: z.record(z.string(), nodeFactsSchema),
  /** Nodes that did not answer, with the reason, in a run that can go on without them. */
  silent: z.record(z.string(), z.string()).exactOptional(),
  accepted: z.array(z.string()).exactOptional(),
  unprobed: z.object({ namespaces: z.array(z.string()), ports: z.array(z.number()) }).exactOptional(),
  hasPool: z.literal(true).exactOptional(),
  answers: z.record(z.string(), z.record(z.string(), parsedJson)).exactOptional(),
  answersFor: z.string().exactOptional(),
  kube: kubeSchema,
  /** null until it is read. */
  reachability: reachabilitySchema.nullable(),
  /** Absent if nothing on the operator's machine is used. */
  operator: operatorSchema.exactOptional(),
  /** This and all that follow are absent until they are read. */
  obstacles: obstaclesSchema.exactOptional(),
  paths: pathsSchema.exactOptional(),
  entrances: exposedPortsSchema.exactOptional(),
  doors: firewalledPortsSchema.exactOptional(),
  ways: z.array(trafficPathSchema).exactOptional(),
  datagrams: z.array(datagramsSchema).exactOptional(),
  exits: z.array(egressSchema).exactOptional(),
  ended: z.array(z.string()).exactOptional(),
  probed: probedSchema.nullable().exactOptional(),
  stuck: stuckSchema.exactOptional(),
  chart: chartSchema.exactOptional(),
  needed: neededSchema.exactOptional(),
  installation: installationSchema.exactOptional(),
  balancers: balancersSchema.exactOptional(),
  repository: repositorySchema.exactOptional(),
  poolAnswers: poolAnswersSchema.exactOptional(),
  jobImages: jobImagesSchema.exactOptional(),
  seals: sealsSchema.exactOptional(),
  writes: writesSchema.exactOptional(),
  flows: flowsSchema.exactOptional(),
  formerFlows: flowsSchema.exactOptional(),
  baseline: sinceBaselineSchema.exactOptional(),
  moveStart: z.record(z.string(), moveStartSchema).exactOptional(),
}) satisfies z.ZodType<Facts>

/**
 * Facts from a file.
 * @param what for messages: "run X recorded (records/before.json)"
 * @throws InputError with the keys that are wrong
 */
export function parseFacts(value: unknown, what: string, next: string): Facts {
  refuseLaterFormat('facts', what, value)
  refuseOtherKind('facts', what, value, next)
  const parsed = factsSchema.safeParse(value, untilFirstIssue)
  if (parsed.success) return parsed.data
  const lines = parsed.error.issues.slice(0, 10).map((issue) => `${what}: ${issue.path.join('.')}: ${issue.message}`)
  throw new InputError(lines.join('\n'), { next })
}
