/** What rendered manifests ask of a cluster. */
import { parsedYaml } from '../../facts/secrets.ts'
import { imageName, type Rendering } from './facts.ts'

/** As containerd lists it: `busybox` is `docker.io/library/busybox:latest`. */
function inFull(image: string): string {
  const hasRegistry = /^([^/]*[.:][^/]*|localhost)\//.test(image)
  const name = (hasRegistry ? image : `docker.io/${image}`).replace(/^docker\.io\/(?=[^/]*$)/, 'docker.io/library/')
  return /[:@][^/]*$/.test(name) ? name : `${name}:latest`
}

function imagesIn(value: unknown): string[] {
  if (typeof value !== 'object' || value === null) return []
  const { image, imagePullPolicy } = Object(value)
  if (typeof image !== 'string') return Object.values(value).flatMap(imagesIn)
  return imagePullPolicy === 'Never' || !imageName.safeParse(image).success ? [] : [inFull(image)]
}

const isBuiltIn = (apiVersion: string): boolean =>
  !apiVersion.includes('.') || (apiVersion.includes('.k8s.io/') && !apiVersion.startsWith('gateway.'))

export function readManifests(text: string): Pick<Rendering, 'images' | 'customKinds'> {
  // Only workloads are parsed: dashboards have a megabyte.
  const objects = text.split(/^---$/m).map((document) => {
    const field = (name: string) => new RegExp(`^${name}: ["']?([\\w./-]{1,200})`, 'm').exec(document)?.[1] ?? ''
    return { apiVersion: field('apiVersion'), kind: field('kind'), document }
  })
  const workloads = objects.filter(({ kind }) => /^(DaemonSet|Deployment|StatefulSet|Job|CronJob)$/.test(kind))
  const custom = objects.filter(({ apiVersion }) => !isBuiltIn(apiVersion))
  return {
    images: [...new Set(workloads.flatMap(({ document }) => imagesIn(parsedYaml(document))))].sort(),
    customKinds: [...new Map(custom.map(({ apiVersion, kind }) => [kind, { apiVersion, kind }])).values()],
  }
}
