import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { contentOf, type Get, type Web } from '../../access/web.ts'
import { FailedError, InputError } from '../../base/errors.ts'
import { type Downloads, downloadFile } from './file.ts'

// The addresses are those of K3s' own installer (get.k3s.io).
const channels = 'https://update.k3s.io/v1-release/channels'
const releases = 'https://github.com/k3s-io/k3s/releases/download'

const versionForm = /^v\d+\.\d+\.\d+(-rc\d+)?\+k3s\d+$/
const channelForm = /^(stable|latest|testing|v\d+\.\d+)$/

const next = 'Give --k3s a release from https://github.com/k3s-io/k3s/releases.'

export const isVersion = (text: string): boolean => versionForm.test(text)
export const isRelease = (text: string): boolean => isVersion(text) || channelForm.test(text)

/** @throws InputError unless the text is a version or a channel of K3s */
export function checkRelease(text: string): string {
  if (isRelease(text)) return text
  throw new InputError(`--k3s ${text}: expected a version such as v1.34.4+k3s1, or a channel: stable, latest, v1.34`, {
    next: 'For a file, add the folder of its images: --k3s FILE --images DIR',
  })
}

/** The version that a channel has now. A version is its own answer. */
export async function versionOf(web: Web, release: string): Promise<string> {
  if (isVersion(release)) return release
  const target = await web.redirectOf(`${channels}/${release}`)
  const found = target?.split('/').at(-1)?.replace(/%2B/i, '+') ?? ''
  if (isVersion(found)) return found
  throw new InputError(`K3s has no release channel ${release}`, { next })
}

/** The `k3s` program, and the archive of the images that K3s comes with. */
export async function downloadRelease(
  { web, folder, architecture, progress }: Downloads,
  version: string,
): Promise<{ binary: string; archive: string }> {
  const program = architecture === 'amd64' ? 'k3s' : `k3s-${architecture}`
  const images = `k3s-airgap-images-${architecture}.tar.zst`
  const pathOf = (name: string) => join(folder, 'k3s', version, name)
  const paths = { binary: pathOf(program), archive: pathOf(images) }
  if (existsSync(paths.binary) && existsSync(paths.archive)) return paths

  progress.say(`downloading K3s ${version} and its images`)
  const address = `${releases}/${encodeURIComponent(version)}`
  const answer = await web.get(`${address}/sha256sum-${architecture}.txt`, {}, [200, 404])
  const checksums = checksumsOf((await contentOf(answer)).toString('utf8'))
  if (answer.statusCode === 404) throw new InputError(`K3s has no release ${version}`, { next })
  for (const name of [program, images]) {
    const sha256 = checksums.get(name)
    if (sha256 === undefined) throw new FailedError(`${answer.url} has no checksum of ${name}`, { next })
    const get: Get = (...request) => web.get(`${address}/${name}`, ...request)
    await downloadFile({ name, path: pathOf(name), sha256, get }, progress)
  }
  return paths
}

/** Lines as `sha256sum` prints them. */
function checksumsOf(text: string): Map<string, string> {
  return new Map([...text.matchAll(/^([0-9a-f]{64}) [ *](\S+)$/gm)].map(([, sha256 = '', name = '']) => [name, sha256]))
}
