import { spawnSync } from 'node:child_process'
import { parseDocument } from 'yaml'
import { z } from 'zod'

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

/** Cilium's values.yaml has about 200 kB. */
const mostBytes = 1024 ** 2

/** From the defaults of a packed chart. undefined: they can't be read. What is wrong with the chart is helm's to say. */
export function imagesOfChart(packed: Uint8Array): ChartImages | undefined {
  const options = { input: packed, encoding: 'utf8', maxBuffer: mostBytes, timeout: 10_000 } as const
  const { status, stdout } = spawnSync('tar', ['-xzOf', '-', 'cilium/values.yaml'], options)
  if (status !== 0) return undefined
  try {
    return imageValuesSchema.parse(parseDocument(stdout).toJS())
  } catch {
    return undefined
  }
}
