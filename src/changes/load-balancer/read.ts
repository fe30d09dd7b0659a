import { z } from 'zod'
import type { KindRef, KubeApi, KubeObject } from '../../access/kube/api.ts'
import { list } from '../../access/kube/policy-spec.ts'
import { listOf } from '../../access/kube/read.ts'
import { FailedError } from '../../base/errors.ts'
import {
  type Advertisement,
  advertisementSchema,
  type BalancedService,
  type Balancers,
  type MetalLb,
  type MetalLbPool,
  poolSchema,
} from './facts.ts'
import { keepersOf } from './keepers.ts'
import { ciliumOperator, cleanupFinalizer, kinds, markNames, marks, titleOf, writtenAnnotation } from './names.ts'
import { formerOf, isOff } from './switched.ts'

const text = z.string().nullish()
const anyObject = z.custom<KubeObject>()
const texts = list(z.string())

const serviceSchema = z.object({
  spec: z.object({ type: text, loadBalancerClass: text, loadBalancerIP: text }),
  status: z.object({ loadBalancer: z.object({ ingress: list(z.object({ ip: text })) }).nullish() }).nullish(),
})

const podTemplate = z.object({ spec: z.object({ containers: list(z.object({ image: text, args: texts })) }) })
const workloadSchema = z.object({ spec: z.object({ template: podTemplate.nullish() }).nullish() })
const bindingSchema = z.object({ subjects: list(z.object({ namespace: text })) })

const announcedSchema = z.object({ status: z.object({ serviceNamespace: text, serviceName: text }).nullish() })

function parsed<Value>(schema: z.ZodType<Value>, object: KubeObject, value: unknown = object): Value {
  const result = schema.safeParse(value)
  if (result.success) return result.data
  throw new FailedError(`${object.kind} ${object.metadata.name} has an unknown format`)
}

/** A kind that the cluster does not have is empty. */
const listed = (api: KubeApi, kind: KindRef, namespace?: string) => listOf(api, kind, anyObject, namespace)

export async function readServices(api: KubeApi): Promise<BalancedService[]> {
  return (await api.list(kinds.service)).flatMap((object) => {
    const { spec, status } = parsed(serviceSchema, object)
    if (spec.type !== 'LoadBalancer') return []
    const { namespace = '', name, labels = {}, annotations = {}, finalizers = [] } = object.metadata
    const asked = (key: string) => annotations[`metallb.io/${key}`] ?? annotations[`metallb.universe.tf/${key}`]
    const written = markNames.map((mark) => [mark, { labels, annotations }[marks[mark].place][marks[mark].key]])
    return {
      namespace,
      name,
      labels,
      class: spec.loadBalancerClass ?? null,
      addresses: (status?.loadBalancer?.ingress ?? []).flatMap(({ ip }) => ip || []),
      specAddress: spec.loadBalancerIP || null,
      asksForAddress: Boolean(asked('loadBalancerIPs')),
      asksForPool: Boolean(asked('address-pool')),
      sharedAs: asked('allow-shared-ip') || null,
      marks: Object.fromEntries(written.filter(([, value]) => value !== undefined)),
      hasCleanupFinalizer: finalizers.includes(cleanupFinalizer),
    }
  })
}

/** The Services that MetalLB's speakers announce now, as `namespace/name`. */
export async function readAnnounced(api: KubeApi): Promise<string[]> {
  const titles = (await listed(api, kinds.announced)).map((object) => {
    const { status } = parsed(announcedSchema, object)
    // A speaker creates the object first, and fills it in a moment later.
    return titleOf({ namespace: status?.serviceNamespace ?? '', name: status?.serviceName ?? object.metadata.name })
  })
  return [...new Set(titles)].sort()
}

/** The container of one of MetalLB's programs. Names and labels differ between its manifests and charts. */
function containerOf(object: KubeObject, program: 'speaker' | 'controller') {
  const containers = parsed(workloadSchema, object).spec?.template?.spec.containers ?? []
  return containers.find(({ image }) => new RegExp(`metallb[-/]${program}([:@]|$)`).test(image ?? ''))
}

