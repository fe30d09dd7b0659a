/** The nodes' program, whose source is node-program/. A release carries both builds. A clone makes one when it is needed. */

import { createHash } from 'node:crypto'
import { existsSync, mkdirSync, mkdtempDisposableSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { getAsset, isSea } from 'node:sea'
import { fileURLToPath } from 'node:url'
import { gzipSync } from 'node:zlib'
import { FailedError, messageOf } from '../../base/errors.ts'
import { mustRun } from '../../base/program.ts'
import digests from './digests.json' with { type: 'json' }
import { cacheFolder, findGo, goVersion } from './toolchain.ts'

export const architectures = ['amd64', 'arm64'] as const
export type Architecture = (typeof architectures)[number]

/** The SHA-256 of each build. `npm run program` writes them. Every build from the same source has the same. */
export const programDigests: Readonly<Record<Architecture, string>> = digests

/** @param machine as `uname -m` prints it */
export const architectureOf = (machine: string): Architecture | undefined =>
  machine === 'x86_64' ? 'amd64' : ['aarch64', 'arm64'].includes(machine) ? 'arm64' : undefined

export const sourceFolder = (): string => fileURLToPath(new URL('../../../node-program', import.meta.url))

/** No setting of this machine may change the result. */
export const goEnvironment: NodeJS.ProcessEnv = {
  GOTOOLCHAIN: 'local',
  GOROOT: undefined,
  GOWORK: 'off',
  GOFLAGS: '-trimpath -buildvcs=false',
  GOEXPERIMENT: undefined,
  GOFIPS140: 'off',
  GOAMD64: 'v1',
  GOARM64: 'v8.0',
  CGO_ENABLED: '0',
}

export const cachedAt = (digest: string): string => join(cacheFolder(), `node-program-${digest}.gz`)

/** Builds the source as it is now, and keeps the result. @returns its SHA-256 */
export async function compile(architecture: Architecture, say: (line: string) => void): Promise<string> {
  const go = await findGo(say)
  using work = mkdtempDisposableSync(join(tmpdir(), 'node-program-'))
  const env = { ...goEnvironment, GOOS: 'linux', GOARCH: architecture }
  await mustRun([go, 'build', '-ldflags=-s -w -buildid=', '-o', join(work.path, 'built')], { cwd: sourceFolder(), env })
  const built = readFileSync(join(work.path, 'built'))
  const digest = createHash('sha256').update(built).digest('hex')
  const fresh = `${cachedAt(digest)}.${process.pid}`
  mkdirSync(dirname(fresh), { recursive: true })
  writeFileSync(fresh, gzipSync(built))
  renameSync(fresh, cachedAt(digest))
  return digest
}

async function find(architecture: Architecture, say: (line: string) => void): Promise<Uint8Array> {
  if (isSea()) return new Uint8Array(getAsset(architecture))
  const digest = programDigests[architecture]
  const found = [join(sourceFolder(), `builds/${digest}.gz`), cachedAt(digest)].find(existsSync)
  if (found !== undefined) return readFileSync(found)
  say(
    `building migrate's helper program for ${architecture} nodes. The build takes a minute or two, and happens only once`,
  )
  const built = await compile(architecture, say).catch((error: unknown) => {
    const next = `Let this machine reach Go's module proxy (HTTPS_PROXY, GOPROXY). Or install a released package of cni-migrate, which has the program`
    throw new FailedError(`migrate's helper program for the nodes can't be built: ${messageOf(error)}`, { next }, error)
  })
  if (built === digest) return readFileSync(cachedAt(digest))
  throw new FailedError(
    `migrate's helper program for the nodes was built with the SHA-256 ${built}, but must have ${digest}`,
    {
      next: `If you have changed node-program/, run: npm run program. Otherwise take go off the PATH, so that migrate downloads an unchanged ${goVersion}`,
    },
  )
}

/** Gives a build, packed with gzip. */
export type Builds = (architecture: Architecture) => Promise<Uint8Array>

export function openBuilds(say: (line: string) => void): Builds {
  const begun = new Map<Architecture, Promise<Uint8Array>>()
  return (architecture) => begun.getOrInsertComputed(architecture, () => find(architecture, say))
}
