import { z } from 'zod'
import { type Answer, contentOf, type Get, parseAnswer, type Web } from '../../access/web.ts'
import { FailedError } from '../../base/errors.ts'
import { parseJson } from '../../base/nesting.ts'

/** Asks for `manifests/REFERENCE` or `blobs/DIGEST` of one repository. */
export type Repository = (path: string, ...request: Parameters<Get>) => Promise<Answer>

/**
 * A repository of an image registry (github.com/opencontainers/distribution-spec), without a login.
 * @param name with its registry: `quay.io/cilium/cilium`
 */
export function openRepository(web: Web, name: string): Repository {
  const [registry = '', ...path] = name.split('/')
  const host = registry === 'docker.io' ? 'registry-1.docker.io' : registry
  let authorization = {}
  return async (what, headers, expected = [200]) => {
    const url = `https://${host}/v2/${path.join('/')}/${what}`
    const answer = await web.get(url, { ...headers, ...authorization }, [...expected, 401])
    if (answer.statusCode !== 401) return answer
    // The first request, or the last token has expired.
    await answer.body.dump()
    authorization = { authorization: `Bearer ${await tokenFor(web, answer)}` }
    return await web.get(url, { ...headers, ...authorization }, expected)
  }
}

const tokens = z.union([
  z.object({ token: z.string() }).transform(({ token }) => token),
  z.object({ access_token: z.string() }).transform((answer) => answer.access_token),
])

/** A token for anyone, from where the registry sends us (distribution.github.io/distribution/spec/auth/token). */
async function tokenFor(web: Web, { url, headers }: Answer): Promise<string> {
  const challenge = String(headers['www-authenticate'])
  const { realm, ...scope } = Object.fromEntries(
    [...challenge.matchAll(/(\w+)="([^"]*)"/g)].map(([, key, value]) => [key, value]),
  )
  if (!/^bearer /i.test(challenge) || realm === undefined || !URL.canParse(realm)) {
    throw new FailedError(`${url} needs a login`, { next: 'Name a registry that needs none: --mirror HOST=URL' })
  }
  const address = new URL(realm)
  for (const [key, value] of Object.entries(scope)) address.searchParams.set(key, String(value))
  const answer = await web.get(address.href)
  const content = await contentOf(answer)
  return parseAnswer(answer, tokens, () => parseJson(content.toString('utf8')))
}