function poolOf(object: KubeObject): MetalLbPool {
  const spec = Object(object.spec)
  return parsed(poolSchema, object, { ...spec, ...spec.serviceAllocation, ...object.metadata })
}

function advertisementOf(object: KubeObject): Advertisement {
  const spec = Object(object.spec)
  return parsed(advertisementSchema, object, {
    ...spec,
    name: object.metadata.name,
    isOff: isOff(object),
    pools: spec.ipAddressPools,
    poolSelectors: spec.ipAddressPoolSelectors,
    nodeSelectors: isOff(object) ? formerOf(object) : spec.nodeSelectors,
  })
}

/** Any tenant can run the speaker's image. Only an administrator can give its namespace MetalLB's rights in the cluster. */
async function readSpeakers(api: KubeApi): Promise<KubeObject[]> {
  const named = (await api.list(kinds.daemonSet)).filter((one) => containerOf(one, 'speaker'))
  if (named.length === 0) return []
  const namespaces = (await api.list(kinds.clusterRoleBinding))
    .filter(({ metadata }) => /metallb|speaker/.test(metadata.name))
    .flatMap((binding) => parsed(bindingSchema, binding).subjects.map(({ namespace }) => namespace))
  return named.filter(({ metadata }) => namespaces.includes(metadata.namespace))
}

async function readMetalLb(api: KubeApi): Promise<MetalLb | null> {
  const [speaker, second] = await readSpeakers(api)
  if (speaker === undefined) return null
  if (second !== undefined)
    throw new FailedError(`two DaemonSets run MetalLB's speaker: ${speaker.metadata.name} and ${second.metadata.name}`)
  const { namespace = '' } = speaker.metadata
  const [deployments, pools, advertisements, peers, announced] = await Promise.all([
    listed(api, kinds.deployment, namespace),
    listed(api, kinds.addressPool, namespace),
    listed(api, kinds.advertisement, namespace),
    listed(api, kinds.peer, namespace),
    readAnnounced(api),
  ])
  const controller = deployments.find((one) => containerOf(one, 'controller'))
  const args = containerOf(speaker, 'speaker')?.args.join(' ') ?? ''
  const stateOf = (object: KubeObject) => ({ name: object.metadata.name, isOff: isOff(object) })
  return {
    namespace,
    speaker: stateOf(speaker),
    controller: controller === undefined ? null : stateOf(controller),
    class: /-lb-class[= ](\S+)/.exec(args)?.[1] ?? null,
    ignoresExclusion: /-ignore-exclude-lb(=true)?( |$)/.test(args),
    hasPeers: peers.length > 0,
    pools: pools.map(poolOf),
    advertisements: advertisements.map(advertisementOf),
    announced,
    keepers: keepersOf([speaker, ...(controller ? [controller] : []), ...pools, ...advertisements]),
  }
}

const whoseAre = (objects: readonly KubeObject[]) =>
  objects.map(({ metadata }) => ({
    name: metadata.name,
    ours: metadata.annotations?.[writtenAnnotation] !== undefined,
  }))

export async function readBalancers(api: KubeApi): Promise<Balancers> {
  try {
    const [services, metalLb, pools, policies, deployments] = await Promise.all([
      readServices(api),
      readMetalLb(api),
      listed(api, kinds.pool).then((found) => (found.length > 0 ? found : listed(api, kinds.alphaPool))),
      listed(api, kinds.policy),
      listed(api, kinds.deployment, ciliumOperator.namespace),
    ])
    const isOperatorOff = deployments.some((one) => one.metadata.name === ciliumOperator.name && isOff(one))
    return { error: null, services, metalLb, pools: whoseAre(pools), policies: whoseAre(policies), isOperatorOff }
  } catch (error) {
    if (!(error instanceof FailedError)) throw error
    return { error: error.message, services: [], metalLb: null, pools: [], policies: [], isOperatorOff: false }
  }
}
