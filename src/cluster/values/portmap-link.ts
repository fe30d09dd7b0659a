/** The init container that gives a node which joins later K3s' own portmap plugin. Without it, no pod starts there. */
import { isDeepStrictEqual } from 'node:util'
import type { CiliumSettings } from '../../inventory/schema.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { agentImage } from './images.ts'
import type { Values } from './paths.ts'

/*
 * The chart gives no container of ours the agent's image, and has no other hook that writes to the CNI folder. The move
 * names that image, which every node has. At the end it would stay behind at each upgrade, so K3s' busybox takes its place.
 */

const name = 'link-k3s-portmap'
const link = '/host/opt/cni/bin/portmap'
/** K3s points `current` at each release that it unpacks, so the link outlasts an upgrade. */
const plugin = '/var/lib/rancher/k3s/data/current/bin/portmap'

const initContainersOf = ({ extraInitContainers }: Values): unknown[] =>
  Array.isArray(extraInitContainers) ? extraInitContainers : []
const isLink = (container: unknown): boolean => Object(container).name === name

export const linkOf = (values: Values): unknown => initContainersOf(values).find(isLink)
export const otherInitContainers = (values: Values): unknown[] => initContainersOf(values).filter((one) => !isLink(one))

const withLink = (values: Values, container: unknown): Values => ({
  ...values,
  extraInitContainers: [...otherInitContainers(values), container],
})

const linking = (image: string) => ({
  name,
  image,
  imagePullPolicy: 'IfNotPresent',
  // In the container, the link leads nowhere: only -L sees it.
  command: ['sh', '-c', `[ -e ${link} ] || [ -L ${link} ] || ln -s ${plugin} ${link}`],
  // As the chart's own container that writes to this folder.
  securityContext: { capabilities: { drop: ['ALL'] }, seLinuxOptions: { level: 's0', type: 'spc_t' } },
  volumeMounts: [{ name: 'cni-path', mountPath: '/host/opt/cni/bin' }],
})

/** For the time of the move. */
export const withPortmapLink = (values: Values, cilium: CiliumSettings): Values =>
  withLink(values, linking(agentImage(cilium)))

const busybox = 'rancher/mirrored-library-busybox'
/** In K3s' list of images since November 2025. */
const usualTag = '1.37.0'

/**
 * It is in K3s' air-gap archive, so the tag that most nodes have needs no registry. Any pod's owner can put an image on
 * a node: only the tag comes from there.
 */
function busyboxOfK3s({ nodes }: Pick<Facts, 'nodes'>): string {
  const server = Object.values(nodes).find(({ unit }) => unit.role === 'server')
  const repository = `${server?.k3s.flags['system-default-registry']?.value || 'docker.io'}/${busybox}:`
  const tags = Object.values(nodes)
    .flatMap(({ images }) => images ?? [])
    .flatMap((image) => (image.startsWith(repository) ? image.slice(repository.length) : []))
    .filter((tag) => /^\d{1,3}\.\d{1,3}\.\d{1,3}$/.test(tag))
  const [commonest] = [...Map.groupBy(tags.sort().reverse(), (tag) => tag)].sort((a, b) => b[1].length - a[1].length)
  return `${repository}${commonest?.[0] ?? usualTag}`
}

const imageOfLink = (values: Values): string => String(Object(linkOf(values)).image)

/** The busybox that these values name, as a list. */
export const busyboxOfLink = (values: Values): string[] =>
  imageOfLink(values).includes(`/${busybox}:`) ? [imageOfLink(values)] : []

/** For the end. A link that the values have stays, and so does an installed one that already names busybox. */
export function withLastingLink(values: Values, facts: Pick<Facts, 'nodes'>, installed: Values = {}): Values {
  if (linkOf(values) !== undefined) return values
  return withLink(values, busyboxOfLink(installed).length > 0 ? linkOf(installed) : linking(busyboxOfK3s(facts)))
}

/** A person's list of init containers replaces the installed one. Ours stays in it. */
export const keepingPortmapLink = (installed: Values, values: Values): Values =>
  linkOf(installed) !== undefined && linkOf(values) === undefined ? withLink(values, linkOf(installed)) : values

export const differOnlyInLink = (a: Values, b: Values): boolean =>
  isDeepStrictEqual(otherInitContainers(a), otherInitContainers(b))
