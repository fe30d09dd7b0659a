import { z } from 'zod'
import { CommandFailedError } from '../../access/ssh/errors.ts'
import type { Node } from '../../access/ssh/node.ts'
import { mustRemove, mustWrite, scriptWithInput } from '../../access/ssh/run.ts'
import { FailedError } from '../../base/errors.ts'
import type { Operation } from '../../engine/model.ts'
import { type Facts, withNode } from '../../model/facts/facts.ts'
import type { World } from '../../model/steps/world.ts'
import { type Login, loginsFor, readLogins } from './pull-logins.ts'

const imagesChange = z.object({ missing: z.array(z.string().regex(/^[^-]/, 'expected the name of an image')) })

/** containerd adds `docker.io/` to images of Docker Hub, and lists a digest without the tag: only the digest counts then. */
const asListed = (image: string) => image.replace(/^docker\.io\//, '').replace(/:[^:/@]+@/, '@')

/** @param images those of a node; null: containerd does not answer */
export const hasImage = (images: readonly string[] | null, image: string): boolean =>
  (images ?? []).some((one) => asListed(one) === asListed(image))

const missingImages = (facts: Facts, target: string, wanted: readonly string[]): string[] =>
  wanted.filter((image) => !hasImage(facts.nodes[target]?.images ?? null, image))

// crictl's own limit is 2 s for each call to containerd, but for the download itself.

/** In a variable, because every user of a node can read a program's arguments. */
const withLogin = 'read -r CRICTL_AUTH && export CRICTL_AUTH && exec k3s crictl --timeout=60s pull "$1"'

/** Tries each login in turn, as the kubelet does. */
async function pull(node: Node, image: string, [login, ...others]: Login[], remainingMs: () => number): Promise<void> {
  const command =
    login === undefined
      ? (['k3s', 'crictl', '--timeout=60s', 'pull', image] as const)
      : scriptWithInput('pull-with-login', withLogin, [image], `${login.auth}\n`)
  try {
    await mustWrite(node, command, remainingMs())
  } catch (error) {
    if (others.length === 0 || !(error instanceof CommandFailedError)) throw error
    await pull(node, image, others, remainingMs)
  }
}

/** Pulls images before they are needed, because nothing can be pulled during the outage. */
export const imagesPresent: Operation<Facts, World, readonly string[], z.infer<typeof imagesChange>> = {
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
    const logins = await readLogins(world.kube, world.inventory.cilium, (line) => task.say(line))
    for (const image of change.missing) {
      task.say(`pulling ${image}`)
      await pull(world.nodes.get(target), image, loginsFor(logins, image), () => task.remainingMs())
    }
  },
  async verify(world, target, change) {
    const left = missingImages(await world.look(['images'], [target]), target, change.missing)
    if (left.length > 0) throw new FailedError(`still missing after the pull: ${left.join(', ')}`, { host: target })
  },
  undoUses: imagesChange,
  undo: {
    how: 'remove the images that were pulled',
    async run(world, target, change, task) {
      const pulled = async () => {
        const facts = await world.look(['images'], [target])
        // Only a rollback with patience goes on after a failure, and images are not worth ending another.
        if (facts.nodes[target]?.images === null && task.patienceMs !== undefined)
          throw new FailedError('containerd does not answer, so the images stay. Does K3s run there?', { host: target })
        const missing = missingImages(facts, target, change.missing)
        return change.missing.filter((image) => !missing.includes(image))
      }
      const images = await pulled()
      if (images.length === 0) return
      // The kubelet deletes unused images too.
      const argv = ['k3s', 'crictl', '--timeout=50s', 'rmi', ...images] as const
      await mustRemove(
        world.nodes.get(target),
        { argv, mode: 'write', timeoutMs: 60_000 },
        async () => (await pulled()).length > 0,
      )
    },
  },
}
