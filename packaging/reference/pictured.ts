/** The record of the run in the README's picture, and the caption that follows from it. packaging/picture.ts writes both files. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { z } from 'zod'
import { counted } from '../../src/report/table.ts'
import { buildsName, buildsSchema } from '../../test/slow/builds.ts'

export const pictureFile = join(import.meta.dirname, '../../docs/report.png')
export const picturedFile = join(import.meta.dirname, '../../docs/report.json')

const picturedSchema = z.strictObject({
  runId: z.string(),
  /** Of `migrate`, when the run began. */
  release: z.string(),
  builds: buildsSchema,
  nodes: z.int(),
  /** What the run's files can't say: the machine, and what was done to the cluster meanwhile. */
  circumstances: z.string(),
  pictureSha256: z.string(),
})
export type Pictured = z.infer<typeof picturedSchema>

export const readPictured = (): Pictured => picturedSchema.parse(JSON.parse(readFileSync(picturedFile, 'utf8')))

export const pictureWithCaption = ({ release, builds, nodes, circumstances }: Pictured): string =>
  `![The report of a run: how long it took, what was interrupted, and a timeline for each node](docs/report.png)

*[A run](docs/report.json) of \`migrate\` ${release} on ${counted(nodes, 'node')}, with ${buildsName(builds)}. ${circumstances}*
`
