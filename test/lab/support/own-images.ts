/** Images of K3s' air-gap archive. Their tags change with K3s' releases, so manifests name them without one. */
import type { Lab } from '../../../src/lab/lab.ts'
import { type Manifest, toYaml } from '../../../src/lab/scenarios/manifests.ts'
import { onNode, serverOf } from './lab-access.ts'

export const busybox = 'docker.io/rancher/mirrored-library-busybox'
export const pauseImage = 'docker.io/rancher/mirrored-pause'

const listed = new Map<string, string>()

/** The objects as YAML, with the tags that this lab's nodes have. It asks once, because K3s may be restarting later. */
export async function manifestsFor(
  lab: Lab,
  objects: readonly Manifest[],
  images = [busybox, pauseImage],
): Promise<string> {
  const text = listed.get(lab.name) ?? (await onNode(lab, serverOf(lab), 'k3s crictl --timeout=60s images -o json'))
  listed.set(lab.name, text)
  return toYaml(objects).replaceAll(new RegExp(`(?:${images.join('|')})(?![:\\w-])`, 'g'), (image) => {
    const tagged = new RegExp(`${image}:[\\w.-]+`).exec(text)?.[0]
    if (tagged === undefined) throw new Error(`no archive of the lab has ${image}`)
    return tagged
  })
}
