import { z } from 'zod'
import { kubeSchema } from '../../access/kube/facts.ts'
import { InputError } from '../../base/errors.ts'
import { untilFirstIssue } from '../../base/nesting.ts'
import { refuseLaterFormat, refuseOtherKind } from '../../engine/formats.ts'
import { parsedJson } from '../../engine/records.ts'
import { agentSchema } from '../cilium/degraded.ts'
import { installationSchema } from '../cilium/installation.ts'
import { etcdSchema } from '../datastore/facts.ts'
import { moveStartSchema } from '../drift/move-start.ts'
import type { ClusterFamily, Facts, NodeFacts, NodeFamily } from '../facts/facts.ts'
import { flowsSchema } from '../flows/facts.ts'
import { guardsSchema } from '../guard/facts.ts'
import { cniSchema } from '../host/cni.ts'
import { firewallSchema } from '../host/firewall.ts'
import { hostSchema } from '../host/host.ts'
import { kernelSchema } from '../host/kernel.ts'
import { networkSchema } from '../host/network.ts'
import { upkeepSchema } from '../host/upkeep.ts'
import { handoverSchema } from '../in-place/facts.ts'
import { interfacesSchema } from '../in-place/interfaces.ts'
import { movedSchema } from '../in-place/moved-pods.ts'
import { sinceBaselineSchema } from '../judge/baseline.ts'
import { archivesSchema } from '../k3s/archives.ts'
import { containerdSchema } from '../k3s/containerd.ts'
import { k3sSchema } from '../k3s/facts.ts'
import { loginsSchema } from '../k3s/logins.ts'
import { manifestsSchema } from '../k3s/manifests.ts'
import { unitSchema } from '../k3s/unit.ts'
import { balancersSchema } from '../load-balancer/facts.ts'
import { poolAnswersSchema } from '../load-balancer/pool-answers.ts'
import { netfilterSchema } from '../netfilter/facts.ts'
import { containersSchema, imagesSchema, sandboxesSchema } from '../pods/containerd.ts'
import { obstaclesSchema } from '../pods/obstacles.ts'
import { endpointsSchema } from '../policies/endpoints.ts'
import { doorsSchema } from '../probes/doors.ts'
import {
  datagramsSchema,
  entrancesSchema,
  exitSchema,
  pathsSchema,
  probedSchema,
  reachabilitySchema,
  trafficPathSchema,
} from '../probes/facts.ts'
import { stuckSchema } from '../recovery/stuck/facts.ts'
import { jobImagesSchema } from '../release/job-image.ts'
import { repositorySchema } from '../release/repository.ts'
import { chartSchema } from '../values/chart/facts.ts'
import { neededSchema } from '../values/chart/objects.ts'
import { writesSchema } from '../writes/facts.ts'
import { operatorSchema } from './operator.ts'

/** One node's facts, by family. The compiler compares this schema with NodeFacts. */
export const nodeFactsSchema = z.object({
  name: z.string(),
  address: z.string(),
  host: hostSchema,
  unit: unitSchema,
  k3s: k3sSchema,
  etcd: etcdSchema,
  netfilter: netfilterSchema,
  network: networkSchema,
  cni: cniSchema,
  sandboxes: sandboxesSchema,
  images: imagesSchema,
  /** This and all that follow are absent in facts of an older version. */
  kernel: kernelSchema.exactOptional(),
  firewall: firewallSchema.exactOptional(),
  upkeep: upkeepSchema.exactOptional(),
  containers: containersSchema.exactOptional(),
  guards: guardsSchema.exactOptional(),
  endpoints: endpointsSchema.exactOptional(),
  handover: handoverSchema.exactOptional(),
  moved: movedSchema.exactOptional(),
  interfaces: interfacesSchema.exactOptional(),
  containerd: containerdSchema.exactOptional(),
  agent: agentSchema.exactOptional(),
  manifests: manifestsSchema.exactOptional(),
  logins: loginsSchema.exactOptional(),
  archives: archivesSchema.exactOptional(),
}) satisfies z.ZodType<NodeFacts>

/** The families that are read on each node. */
export const nodeFamilies: readonly NodeFamily[] = nodeFactsSchema.keyof().exclude(['name', 'address']).options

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
  entrances: entrancesSchema.exactOptional(),
  doors: doorsSchema.exactOptional(),
  ways: z.array(trafficPathSchema).exactOptional(),
  datagrams: z.array(datagramsSchema).exactOptional(),
  exits: z.array(exitSchema).exactOptional(),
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
  writes: writesSchema.exactOptional(),
  flows: flowsSchema.exactOptional(),
  baseline: sinceBaselineSchema.exactOptional(),
  moveStart: z.record(z.string(), moveStartSchema).exactOptional(),
}) satisfies z.ZodType<Facts>

/** The families that are read once for the whole cluster. */
export const clusterFamilies: readonly ClusterFamily[] = factsSchema
  .keyof()
  .exclude([
    'format',
    'cluster',
    'readAt',
    'nodes',
    'silent',
    'unprobed',
    'hasPool',
    'accepted',
    'answers',
    'answersFor',
    'ended',
    'chart',
    'repository',
    'poolAnswers',
    'jobImages',
    'flows',
    'baseline',
    'moveStart',
  ]).options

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
