/** The images of Cilium's agent and operator, as the chart names them (its templates/_helpers.tpl). */
import type { Finding } from '../../engine/model.ts'
import { type ImageValues, imageValuesSchema } from '../../inventory/chart-images.ts'
import type { CiliumSettings } from '../../inventory/schema.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { about, type Check, firstFew, orFine } from '../../model/steps/finding.ts'
import { hasImage } from '../pods/images-present.ts'
import { ownValuesOfMove } from './from-the-start.ts'

/*
 * Released charts name images by tag and digest, and the kubelet goes by the digest. A copy from an archive often has
 * another.
 */

type Settings = Pick<CiliumSettings, 'version' | 'values' | 'chart' | 'wanted'>

interface Image {
  /** With its digest, if the chart uses one and it is known. */
  name: string
  byTag: string
  /** The chart adds a digest, but it comes from a repository and was not read. */
  isDigestUnknown: boolean
}

function imagesOf({ version, chart, ...cilium }: Settings): [agent: Image, operator: Image] {
  const own = imageValuesSchema.safeParse(ownValuesOfMove(cilium)).data
  const packed = 'path' in chart ? chart.images : undefined
  const image = (given: ImageValues, repository: string, digest: string | null | undefined, ending = ''): Image => {
    if (given.override) return { name: given.override, byTag: given.override, isDigestUnknown: false }
    const byTag = `${given.repository || repository}${ending}:${given.tag || `v${version}`}`
    const usesDigest = given.useDigest !== false
    return { name: usesDigest && digest ? `${byTag}@${digest}` : byTag, byTag, isDigestUnknown: usesDigest && !digest }
  }
  const agent = { ...packed?.image, ...own?.image }
  const operator = { ...packed?.operator?.image, ...own?.operator?.image }
  return [
    image(agent, 'quay.io/cilium/cilium', agent.digest),
    image(operator, 'quay.io/cilium/operator', operator.genericDigest, `-generic${operator.suffix ?? ''}`),
  ]
}

export const ciliumImages = (cilium: Settings): string[] => imagesOf(cilium).map(({ name }) => name)

export const agentImage = (cilium: Settings): string => imagesOf(cilium)[0].name

export const sameImages: Check = about(
  'cilium-images',
  "the nodes' copies of Cilium's images are those that the chart names",
)

/** An image from an archive has its tag, but often another digest than in the registry. The kubelet then pulls it again. */
export function imagesUsable(facts: Facts, cilium: Settings): Finding[] {
  const found = imagesOf(cilium).flatMap(({ name, byTag, isDigestUnknown }) => {
    const doubtful = Object.values(facts.nodes)
      .filter(({ images }) => hasImage(images, byTag) && (isDigestUnknown || !hasImage(images, name)))
      .map((node) => node.name)
    if (doubtful.length === 0) return []
    const has = `${byTag} is on ${firstFew(doubtful)}`
    const fix =
      'if the nodes cannot reach the registry, set image.useDigest and operator.image.useDigest to false under cilium.values in the inventory'
    return isDigestUnknown
      ? [sameImages.unsure(`${has}, but the chart asks for a digest, which a copy from an archive may lack`, fix)]
      : [sameImages.warns(`${has}, but not with the digest that the chart asks for. The run pulls it again`, fix)]
  })
  return orFine(found, sameImages, 'no node has another copy')
}
