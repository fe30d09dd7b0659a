/** What rendered manifests ask of a cluster. */
import { parsedYaml } from '../../facts/secrets.ts'
import { valueAt } from '../value-checks.ts'
import { flagsIn } from './agent-flags.ts'
import { imageName, type Rendering } from './facts.ts'

/** As containerd lists it: `busybox` is `docker.io/library/busybox:latest`. */
function inFull(image: string): string {
  const hasRegistry = /^([^/]*[.:][^/]*|localhost)\//.test(image)
  const name = (hasRegistry ? image : `docker.io/${image}`).replace(/^docker\.io\/(?=[^/]*$)/, 'docker.io/library/')
  return /[:@][^/]*$/.test(name) ? name : `${name}:latest`
}

interface Container {
  image: string
  imagePullPolicy?: unknown
}

function containersIn(value: unknown): Container[] {
  if (typeof value !== 'object' || value === null) return []
  const { image, imagePullPolicy } = Object(value)
  if (typeof image !== 'string') return Object.values(value).flatMap(containersIn)
  return imageName.safeParse(image).success ? [{ image: inFull(image), imagePullPolicy }] : []
}

const imagesOf = (containers: readonly Container[]): string[] =>
  [...new Set(containers.map(({ image }) => image))].sort()

/** Without a policy, Kubernetes pulls the tag `latest` at every start. */
export const alwaysPulledIn = (workloads: unknown): string[] =>
  imagesOf(
    containersIn(workloads).filter(({ image, imagePullPolicy: policy }) =>
      policy ? policy === 'Always' : image.endsWith(':latest'),
    ),
  )

const podOf = (workload: unknown) => Object(valueAt(workload, 'spec.template.spec'))

function agentIn(workloads: readonly unknown[], config: unknown): Pick<Rendering, 'agent'> {
  const containerOf = (workload: unknown, name: string) =>
    [podOf(workload).containers].flat().find((one) => Object(one).name === name)
  const [agent, operator] = ['cilium-agent', 'cilium-operator'].map((name) =>
    workloads.find((one) => containerOf(one, name)),
  )
  if (agent === undefined) return {}
  const { env, args } = containerOf(agent, 'cilium-agent')
  // A chart that does not know a way to the API writes nothing for it.
  const flags = { 'k8s-api-server-urls': '', KUBERNETES_SERVICE_HOST: '', ...flagsIn({ config, env, args }) }
  return { agent: { flags, alwaysPulled: alwaysPulledIn([agent, operator]) } }
}

const isBuiltIn = (apiVersion: string): boolean =>
  !apiVersion.includes('.') || (apiVersion.includes('.k8s.io/') && !apiVersion.startsWith('gateway.'))

export function readManifests(text: string): Pick<Rendering, 'images' | 'customKinds' | 'agent'> {
  // Only workloads and the agents' ConfigMap are parsed: dashboards have a megabyte.
  const objects = text.split(/^---$/m).map((document) => {
    const field = (name: string) => new RegExp(`^${name}: ["']?([\\w./-]{1,200})`, 'm').exec(document)?.[1] ?? ''
    return { apiVersion: field('apiVersion'), kind: field('kind'), document }
  })
  const workloads = objects
    .filter(({ kind }) => /^(DaemonSet|Deployment|StatefulSet|Job|CronJob)$/.test(kind))
    .map(({ document }) => parsedYaml(document))
  const config = objects.find(
    ({ kind, document }) => kind === 'ConfigMap' && /^ {2}name: cilium-config$/m.test(document),
  )
  const custom = objects.filter(({ apiVersion }) => !isBuiltIn(apiVersion))
  return {
    images: imagesOf(containersIn(workloads).filter(({ imagePullPolicy }) => imagePullPolicy !== 'Never')),
    ...agentIn(workloads, config && valueAt(parsedYaml(config.document), 'data')),
    customKinds: [...new Map(custom.map(({ apiVersion, kind }) => [kind, { apiVersion, kind }])).values()],
  }
}
