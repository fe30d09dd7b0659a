import { gunzipSync } from 'node:zlib'
import { z } from 'zod'
import { FailedError } from '../../base/errors.ts'
import { yamlText } from '../../base/yaml-text.ts'
import type { KubeApi, KubeObject } from './api.ts'

/** The kind of object with which K3s asks for a release. */
export const helmChart = { apiVersion: 'helm.cattle.io/v1', kind: 'HelmChart' }

const secret = z.object({
  metadata: z.object({ labels: z.object({ version: z.coerce.number().int() }) }),
  data: z.object({ release: z.base64() }),
})
const record = z.object({
  chart: z.object({ metadata: z.object({ version: z.string() }) }),
  /** The values that were given at install. */
  config: z.record(z.string(), z.unknown()).nullish(),
})

/** A release contains its chart. Cilium's has a few hundred KiB. */
const maxBytes = 32 * 1024 ** 2

/**
 * A release that helm has installed; null: there is none of that name. helm stores each revision as JSON, gzipped, in base64, in a
 * Secret, whose values are in base64 again (helm's storage/driver/util.go).
 * @throws FailedError with the Secret's name when its content has another form
 */
export async function readHelmRelease(
  api: KubeApi,
  namespace: string,
  name: string,
): Promise<{ version: string; values: string } | null> {
  const labelSelector = `owner=helm,name=${name},status=deployed`
  const found = await api.list({ apiVersion: 'v1', kind: 'Secret' }, { namespace, labelSelector })
  const newest = found
    .map((object) => parsed(object, () => ({ object, revision: secret.parse(object).metadata.labels.version })))
    .toSorted((a, b) => b.revision - a.revision)[0]
  return newest === undefined ? null : parsed(newest.object, () => unpack(newest.object))
}

function unpack(object: KubeObject): { version: string; values: string } {
  const packed = Buffer.from(secret.parse(object).data.release, 'base64').toString('latin1')
  const text = gunzipSync(Buffer.from(packed, 'base64'), { maxOutputLength: maxBytes }).toString('utf8')
  const { chart, config } = record.parse(JSON.parse(text))
  // Flux appends `+DIGEST` to the version of a chart from an OCI repository.
  return { version: chart.metadata.version.replace(/\+.*/, ''), values: yamlText(config ?? {}) }
}

function parsed<T>({ metadata }: KubeObject, read: () => T): T {
  try {
    return read()
  } catch (error) {
    const why = error instanceof z.ZodError ? z.prettifyError(error) : error instanceof Error ? error.message : error
    throw new FailedError(
      `Secret ${metadata.namespace}/${metadata.name} is not a helm release that migrate can read: ${why}`,
      { next: 'compare with: helm history cilium -n kube-system' },
      error,
    )
  }
}
