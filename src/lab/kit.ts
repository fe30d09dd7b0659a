import { existsSync, mkdirSync, readdirSync, readFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { isSea } from 'node:sea'
import { fileURLToPath } from 'node:url'
import { z } from 'zod'
import manifest from '../../package.json' with { type: 'json' }
import { InputError, MigrateError, messageOf } from '../base/errors.ts'
import { readWritten } from '../base/files/read.ts'
import { mustRun } from '../base/program.ts'
import { labDatastores } from './datastores.ts'
import { installMissing } from './host.ts'
import type { OwnFile } from './own-file.ts'
import type { RealK3s } from './real-k3s.ts'

/** kit.json (standin/README.md#kitjson). Paths are relative to its folder. */
const kitSchema = z.strictObject({
  /** What it is, after "with": shown wherever a result depends on it. */
  summary: z.string().min(1),
  /** Becomes /usr/local/bin/k3s. */
  program: z.string(),
  /** Becomes /usr/local/bin/curl, to answer for the chart's repository. */
  curl: z.string().exactOptional(),
  /** A folder that the nodes can read, as /usr/lib/migrate-lab/app. */
  shares: z.string(),
  /** Runs on this machine, and fills the folder that it is given. `packages`: of Debian, each with a file that it installs. */
  build: z
    .strictObject({ program: z.string(), packages: z.record(z.string().regex(/^[a-z0-9][-+.a-z0-9]+$/), z.string()) })
    .exactOptional(),
  /** The version of the Cilium that it brings. */
  cilium: z.string(),
  /** Whether that Cilium can take over running pods. */
  movesInPlace: z.boolean().exactOptional(),
  datastores: z.array(z.enum(labDatastores)).min(1),
  /** Flags of K3s that must keep their defaults. */
  fixedFlags: z.array(z.string()),
  /** Those of `lab break` that it obeys. */
  faults: z.array(z.string()),
  /** Those whose programs it has. */
  scenarios: z.array(z.string()),
})

/** A K3s in a folder, which needs no image archives and no chart: it brings what pods run, and its Cilium. */
export type Kit = z.infer<typeof kitSchema> & { folder: string }

/** What the nodes of a lab run as K3s. */
export type LabK3s = RealK3s | Kit

export type Abilities = Pick<Kit, 'summary' | 'datastores' | 'fixedFlags' | 'faults' | 'scenarios'>

export const releaseAbilities: Abilities = {
  summary: 'a release of K3s',
  datastores: [...labDatastores],
  fixedFlags: [],
  faults: [],
  scenarios: ['healthy'],
}

export const isKit = (k3s: object): k3s is Kit => 'folder' in k3s
export const abilitiesOf = (k3s: object): Abilities => (isKit(k3s) ? k3s : releaseAbilities)
export const archivesOf = (k3s: LabK3s): readonly string[] => (isKit(k3s) ? [] : k3s.archives)

const fileOf = (folder: string) => join(folder, 'kit.json')
export const hasKit = (folder: string): boolean => existsSync(fileOf(folder))

/** @returns it with absolute paths. @throws InputError when kit.json is wrong */
export function readKit(folder: string): Kit {
  if (isSea()) {
    throw new InputError(
      'the stand-in for K3s needs Node.js on the nodes, and the single executable cannot provide it',
      {
        next: 'Use --k3s stable, or the npm package.',
      },
    )
  }
  try {
    const kit = kitSchema.parse(JSON.parse(readWritten(fileOf(folder)).toString('utf8')))
    const paths = {
      program: resolve(folder, kit.program),
      shares: resolve(folder, kit.shares),
      ...(kit.curl && { curl: resolve(folder, kit.curl) }),
    }
    const missing = Object.entries(paths).find(([, path]) => !existsSync(path))
    if (missing !== undefined) throw new Error(`${missing[0]}: ${missing[1]} does not exist`)
    return { ...kit, ...paths, folder: resolve(folder) }
  } catch (cause) {
    if (cause instanceof MigrateError) throw cause
    const why = cause instanceof z.ZodError ? z.prettifyError(cause) : messageOf(cause)
    throw new InputError(
      `${fileOf(folder)}: ${why}`,
      { next: 'The keys of this file are described in the repository, in standin/README.md' },
      cause,
    )
  }
}

/** Runs the kit's build in `folder`, which it makes. @returns what that has made, as files of a node */
export async function buildKit(kit: Kit, folder: string, say: (line: string) => void): Promise<OwnFile[]> {
  if (kit.build === undefined) return []
  await installMissing(Object.entries(kit.build.packages), `${kit.summary} is built with them`, say)
  mkdirSync(folder)
  await mustRun([resolve(kit.folder, kit.build.program), folder])
  return readdirSync(folder).map((name) => ({
    path: `/usr/lib/migrate-lab/built/${name}`,
    content: readFileSync(join(folder, name)),
    mode: 0o755,
  }))
}

/** The kit that package.json names. undefined: it is not there, as in an installed program. */
export function projectKit(): Kit | undefined {
  if (isSea()) return undefined
  const folder = fileURLToPath(new URL(`../../${manifest.config.labKit}`, import.meta.url))
  return hasKit(folder) ? readKit(folder) : undefined
}
