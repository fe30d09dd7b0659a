import { z } from 'zod'
import { mustRemove, mustWrite } from '../../access/ssh/run.ts'
import { FailedError } from '../../base/errors.ts'
import type { Operation } from '../../engine/model.ts'
import { type Facts, withNode } from '../facts/facts.ts'
import type { World } from '../steps/world.ts'

interface ImagesChange {
  missing: string[]
}

/** containerd adds `docker.io/` to images of Docker Hub, and lists a digest without the tag: only the digest counts then. */
const asListed = (image: string) => image.replace(/^docker\.io\//, '').replace(/:[^:/@]+@/, '@')

/** @param images those of a node; null: containerd does not answer */
export const hasImage = (images: readonly string[] | null, image: string): boolean =>
  (images ?? []).some((one) => asListed(one) === asListed(image))

const missingImages = (facts: Facts, target: string, wanted: readonly string[]): string[] =>
  wanted.filter((image) => !hasImage(facts.nodes[target]?.images ?? null, image))

/** Pulls images before they are needed, because nothing can be pulled during the outage. */
export const imagesPresent: Operation<Facts, World, readonly string[], ImagesChange> = {
  name: 'images.present',
  reads: ['images'],
  diff(facts, target, wanted) {
    const missing = missingImages(facts, target, wanted)
    return missing.length === 0 ? null : { missing }
  },
  predict: (facts, target, change) =>
    withNode(facts, target, ({ images }) => ({ images: [...(images ?? []), ...change.missing] })),
  // Plans of an older version name no digests. The chart has them, and its own checksum is compared.
  fingerprint: (change) => change.missing.map((image) => image.replace(/@.*/, '')),
  render: (change) => ({
    summary: `pull ${change.missing.length} ${change.missing.length === 1 ? 'image' : 'images'}`,
    notes: change.missing,
  }),
  async apply(world, target, change, task) {
    for (const image of change.missing) {
      task.say(`pulling ${image}`)
      await mustWrite(world.nodes.get(target), ['k3s', 'crictl', 'pull', image], task.remainingMs())
    }
  },
  async verify(world, target, change) {
    const left = missingImages(await world.look(['images'], [target]), target, change.missing)
    if (left.length > 0) throw new FailedError(`still missing after the pull: ${left.join(', ')}`, { host: target })
  },
  undoUses: z.object({ missing: z.array(z.string().regex(/^[^-]/, 'expected the name of an image')) }),
  undo: {
    how: 'remove the images that were pulled',
    async run(world, target, change) {
      const pulled = async () => {
        const missing = missingImages(await world.look(['images'], [target]), target, change.missing)
        return change.missing.filter((image) => !missing.includes(image))
      }
      const images = await pulled()
      if (images.length === 0) return
      // The kubelet deletes unused images too.
      const argv = ['k3s', 'crictl', 'rmi', ...images] as const
      await mustRemove(
        world.nodes.get(target),
        { argv, mode: 'write', timeoutMs: 60_000 },
        async () => (await pulled()).length > 0,
      )
    },
  },
}
