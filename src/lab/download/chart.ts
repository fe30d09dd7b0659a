import { existsSync } from 'node:fs'
import { join } from 'node:path'
import semver from 'semver'
import { parse } from 'yaml'
import { z } from 'zod'
import { contentOf, type Get, parseAnswer } from '../../access/web.ts'
import { InputError, messageOf } from '../../base/errors.ts'
import { mustRun } from '../../base/program.ts'
import { ciliumImages } from '../../cluster/values/images.ts'
import { packedChart } from '../../inventory/load.ts'
import { asFileName, type Downloads, downloadFile } from './file.ts'
import { type Image, parseImage } from './image.ts'

/** The list of a Helm repository (helm.sh/docs/topics/chart_repository). */
const indexSchema = z.object({
  entries: z.object({
    cilium: z.array(z.object({ version: z.string(), urls: z.array(z.string()).min(1), digest: z.string() })),
  }),
})

/** Cilium's packed chart from a Helm repository. */
export async function downloadChart(
  { web, folder, progress }: Downloads,
  repository: string,
  version: string,
): Promise<string> {
  const name = `cilium-${version}.tgz`
  const path = join(folder, 'charts', asFileName(repository), name)
  if (existsSync(path)) return path
  progress.say(`downloading Cilium's chart ${version}`)
  const address = repository.replace(/\/*$/, '/')
  const answer = await web.get(`${address}index.yaml`)
  const content = await contentOf(answer)
  const { entries } = parseAnswer(answer, indexSchema, () => parse(content.toString('utf8')))
  const entry = entries.cilium.find((one) => one.version === version)
  if (entry === undefined) {
    throw new InputError(`${repository} has no chart of Cilium ${version}`, {
      next: 'Set cilium.version in the inventory to a released version.',
    })
  }
  const url = new URL(entry.urls[0] ?? '', address).href
  const get: Get = (...request) => web.get(url, ...request)
  await downloadFile({ name, path, sha256: entry.digest, get }, progress)
  return path
}

/** A packed chart of Cilium. */
export interface Chart {
  path: string
  version: string
  /** Those that its agents' containers ask for by default, by container. */
  capabilities: Readonly<Record<string, readonly string[]>>
  /** Of its agent and its operator, in this order. */
  images: readonly Image[]
}

const aboutSchema = z.object({
  name: z.literal('cilium'),
  // It becomes part of a path.
  version: z.string().refine((version) => semver.valid(version) === version, 'a version with three numbers'),
})
const valuesSchema = z.object({
  securityContext: z.object({ capabilities: z.record(z.string(), z.array(z.string())) }),
})

/** @throws InputError when the file is not a chart of Cilium */
export async function readChart(path: string): Promise<Chart> {
  const read = async (name: string): Promise<unknown> =>
    parse(await mustRun(['tar', '--extract', '--gzip', '--to-stdout', '--file', path, `cilium/${name}`]))
  try {
    const { version } = aboutSchema.parse(await read('Chart.yaml'))
    const { capabilities } = valuesSchema.parse(await read('values.yaml')).securityContext
    const images = ciliumImages({ version, values: {}, chart: packedChart(path) }).map(parseImage)
    return { path, version, capabilities, images }
  } catch (cause) {
    const why = cause instanceof z.ZodError ? z.prettifyError(cause) : messageOf(cause)
    throw new InputError(`${path} is not a packed chart of Cilium: ${why}`, {}, cause)
  }
}
