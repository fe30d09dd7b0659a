/** The logins that the kubelet would use for Cilium's images. `crictl pull` knows only those of K3s' registries.yaml. */
import { z } from 'zod'
import type { KubeApi } from '../../access/kube/api.ts'
import { declareSecret } from '../../access/ssh/secrets.ts'
import { unlessThrown } from '../../base/errors.ts'
import { parseJson } from '../../base/nesting.ts'
import type { CiliumSettings } from '../../inventory/schema.ts'

export interface Login {
  /** `registry.example.org`, `*.example.org:5000/team` */
  registry: string
  /** `user:password` in base64. */
  auth: string
}

const references = z.array(z.object({ name: z.string().regex(/^[a-z0-9][a-z0-9.-]{0,252}$/) }))
const secretSchema = z.object({ data: z.record(z.string(), z.string()) })
const text = z.string().optional()
const entries = z.record(z.string().max(256), z.object({ auth: text, username: text, password: text }))
/** .dockerconfigjson, or the older .dockercfg. */
const configSchema = z.union([z.object({ auths: entries }).transform(({ auths }) => auths), entries])

function loginsIn(secret: unknown): Login[] {
  const { data } = secretSchema.parse(secret)
  const config = Buffer.from(data['.dockerconfigjson'] ?? data['.dockercfg'] ?? '', 'base64').toString()
  return Object.entries(configSchema.parse(parseJson(config))).flatMap(([address, { auth, username, password }]) => {
    const login = auth ? Buffer.from(auth, 'base64').toString() : username && `${username}:${password ?? ''}`
    if (!login) return []
    declareSecret(login)
    const registry = address
      .replace(/^https?:\/\//, '')
      .replace(/\/(v[12]\/?)?$/, '')
      .replace(/^(index|registry-1)\.docker\.io\b/, 'docker.io')
    return { registry, auth: Buffer.from(login).toString('base64') }
  })
}

/** From the Secrets of `imagePullSecrets`. Like the kubelet, it goes on without one that is missing or broken. */
export async function readLogins(
  kube: Pick<KubeApi, 'get'>,
  { values, wanted }: Pick<CiliumSettings, 'values' | 'wanted'>,
  say: (line: string) => void,
): Promise<Login[]> {
  const named = references.safeParse(values.imagePullSecrets ?? wanted?.values.imagePullSecrets).data ?? []
  const all: Login[] = []
  for (const { name } of named) {
    const secret = await kube.get({ apiVersion: 'v1', kind: 'Secret' }, name, 'kube-system')
    const logins = unlessThrown(() => loginsIn(secret)) ?? []
    if (logins.length === 0)
      say(`imagePullSecrets: the Secret kube-system/${name} ${secret === null ? 'does not exist' : 'has no login'}`)
    all.push(...logins)
  }
  return all
}

/** Those for this image, the most exact first (kubernetes.io/docs/concepts/containers/images#config-json). */
export function loginsFor(logins: readonly Login[], image: string): Login[] {
  const fits = ({ registry }: Login) => {
    const [host = '', ...path] = registry.split('/').map((part) => part.replaceAll(/[^\w*-]/g, '\\$&'))
    return new RegExp(`^${host.replaceAll(/\*+/g, '[^./:]*')}/${path.join('/').replaceAll('*', '\\*')}`).test(image)
  }
  return logins.filter(fits).toSorted((a, b) => b.registry.length - a.registry.length)
}
