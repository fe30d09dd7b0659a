import { createInterface } from 'node:readline'
import type { Readable } from 'node:stream'
import type { KubernetesObjectApi } from '@kubernetes/client-node'
import { type Dispatcher, errors, request } from 'undici'
import { FailedError, messageOf, unlessThrown } from '../../base/errors.ts'
import type { Node } from '../ssh/node.ts'
import { type KindRef, type KubeApi, type KubeObject, objectPath, type Write } from './api.ts'
import { ConnectionLostError, KubeError, KubeUnreachableError, LargeAnswerError, tolerating } from './errors.ts'
import { tunnel } from './tunnel.ts'

const origin = 'https://127.0.0.1'
/** For a whole answer: one that arrives byte by byte never idles. Watches have no end. */
const inTime = () => AbortSignal.timeout(60_000)
/** Objects in one answer: a large cluster's lists come in several. */
const pageSize = 500
/** For large objects, which the owner of any namespace can create. So many fit into an answer, whatever their size. */
const smallPageSize = 10
const mostObjects = 50_000
/** The client takes options by position. Those of list and delete begin with four that are not used here. */
const unset = [undefined, undefined, undefined, undefined] as const
const unknownKind = /Unrecognized API version and kind/

/** Turns the client's dates back into strings, as the API sent them. */
const plain = <T>(value: unknown): T => JSON.parse(JSON.stringify(value)) as T

interface Page {
  items?: KubeObject[]
  metadata?: { continue?: string; _continue?: string }
}

/** The API's answer. */
const answered = (value: unknown): KubeObject => fromModel(plain<KubeObject>(value))

/** Finds the API's own message in the error of a failed call. */
export function asKubeError(error: unknown, what: string): Error {
  if (error instanceof KubeError || error instanceof KubeUnreachableError) return error
  const { code, body, cause } = Object(error)
  if (typeof code === 'number') return refusal(what, code, body)
  if (error instanceof Error && unknownKind.test(error.message)) return new KubeError(404, `${what}: ${error.message}`)
  if (cause instanceof KubeUnreachableError) return cause
  const isLost = [error, cause].some((one) => one instanceof errors.SocketError)
  const why = messageOf(cause instanceof Error ? cause : error)
  return new (isLost ? ConnectionLostError : KubeUnreachableError)(`${what}: ${why}`)
}

/** @param body a Status object, or its JSON */
function refusal(what: string, code: number, body: unknown): KubeError {
  const { message } = Object(typeof body === 'string' ? safeJson(body) : body)
  return new KubeError(code, `${what}: ${typeof message === 'string' ? message : `HTTP ${code}`}`)
}

const safeJson = (text: string): unknown => unlessThrown(() => JSON.parse(text))

/** The library takes half a second and 60 MB to load. Loaded with the first call, it does so while the nodes are read. */
async function objectApi(dispatcher: Dispatcher): Promise<KubernetesObjectApi> {
  const { createConfiguration, KubernetesObjectApi, ServerConfiguration } = await import('@kubernetes/client-node')
  return new KubernetesObjectApi(
    createConfiguration({
      baseServer: new ServerConfiguration(origin, {}),
      authMethods: {
        default: {
          getName: () => 'client certificate over SSH',
          applySecurityAuthentication: (context) => {
            context.setDispatcher(dispatcher)
            context.setSignal(inTime())
          },
        },
      },
    }),
  )
}

