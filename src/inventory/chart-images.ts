import { spawnSync } from 'node:child_process'
import { parseDocument } from 'yaml'
import { z } from 'zod'
import { unlessThrown } from '../base/errors.ts'

const text = z.string().max(512).nullish()
const image = z.object({
  override: text,
  repository: text,
  suffix: text,
  tag: text,
  digest: text,
  genericDigest: text,
  useDigest: z.boolean().nullish(),
})
export type ImageValues = z.infer<typeof image>

/** The values of Cilium's chart that name the images of agent and operator. */
export const imageValuesSchema = z.object({
  image: image.optional(),
  operator: z.object({ image: image.optional() }).optional(),
})
export type ChartImages = z.infer<typeof imageValuesSchema>

/** Cilium's values.yaml has about 200 kB, and its files with the dashboards under 1 MB. */
const mostBytes = 2 * 1024 ** 2

/** The text of a file in a packed chart, or of all files of a folder. undefined: it can't be read. */
export function inPackedChart(packed: Uint8Array, path: string): string | undefined {
  const options = { input: packed, encoding: 'utf8', maxBuffer: mostBytes, timeout: 10_000 } as const
  const { status, stdout } = spawnSync('tar', ['-xzOf', '-', `cilium/${path}`], options)
  return status === 0 ? stdout : undefined
}

/** From the defaults of a packed chart. undefined: they can't be read. What is wrong with the chart is helm's to say. */
export const imagesOfChart = (packed: Uint8Array): ChartImages | undefined =>
  unlessThrown(() => imageValuesSchema.parse(parseDocument(inPackedChart(packed, 'values.yaml') ?? '').toJS()))
