import { existsSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { z } from 'zod'
import { contentOf, type Get, parseAnswer } from '../../access/web.ts'
import { FailedError } from '../../base/errors.ts'
import { parseJson } from '../../base/nesting.ts'
import { mustRun } from '../../base/program.ts'
import { sha256 } from '../../engine/json.ts'
import { type Architecture, asFileName, type Downloads, downloadFile, wrongChecksum } from './file.ts'
import { openRepository, type Repository } from './registry.ts'

export interface Image {
  /** With its registry: `quay.io/cilium/cilium`. */
  repository: string
  tag: string
  /** `sha256:...`: what the tag must mean. Absent: whatever it means now. */
  digest?: string
}

export function parseImage(name: string): Image {
  const [, repository = '', tag, digest] = /^(.+?)(?::([^:/@]+))?(?:@(.+))?$/.exec(name) ?? []
  // An archive names its image by a tag.
  return { repository, tag: tag ?? digest?.slice(-12) ?? 'latest', ...(digest && { digest }) }
}

const digest = z.string().regex(/^sha256:[0-9a-f]{64}$/)
const blob = z.object({ digest })
const platform = z
  .object({ os: z.string(), architecture: z.string() })
  .transform(({ os, architecture }) => `${os}/${architecture}`)
/** A list with an image for each platform, or one image (github.com/opencontainers/image-spec). */
const manifestSchema = z.union([
  z.object({ manifests: z.array(z.object({ digest, platform: platform.optional() })) }),
  z.object({ config: blob, layers: z.array(blob) }),
])

const accept = [
  'application/vnd.oci.image.index.v1+json',
  'application/vnd.oci.image.manifest.v1+json',
  'application/vnd.docker.distribution.manifest.list.v2+json',
  'application/vnd.docker.distribution.manifest.v2+json',
].join(', ')

/**
 * An image for this machine, in an archive that K3s and `ctr images import` read. Every part is checked against its digest.
 */
export async function downloadImage({ web, folder, architecture, progress }: Downloads, image: Image): Promise<string> {
  const name = `${image.repository}:${image.tag}`
  const fullName = image.digest === undefined ? name : `${name}@${image.digest}`
  const archive = join(folder, 'images', `${asFileName(fullName)}.tar`)
  if (existsSync(archive)) return archive
  progress.say(`downloading the image ${name}`)
  const repository = openRepository(web, image.repository)
  const reference = image.digest ?? image.tag
  const { manifest, content, mediaType } = await manifestOf(repository, name, reference, architecture)

  // An OCI image layout (github.com/opencontainers/image-spec, image-layout.md). It stays if the download breaks.
  const layout = `${archive}.layout`
  const pathOf = (hash: string) => `blobs/sha256/${hash}`
  const hashes = [manifest.config, ...manifest.layers].map((one) => one.digest.replace('sha256:', ''))
  for (const [index, hash] of hashes.entries()) {
    const get: Get = (...request) => repository(`blobs/sha256:${hash}`, ...request)
    const part = `${name}, part ${index + 1} of ${hashes.length}`
    await downloadFile({ name: part, path: join(layout, pathOf(hash)), sha256: hash, get }, progress)
  }
  const own = sha256(content)
  const entry = {
    mediaType,
    digest: `sha256:${own}`,
    size: content.length,
    // The first is containerd's, the second that of other programs.
    annotations: { 'io.containerd.image.name': name, 'org.opencontainers.image.ref.name': image.tag },
  }
  writeFileSync(join(layout, pathOf(own)), content)
  writeFileSync(join(layout, 'index.json'), JSON.stringify({ schemaVersion: 2, manifests: [entry] }))
  writeFileSync(join(layout, 'oci-layout'), JSON.stringify({ imageLayoutVersion: '1.0.0' }))
  const files = ['oci-layout', 'index.json', ...new Set([own, ...hashes].map(pathOf))]
  await mustRun(['tar', '--create', '--file', `${archive}.part`, '--directory', layout, ...files])
  renameSync(`${archive}.part`, archive)
  rmSync(layout, { recursive: true })
  return archive
}

/** @param reference a tag, or a digest that the answer must have */
async function manifestOf(repository: Repository, name: string, reference: string, architecture: Architecture) {
  const answer = await repository(`manifests/${reference}`, { accept }, [200, 404])
  const content = await contentOf(answer)
  if (answer.statusCode === 404) {
    throw new FailedError(`the registry does not have ${name} (${answer.url})`, {
      next: 'If you use a mirror, check that it has this image.',
    })
  }
  const found = `sha256:${sha256(content)}`
  if (reference.startsWith('sha256:') && reference !== found) throw wrongChecksum(answer.url, found, reference)
  const manifest = parseAnswer(answer, manifestSchema, () => parseJson(content.toString('utf8')))
  if ('layers' in manifest) return { manifest, content, mediaType: String(answer.headers['content-type']) }
  const fitting = manifest.manifests.find((one) => one.platform === `linux/${architecture}`)
  if (fitting === undefined) throw new FailedError(`${name} has no image for linux/${architecture}`)
  return await manifestOf(repository, name, fitting.digest, architecture)
}