/** The API of a cluster, through SSH to its servers. Connects with the first call. */
export function openKube(servers: readonly Node[]): KubeApi {
  const { dispatcher, rotate, close } = tunnel(servers)
  let loading: Promise<KubernetesObjectApi> | undefined
  const objects = () => {
    loading ??= objectApi(dispatcher)
    return loading
  }

  let rotations = 0
  const call = async <T>(what: string, run: () => Promise<T>): Promise<T> => {
    const rotationsBefore = rotations
    try {
      return await run()
    } catch (error) {
      const known = asKubeError(error, what)
      // The next call goes to another server: this one may accept connections and have no leader.
      const isOfServer = known instanceof KubeUnreachableError || (known instanceof KubeError && known.status >= 500)
      // Calls that fail together count once, or they would lead back to the same server.
      if (isOfServer && rotations === rotationsBefore) {
        rotations += 1
        rotate()
      }
      throw known
    }
  }
  /** For requests that may be carried out twice: the next server is asked when the connection to one is lost. */
  const repeatable = async <T>(what: string, run: () => Promise<T>): Promise<T> => {
    for (const _server of servers) {
      try {
        return await call(what, run)
      } catch (error) {
        if (!(error instanceof ConnectionLostError)) throw error
      }
    }
    return await call(what, run)
  }
  /** For subresources, which the client does not know. */
  const send = (what: string, method: 'PUT' | 'PATCH', path: string, content: object, type = 'application/json') =>
    call(what, async () => {
      const headers = { 'content-type': type }
      const sending = { dispatcher, method, headers, body: JSON.stringify(content), signal: inTime() }
      const { statusCode, body } = await request(origin + path, sending)
      const text = await body.text()
      if (statusCode !== 200) throw refusal(what, statusCode, text)
    })
  const write = async (verb: 'create' | 'replace', object: KubeObject, dryRun?: 'All') => {
    const what = `${verb} ${object.kind} ${object.metadata.name}`
    const model = toModel(plain<KubeObject>(object)) as never
    return answered(await call(what, async () => (await objects())[verb](model, undefined, dryRun)))
  }
  const header = (kind: KindRef, name: string, namespace?: string) => ({
    ...kind,
    metadata: { name, ...(namespace === undefined ? {} : { namespace }) },
  })
  const merge = async ({ kind, name, namespace, patch }: Omit<Write & { verb: 'patch' }, 'verb'>, dryRun?: 'All') => {
    const body = { ...patch, ...header(kind, name, namespace) } as KubeObject
    const metadata = { ...(patch as { metadata?: object }).metadata, ...body.metadata }
    const model = toModel({ ...body, metadata }) as never
    return answered(
      await repeatable(`patch ${kind.kind} ${name}`, async () =>
        (await objects()).patch(model, undefined, dryRun, undefined, undefined, 'application/merge-patch+json'),
      ),
    )
  }

  return {
    async list(kind, options = {}) {
      const what = `list ${kind.kind}`
      const { namespace, labelSelector, most = Number.POSITIVE_INFINITY } = options
      const found: KubeObject[] = []
      let next: string | undefined
      let size = pageSize
      for (let asked = 0; asked < mostObjects; asked += size) {
        const page = [...unset, labelSelector, size, next] as const
        const result = await tolerating(404, () =>
          repeatable(what, async () => (await objects()).list(kind.apiVersion, kind.kind, namespace, ...page)),
        ).catch((error: unknown) => {
          if (error instanceof LargeAnswerError && size > smallPageSize) return 'too large' as const
          throw error
        })
        if (result === null && options.mustBeServed) throw new KubeError(404, `${what}: the API does not serve it`)
        if (result === null) return []
        if (result === 'too large') {
          size = smallPageSize
          continue
        }
        const { items = [], metadata } = plain<Page>(result)
        for (const item of items) found.push(fromModel({ ...item, ...kind }))
        if (found.length >= most) return found
        // The client's models rename the field.
        next = metadata?._continue || metadata?.continue
        if (!next) return found
      }
      throw new FailedError(
        `${what}: the Kubernetes API sent ${found.length} objects, and has more, but migrate reads no more than that`,
      )
    },
    async get(kind, name, namespace) {
      const result = await tolerating(404, () =>
        repeatable(`get ${kind.kind} ${name}`, async () => (await objects()).read(header(kind, name, namespace))),
      )
      return result ? answered(result) : null
    },
    create: (object) => write('create', object),
    patch: (kind, name, namespace, patch) => merge({ kind, name, namespace, patch }),
    async dryRun(tried) {
      await (tried.verb === 'create' ? write('create', tried.object, 'All') : merge(tried, 'All'))
    },
    replace: (object) => write('replace', object),
    async delete(kind, name, namespace, options) {
      // With a body, the API ignores the query.
      const propagationPolicy = 'Background'
      const body = options && {
        propagationPolicy,
        gracePeriodSeconds: options.graceSeconds,
        preconditions: { uid: options.uid },
      }
      await tolerating(404, () =>
        repeatable(`delete ${kind.kind} ${name}`, async () =>
          (await objects()).delete(header(kind, name, namespace), ...unset, propagationPolicy, body),
        ),
      )
    },
    async finalize(namespace) {
      const place = { apiVersion: 'v1', plural: 'namespaces', namespace: null, name: namespace.metadata.name }
      await send(`finalize Namespace ${place.name}`, 'PUT', `${objectPath(place)}/finalize`, namespace)
    },
    async deleteNodeCondition(name, type) {
      const path = `${objectPath({ apiVersion: 'v1', plural: 'nodes', namespace: null, name })}/status`
      const patch = { status: { conditions: [{ type, $patch: 'delete' }] } }
      await send(
        `delete condition ${type} of Node ${name}`,
        'PATCH',
        path,
        patch,
        'application/strategic-merge-patch+json',
      )
    },
    async raw(path) {
      return await call(`GET ${path}`, async () => {
        const response = await request(origin + path, { dispatcher, signal: inTime() })
        return { status: response.statusCode, body: await response.body.text() }
      })
    },
    async *follow(path, { idleMs, signal }) {
      const what = `GET ${path}`
      const { statusCode, body } = await call(what, () =>
        request(origin + path, { dispatcher, bodyTimeout: idleMs, ...(signal ? { signal } : {}) }),
      )
      if (statusCode !== 200) throw refusal(what, statusCode, await body.text())
      try {
        for await (const line of lines(body)) yield safeJson(line)
      } catch (error) {
        throw asKubeError(error, what)
      }
    },
    close,
  }
}

