/** What rendered manifests ask of a cluster. */

import { parsedYaml } from '../../model/facts/secrets.ts'
import { flagsIn } from '../values/agent-flags.ts'
import { imageName, type Rendering } from '../values/chart-facts.ts'
import { valueAt } from '../values/value-checks.ts'
import { type Manifest, portsIn, referencesIn } from './references.ts'

/** As containerd lists it: `busybox` is `docker.io/library/busybox:latest`. */
export function inFull(image: string): string {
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

const isWorkload = ({ kind }: { kind: string }): boolean =>
  /^(DaemonSet|Deployment|StatefulSet|Job|CronJob)$/.test(kind)

/** Of the kinds without a spec, only the metadata are parsed: dashboards have a megabyte, and Secrets are not ours to read. */
function manifestOf(kind: string, document: string): Manifest {
  const head = /^metadata:.*(\n([ #].*)?)*$/m.exec(document.slice(0, 20_000))?.[0] ?? ''
  const parsed = parsedYaml(/^(ConfigMap|Secret)$/.test(kind) || !/^spec:/m.test(document) ? head : document)
  const { name, namespace } = Object(valueAt(parsed, 'metadata'))
  return {
    kind,
    name: String(name).slice(0, 253),
    namespace: String(namespace ?? 'kube-system'),
    spec: valueAt(parsed, 'spec'),
  }
}

/** @param edits what was set by hand in cilium-config */
export function readManifests(
  text: string,
  edits: Readonly<Record<string, string | undefined>> = {},
): Required<Pick<Rendering, 'images' | 'customKinds' | 'references' | 'ports'>> &
  Pick<Rendering, 'agent' | 'keptEdits'> {
  const objects = text.split(/^---$/m).map((document) => {
    const field = (name: string) => new RegExp(`^${name}: ["']?([\\w./-]{1,200})`, 'm').exec(document)?.[1] ?? ''
    return { apiVersion: field('apiVersion'), document, ...manifestOf(field('kind'), document) }
  })
  const workloads = objects.filter(isWorkload).map(({ spec }) => ({ spec }))
  const config = objects.find(({ kind, name }) => kind === 'ConfigMap' && name === 'cilium-config')
  const custom = objects.filter(({ apiVersion }) => !isBuiltIn(apiVersion))
  const data = Object(config && valueAt(parsedYaml(config.document), 'data'))
  const keptEdits = Object.keys(edits).filter((key) => !Object.hasOwn(data, key) || String(data[key]) === edits[key])
  return {
    images: imagesOf(containersIn(workloads).filter(({ imagePullPolicy }) => imagePullPolicy !== 'Never')),
    ...agentIn(workloads, data),
    ...(keptEdits.length > 0 && { keptEdits }),
    customKinds: [...new Map(custom.map(({ apiVersion, kind }) => [kind, { apiVersion, kind }])).values()],
    references: referencesIn(objects),
    ports: portsIn(objects),
  }
}
