/** The one release of Go that builds the nodes' program. Another would give other digests. */

import { createHash } from 'node:crypto'
import { existsSync, mkdirSync, mkdtempDisposableSync, renameSync, writeFileSync } from 'node:fs'
import { homedir } from 'node:os'
import { dirname, join } from 'node:path'
import { FailedError } from '../../base/errors.ts'
import { run } from '../../base/program.ts'

export const goVersion = 'go1.27.5'

/** As sum.golang.org has them. */
const checksums: Readonly<Record<string, string>> = {
  'linux-amd64': 'h1:sPYjVmg/vHAi/rEghTfQ5CSKqd8QbAv6L5gH4KGPkms=',
  'linux-arm64': 'h1:xqtd9UKflCdYzddKKf91/hK230lMTqlPHPimV/aLMlw=',
  'darwin-amd64': 'h1:QBZ6w21NZxef3TkMfbB+vF799e3Rq0iI3twXV9Ui4Eo=',
  'darwin-arm64': 'h1:lzJSUcInRHz3UJUZFGddVfUJn/VesQucC8a2Kn2gl8E=',
}

export const cacheFolder = (): string => join(process.env.XDG_CACHE_HOME || join(homedir(), '.cache'), 'cni-migrate')

const sha256 = (bytes: Uint8Array | string) => createHash('sha256').update(bytes)

/** Go's checksum of a module: golang.org/x/mod/sumdb/dirhash */
function checksumOf(files: Readonly<Record<string, Uint8Array>>): string {
  const sorted = Object.entries(files).sort(([a], [b]) => Buffer.compare(Buffer.from(a), Buffer.from(b)))
  return `h1:${sha256(sorted.map(([name, bytes]) => `${sha256(bytes).digest('hex')}  ${name}\n`).join('')).digest('base64')}`
}

/** Writes nothing unless the archive has this checksum. */
export async function unpack(zip: Uint8Array, checksum: string, into: string): Promise<void> {
  const { unzipSync } = await import('fflate')
  let leftBytes = 1024 ** 3
  const fits = ({ originalSize }: { originalSize: number }) => {
    leftBytes -= originalSize
    return leftBytes > 0
  }
  const files = unzipSync(zip, { filter: fits })
  if (checksumOf(files) !== checksum) throw new FailedError(`the download of ${goVersion} has a wrong checksum`)
  mkdirSync(dirname(into), { recursive: true })
  using fresh = mkdtempDisposableSync(`${into}.`)
  for (const [name, bytes] of Object.entries(files)) {
    const path = name.replace(/^[^@]*@[^/]*\//, '')
    mkdirSync(dirname(join(fresh.path, path)), { recursive: true })
    writeFileSync(join(fresh.path, path), bytes, { mode: /^(bin|pkg\/tool)\//.test(path) ? 0o755 : 0o644 })
  }
  // Another process may have been faster.
  if (!existsSync(into)) renameSync(fresh.path, into)
}

async function download(into: string): Promise<void> {
  const platform = `${process.platform}-${process.arch === 'x64' ? 'amd64' : process.arch}`
  const checksum = checksums[platform]
  if (checksum === undefined) throw new FailedError(`migrate knows no download of ${goVersion} for ${platform}`)
  const [named = 'https://proxy.golang.org'] = (process.env.GOPROXY ?? '').match(/https?:\/\/[^,|]+/) ?? []
  const proxy = new URL(named)
  const { contentOf, openWeb } = await import('../web.ts')
  await using web = openWeb(new Map([['proxy.golang.org', proxy]]))
  const answer = await web.get(`https://proxy.golang.org/golang.org/toolchain/@v/v0.0.1-${goVersion}.${platform}.zip`)
  await unpack(await contentOf(answer, 128), checksum, into)
}

/** @returns the path of that release's `go`. One of 1.21 or later on the PATH is it, or fetches it. Otherwise it is downloaded */
export async function findGo(say: (line: string) => void): Promise<string> {
  const folder = join(cacheFolder(), goVersion)
  if (!existsSync(folder)) {
    const { stdout } = await run(['go', 'env', 'GOVERSION', 'GOROOT'], { cwd: '/', env: { GOTOOLCHAIN: goVersion } })
    const [version, root = ''] = stdout.split('\n')
    if (version === goVersion) return join(root, 'bin/go')
    say(`downloading ${goVersion} from Go's module proxy into ${folder}`)
    await download(folder)
  }
  return join(folder, 'bin/go')
}
