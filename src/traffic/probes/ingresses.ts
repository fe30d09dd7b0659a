/** Ingresses, each asked as a client does: with its host name, at its controller's address. */
import { request } from 'node:http'
import type { Duplex } from 'node:stream'
import { connect as connectTls } from 'node:tls'
import { z } from 'zod'
import type { KubeApi, KubeObject } from '../../access/kube/api.ts'
import type { Node } from '../../access/ssh/node.ts'
import { MigrateError } from '../../base/errors.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { TrafficPath } from './facts.ts'
import { pickVaried } from './pick.ts'
import { untilSettled } from './repeats.ts'
import { isExcluded, isExcludedStop } from './spared.ts'

export const mostIngressRequests = 64
const answerMs = 5_000
const tlsPort = 443
/** What a proxy says when it does not reach the application. */
const gatewayErrors = [502, 503, 504]

const backend = z.object({ service: z.object({ name: z.string() }).nullish() }).nullish()

const ingressSchema = z.object({
  metadata: z.object({ namespace: z.string(), name: z.string() }),
  spec: z.object({
    defaultBackend: backend,
    tls: z.array(z.unknown()).nullish(),
    rules: z
      .array(
        z.object({
          host: z.string().nullish(),
          http: z.object({ paths: z.array(z.object({ path: z.string().nullish(), backend })) }).nullish(),
        }),
      )
      .nullish(),
  }),
  status: z
    .object({
      loadBalancer: z.object({ ingress: z.array(z.object({ ip: z.string().nullish() })).nullish() }).nullish(),
    })
    .nullish(),
})

type Question = ReturnType<typeof questionsOf>[number]

/** One request for each rule, and one with TLS: without it, many controllers only redirect. */
function questionsOf(object: KubeObject, addresses: ReadonlySet<string>) {
  const ingress = ingressSchema.safeParse(object).data
  if (ingress === undefined) return []
  const { metadata, spec, status } = ingress
  const name = `${metadata.namespace}/${metadata.name}`
  const published = (status?.loadBalancer?.ingress ?? []).flatMap(({ ip }) => ip ?? []).sort()
  // A node asks only addresses of its own cluster, whatever an object says.
  const address = published.find((one) => addresses.has(one)) ?? null
  return (spec.rules?.length ? spec.rules : [{}]).flatMap((rule) => {
    const named = rule.host?.replace(/^\*/, 'cni-migrate') ?? ''
    const host = /^[a-z0-9.-]{1,253}$/.test(named) ? named : null
    // Some controllers take a regular expression here.
    const path = /^\/[\w/.~-]{0,200}/.exec(rule.http?.paths[0]?.path ?? '')?.[0] ?? '/'
    const service = (rule.http?.paths[0]?.backend ?? spec.defaultBackend)?.service?.name
    const place = `${host ?? '*'}${path}`
    return (spec.tls?.length ? [80, tlsPort] : [80]).map((port) => ({
      to: `ingress:${name}@${place}`,
      /** null: the Ingress has no address of this cluster. */
      address,
      port,
      /** null: the rule is for every host. */
      host,
      path,
      service: service && `${metadata.namespace}/${service}`,
      what: `${port === tlsPort ? 'https' : 'http'}://${place} of ${name}`,
    }))
  })
}

type Answer = Pick<TrafficPath, 'outcome' | 'status'>

function head(stream: Duplex, { address, port, host, path }: Question): Promise<Answer> {
  // Nothing secret is sent, and only the status is read. So any certificate will do, such as Traefik's own.
  const secure = { socket: stream, rejectUnauthorized: false, ...(host === null ? {} : { servername: host }) }
  const socket = port === tlsPort ? connectTls(secure) : stream
  const headers = { host: host ?? address ?? '', 'user-agent': 'cni-migrate' }
  return new Promise((resolve) => {
    request({ method: 'HEAD', path, headers, createConnection: () => socket }, ({ statusCode: status = 0 }) =>
      resolve({ outcome: gatewayErrors.includes(status) ? 'other' : 'ok', status }),
    )
      .on('error', () => resolve({ outcome: 'reset' }))
      .end()
  })
}

/** Through the node's SSH connection, so it works where the operator's machine reaches nothing else. */
async function ask(node: Node, question: Question): Promise<Answer> {
  if (question.address === null) return { outcome: 'unreachable' }
  const opening = node.connect(question.address, question.port)
  const late = Promise.withResolvers<Answer>()
  const timer = setTimeout(() => late.resolve({ outcome: 'timeout' }), answerMs)
  try {
    const answer = opening.then((stream) => {
      stream.on('error', () => {})
      return head(stream, question)
    })
    return await Promise.race([answer, late.promise])
  } catch (error) {
    if (error instanceof MigrateError) return { outcome: /refused/i.test(error.message) ? 'refused' : 'unreachable' }
    throw error
  } finally {
    clearTimeout(timer)
    opening.then(
      (stream) => stream.destroy(),
      () => {},
    )
  }
}

/**
 * Sends a HEAD request from this node for each rule of each Ingress, all at the same time. One that times out is not sent again:
 * TCP has repeated it, and each takes one of the few channels of the SSH connection.
 */
export async function tryIngresses(node: Node, kube: KubeApi, facts: Facts): Promise<TrafficPath[]> {
  const { nodes, services } = facts.kube
  const addresses = new Set([...nodes.map((one) => one.internalIp), ...services.flatMap((one) => one.addresses ?? [])])
  const objects = await kube.list({ apiVersion: 'networking.k8s.io/v1', kind: 'Ingress' })
  const questions = objects.flatMap((object) =>
    questionsOf(object, addresses).flatMap((one) => {
      const { namespace = '', name } = object.metadata
      const controller = { to: `load-balancer:${one.address}`, port: one.port }
      if (isExcludedStop(facts, { namespace }) || isExcluded(facts, controller)) return []
      return { ...one, id: one.what, traits: [namespace, `${namespace}/${name}`] }
    }),
  )
  return Promise.all(
    pickVaried(questions, mostIngressRequests).map(async (question): Promise<TrafficPath> => {
      const { to, what, address, port, service } = question
      const from = { from: `node:${node.name}`, fromNode: node.name }
      return {
        kind: 'ingress',
        ...from,
        to,
        what,
        address,
        port,
        ...(service && { service }),
        ...(await untilSettled(
          () => ask(node, question),
          ({ outcome }) => outcome === 'ok' || outcome === 'timeout',
        )),
      }
    }),
  )
}
