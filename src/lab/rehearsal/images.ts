/** The copy reaches no registry. So this machine brings each image that the copy's own plan would pull. */
import { readFile } from 'node:fs/promises'
import { z } from 'zod'
import { FailedError } from '../../base/errors.ts'
import { imagesPresent } from '../../cluster/pods/images-present.ts'
import { imageName } from '../../cluster/values/chart-facts.ts'
import type { PlannedStep } from '../../engine/model.ts'
import { type Image, parseImage } from '../download/image.ts'
import type { Lab } from '../lab.ts'

export interface ImageSource {
  /** Names of the images in the archives that the nodes have. */
  names: readonly string[]
  /** Gives the path of an archive. Absent: the K3s was given as files, and nothing is downloaded. */
  download?: ((image: Image) => Promise<string>) | undefined
}

const changeSchema = z.object({ missing: z.array(imageName) })

/** By node. They are those of the manifests that the chart renders, for the move and for each stage. */
export function imagesToBring(steps: readonly Pick<PlannedStep, 'operation' | 'tasks'>[]): Map<string, string[]> {
  const tasks = steps.filter(({ operation }) => operation === imagesPresent.name).flatMap((step) => step.tasks)
  return new Map(
    [...Map.groupBy(tasks, ({ target }) => target)].map(([node, own]) => [
      node,
      [...new Set(own.flatMap(({ change }) => changeSchema.parse(change).missing))],
    ]),
  )
}

const byTag = ({ repository, tag }: Image): string => `${repository}:${tag}`

/**
 * @returns what that leaves untested
 * @throws FailedError when an image can't be had
 */
export async function bringImages(
  lab: Pick<Lab, 'exec'>,
  wanted: ReadonlyMap<string, readonly string[]>,
  { names, download }: ImageSource,
): Promise<string[]> {
  const all = [...new Set([...wanted.values()].flat())]
  const lacking = download ? [] : all.filter((name) => !names.includes(byTag(parseImage(name))))
  if (lacking.length > 0) {
    throw new FailedError(
      `your values need images that no archive has: ${lacking.join(', ')}. Add them to the folder of --images`,
    )
  }
  for (const name of all) {
    const image = parseImage(name)
    const archive = download && (await readFile(await download(image)))
    for (const [node, own] of wanted) if (own.includes(name)) await load(lab, node, image, archive)
  }
  return download ? [] : [`images that were taken from your archives by tag, not by digest: ${all.join(', ')}`]
}

/** @param archive absent: the node has the image under its tag */
async function load(lab: Pick<Lab, 'exec'>, node: string, image: Image, archive?: Uint8Array): Promise<void> {
  const must = async (argv: readonly [string, ...string[]], stdin: Uint8Array | string = '') => {
    const { code, stderr } = await lab.exec(node, argv, { stdin })
    if (code !== 0) throw new FailedError(`${node} could not import the image ${byTag(image)}: ${stderr.trim()}`)
  }
  const images = ['k3s', 'ctr', '--namespace=k8s.io', 'images'] as const
  if (archive) await must([...images, 'import', '-'], archive)
  // As K3s does with its archives: the kubelet deletes unused images when the disk is nearly full.
  await must([...images, 'label', byTag(image), 'io.cri-containerd.pinned=pinned'])
  // The chart's digest is that of the list for all platforms. The archive has one of them, with another digest.
  if (image.digest) await must([...images, 'tag', '--force', byTag(image), `${image.repository}@${image.digest}`])
  // A virtual machine would lose it in the power cut.
  await must(['sync', '--file-system', '/var/lib/rancher'])
}
