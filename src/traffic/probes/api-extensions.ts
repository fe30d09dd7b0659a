/** Aggregated APIs and admission webhooks: Services that the API server itself must reach. */
import { z } from 'zod'
import type { KubeApi } from '../../access/kube/api.ts'
import { KubeUnreachableError } from '../../access/kube/errors.ts'
import { kinds } from '../../changes/load-balancer/names.ts'
import { isOff } from '../../changes/load-balancer/switched.ts'
import type { TrafficPath } from './facts.ts'
import { compareText } from './pick.ts'
import { untilSettled } from './repeats.ts'

export interface Extension extends Pick<TrafficPath, 'what' | 'to' | 'port'> {
  kind: 'aggregated-api' | 'webhook'
  /** A GET of it makes the API server connect to the Service. */
  path: string
}

/** Of each kind. One that hangs takes 10 s, and eight are asked at a time. */
export const mostExtensions = 24

/** It becomes part of a path. */
const name = z.string().regex(/^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$/)
const service = z.object({ namespace: name, name, port: z.int().nullish() })
const apiService = z.object({ spec: z.object({ group: name, version: name, service }) })
const webhook = z.object({
  clientConfig: z.object({ service: service.nullish() }),
  rules: z.array(z.object({ apiGroups: z.array(z.string()).nullish() })).nullish(),
})
const configuration = z.object({ webhooks: z.array(webhook) })
type Webhook = z.infer<typeof webhook>

const isMetalLbs = ({ rules }: Webhook): boolean =>
  rules?.length ? rules.every(({ apiGroups }) => apiGroups?.join() === 'metallb.io') : false

/** MetalLB's webhook judges only its own kinds. Once a run has switched MetalLB off, it is meant to be down. */
async function inUse(kube: KubeApi, webhooks: readonly Webhook[]): Promise<Webhook[]> {
  const namespace = webhooks.find(isMetalLbs)?.clientConfig.service?.namespace
  const isSwitchedOff = namespace !== undefined && (await kube.list(kinds.deployment, { namespace })).some(isOff)
  return webhooks.filter((one) => !(isSwitchedOff && isMetalLbs(one)))
}

const destinationOf = ({ namespace, name, port }: z.infer<typeof service>) => ({
  to: `service:${namespace}/${name}`,
  port: port ?? 443,
})

/** Those with a Service. The others are served by the API server itself, or have a URL outside the cluster. */
export async function readExtensions(kube: KubeApi): Promise<Extension[]> {
  const admission = 'admissionregistration.k8s.io/v1'
  const [apis, ...configurations] = await Promise.all([
    kube.list({ apiVersion: 'apiregistration.k8s.io/v1', kind: 'APIService' }),
    kube.list({ apiVersion: admission, kind: 'ValidatingWebhookConfiguration' }),
    kube.list({ apiVersion: admission, kind: 'MutatingWebhookConfiguration' }),
  ])
  const aggregated = apis.flatMap((object): Extension[] => {
    const spec = apiService.safeParse(object).data?.spec
    if (spec === undefined) return []
    const what = `${spec.group}/${spec.version}`
    return [{ kind: 'aggregated-api', what, ...destinationOf(spec.service), path: `/apis/${what}` }]
  })
  const configured = configurations.flat().flatMap((object) => configuration.safeParse(object).data?.webhooks ?? [])
  const webhooks = (await inUse(kube, configured)).flatMap(({ clientConfig: { service } }): Extension[] => {
    if (!service) return []
    const { to, port } = destinationOf(service)
    // The API server's proxy connects as it does for admission. `/` calls no webhook.
    const path = `/api/v1/namespaces/${service.namespace}/services/https:${service.name}:${port}/proxy/`
    return [{ kind: 'webhook', what: `webhook ${service.namespace}/${service.name}`, to, port, path }]
  })
  return [aggregated, webhooks].flatMap((list) =>
    [...new Map(list.map((one) => [one.path, one])).values()]
      .toSorted((a, b) => compareText(a.path, b.path))
      .slice(0, mostExtensions),
  )
}

/** The API server's own error, as opposed to whatever a webhook says to a GET. */
const isStatus = (body: string): boolean => /"kind":\s*"Status"/.test(body) && /"status":\s*"Failure"/.test(body)

/** An attempt that times out has taken 10 s, in which TCP has repeated it. */
export const askExtension = (kube: KubeApi, extension: Extension): Promise<TrafficPath> =>
  untilSettled(
    () => askOnce(kube, extension),
    ({ outcome }) => outcome === 'ok' || outcome === 'timeout',
  )

async function askOnce(kube: KubeApi, { path, ...extension }: Extension): Promise<TrafficPath> {
  const tried = { ...extension, from: 'api-server', fromNode: null, address: null }
  try {
    const { status, body } = await kube.raw(path)
    // A webhook that is built on the API server's library refuses the request with such an error: 401, 403.
    const isProxyError = isStatus(body) && (status >= 500 || /"kind":\s*"(services|endpoints)"/.test(body))
    const isReached = extension.kind === 'webhook' ? !isProxyError : status === 200
    return { ...tried, outcome: isReached ? 'ok' : 'other', status }
  } catch (error) {
    // The API server waits longer for a Service than we wait for the API server.
    if (error instanceof KubeUnreachableError) return { ...tried, outcome: 'timeout' }
    throw error
  }
}