/** The same API, but calls that change the cluster are refused. Planning uses only this. */
export function readOnlyKube(api: KubeApi): KubeApi {
  const refuse = (what: string) => () =>
    Promise.reject(
      new FailedError(`${what} would change the cluster, and was refused because this command only reads`, {
        next: 'this is a bug in migrate: please report it',
      }),
    )
  return {
    ...api,
    create: refuse('create'),
    patch: refuse('patch'),
    replace: refuse('replace'),
    delete: refuse('delete'),
    finalize: refuse('finalize'),
    deleteNodeCondition: refuse('deleting a condition'),
  }
}

/**
 * The lines of an answer, until it ends. A lost connection ends it too, because K3s ends its watches that way when it restarts.
 * @throws undici's error when no line came for too long, or when the signal was aborted
 */
export async function* lines(body: Readable): AsyncGenerator<string> {
  try {
    for await (const line of createInterface({ input: body })) if (line !== '') yield line
  } catch (error) {
    if (!(error instanceof errors.SocketError)) throw error
  }
}

/**
 * The client renames one field of the kinds used here: `from` in the ingress rules of a NetworkPolicy becomes `_from`. A policy
 * that lost this field would allow all traffic.
 */
function renamed<T>(object: T, name: string, newName: string): T {
  const { kind, spec } = Object(object)
  if (kind !== 'NetworkPolicy' || !Array.isArray(spec?.ingress)) return object
  const rename = ({ [name]: peers, ...rule }: Record<string, unknown>) =>
    peers === undefined ? rule : { ...rule, [newName]: peers }
  return { ...object, spec: { ...spec, ingress: spec.ingress.map(rename) } }
}

/** An object from the client's models, as the API has it. */
export const fromModel = <T>(object: T): T => renamed(object, '_from', 'from')

/** An object from the API, as the client's models have it. */
export const toModel = <T>(object: T): T => renamed(object, 'from', '_from')
