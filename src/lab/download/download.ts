import { type Mirrors, openWeb } from '../../access/web.ts'
import { InputError, MigrateError } from '../../base/errors.ts'
import type { CiliumSettings } from '../../inventory/schema.ts'
import type { RealK3s } from '../real-k3s.ts'
import { downloadChart, readChart } from './chart.ts'
import type { Architecture, Downloads, Progress } from './file.ts'
import { downloadImage, type Image } from './image.ts'
import { downloadRelease, versionOf } from './k3s-release.ts'

interface Wanted {
  /** A version or a channel of K3s. */
  release: string
  cilium: Pick<CiliumSettings, 'version' | 'chart'>
  mirrors: Mirrors
}

const architectures: Partial<Record<NodeJS.Architecture, Architecture>> = { x64: 'amd64', arm64: 'arm64' }

function ownArchitecture(): Architecture {
  const architecture = architectures[process.arch]
  if (architecture === undefined) throw new InputError(`migrate cannot download K3s for ${process.arch}`)
  return architecture
}

/** @returns the path of its archive. @throws FailedError when the download fails */
export async function downloadOneImage(
  image: Image,
  mirrors: Mirrors,
  folder: string,
  progress: Progress,
): Promise<string> {
  await using web = openWeb(mirrors)
  return await downloadImage({ web, folder, architecture: ownArchitecture(), progress }, image)
}

/** What a lab can be given where nothing can be downloaded. */
export const giveFiles = 'give files: --k3s FILE --images DIR --chart FILE'

/**
 * Downloads a release of K3s, Cilium's chart, and the images of both. Files that are in the folder are not downloaded again.
 * @throws InputError when there is no such release or chart, FailedError when a download fails
 */
export async function downloadK3s(wanted: Wanted, folder: string, progress: Progress): Promise<RealK3s> {
  const { release, cilium, mirrors } = wanted
  try {
    const architecture = ownArchitecture()
    await using web = openWeb(mirrors)
    const downloads: Downloads = { web, folder, architecture, progress }
    const { binary, archive } = await downloadRelease(downloads, await versionOf(web, release))
    const { chart, version } = cilium
    const packed = await readChart('path' in chart ? chart.path : await downloadChart(downloads, chart.repo, version))
    const archives = [archive]
    for (const image of packed.images) archives.push(await downloadImage(downloads, image))
    return { binary, archives, chart: packed }
  } catch (error) {
    if (error instanceof MigrateError) {
      const { next } = error.context
      error.message = `K3s ${release} with Cilium ${cilium.version} was not downloaded: ${error.message}`
      error.context.next = next === undefined ? `Instead, ${giveFiles}` : `${next} Or ${giveFiles}`
    }
    throw error
  }
}
