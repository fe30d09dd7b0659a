import { type Dispatcher, EnvHttpProxyAgent, interceptors, request } from 'undici'
import type { z } from 'zod'
import { FailedError, messageOf } from '../base/errors.ts'

/** Addresses that are used in place of `https://HOST`, by host. */
export type Mirrors = ReadonlyMap<string, URL>

type Headers = Readonly<Record<string, string>>
export type Answer = Pick<Dispatcher.ResponseData, 'statusCode' | 'headers' | 'body'> & { url: string }

/**
 * Asks for one thing. Follows redirects.
 * @param expected statuses of the answer that are no error. Default: 200
 * @throws TransientError when the next try may succeed, else FailedError
 */
export type Get = (headers?: Headers, expected?: readonly number[]) => Promise<Answer>

/** HTTPS, through the proxy that HTTPS_PROXY and NO_PROXY name, as curl does. */
export interface Web extends AsyncDisposable {
  get(url: string, ...request: Parameters<Get>): Promise<Answer>
  /** Where an address redirects to. null: nowhere. */
  redirectOf(url: string): Promise<string | null>
}

/** No connection, a broken one, or a server in trouble. */
export class TransientError extends FailedError {}

const next = 'Check the network and HTTPS_PROXY, or add --mirror HOST=URL.'

export function openWeb(mirrors: Mirrors): Web {
  const timeouts = { connect: { timeout: 20_000 }, headersTimeout: 60_000, bodyTimeout: 60_000 }
  const direct = new EnvHttpProxyAgent(timeouts).compose(throughMirrors(mirrors))
  const following = direct.compose(interceptors.redirect({ maxRedirections: 5 }))

  async function ask(dispatcher: Dispatcher, url: string, headers: Headers, expected: readonly number[]) {
    const answer = await request(url, { dispatcher, headers }).catch((cause: unknown) => {
      throw cause instanceof FailedError ? cause : brokenConnection(url, cause)
    })
    if (expected.includes(answer.statusCode)) return { ...answer, url }
    await answer.body.dump()
    const message = `${url} answered with HTTP ${answer.statusCode}`
    if (answer.statusCode >= 500 || answer.statusCode === 429) throw new TransientError(message, { next })
    throw new FailedError(message, { next })
  }

  return {
    get: (url, headers = {}, expected = [200]) => ask(following, url, headers, expected),
    async redirectOf(url) {
      const { headers, body } = await ask(direct, url, {}, [200, 301, 302, 303, 307, 308, 404])
      await body.dump()
      return typeof headers.location === 'string' ? new URL(headers.location, url).href : null
    },
    [Symbol.asyncDispose]: () => direct.destroy(),
  }
}

/** Also for redirects: they may lead to a host that has a mirror, and must not lead to plain http. */
function throughMirrors(mirrors: Mirrors): Dispatcher.DispatchInterceptor {
  const named = new Set([...mirrors.values()].map(({ origin }) => origin))
  return (dispatch) => (options, handler) => {
    const { origin, protocol, pathname, search } = mirrored(new URL(options.path, options.origin), mirrors)
    if (protocol !== 'https:' && !named.has(origin)) {
      throw new FailedError(`${origin} is refused, because it does not use https`, {
        next: 'Only a server that you name with --mirror may use http.',
      })
    }
    return dispatch({ ...options, origin, path: pathname + search }, handler)
  }
}

/**
 * The address at the mirror. As with an `endpoint` in K3s' registries.yaml, the path of a registry's mirror replaces `/v2`
 * (docs.k3s.io/installation/private-registry).
 */
export function mirrored(url: URL, mirrors: Mirrors): URL {
  const mirror = mirrors.get(url.host)
  if (mirror === undefined) return url
  const folder = mirror.pathname.replace(/\/$/, '')
  const path = folder === '' ? url.pathname : url.pathname.replace(/^\/v2(?=\/)/, '')
  return new URL(mirror.origin + folder + path + url.search)
}

function brokenConnection(url: string, cause: unknown): TransientError {
  // The error for several addresses of one host has no message.
  const reason = messageOf(cause) || String(Reflect.get(Object(cause), 'code'))
  return new TransientError(`${url} cannot be reached: ${reason}`, { next }, cause)
}

/** The body of an answer, piece by piece. @throws TransientError when the connection breaks */
export async function* piecesOf({ url, body }: Answer): AsyncGenerator<Buffer> {
  try {
    yield* body
  } catch (cause) {
    throw brokenConnection(url, cause)
  }
}

/** A whole body. */
export async function contentOf(answer: Answer, maxMib = 64): Promise<Buffer> {
  const pieces: Buffer[] = []
  let bytes = 0
  for await (const piece of piecesOf(answer)) {
    bytes += piece.length
    if (bytes > maxMib * 1024 ** 2) throw new FailedError(`${answer.url} answered with more than ${maxMib} MiB`)
    pieces.push(piece)
  }
  return Buffer.concat(pieces)
}

/** @throws FailedError when the content has another form, as the login page of a network has */
export function parseAnswer<T>({ url }: Answer, schema: z.ZodType<T>, parse: () => unknown): T {
  try {
    return schema.parse(parse())
  } catch (cause) {
    throw new FailedError(`${url} answered with something unexpected`, { next }, cause)
  }
}
