import { stringify } from 'yaml'
import type { Inventory } from '../../src/inventory/schema.ts'
import { configFile, containerdConfig, putFile, unitFile } from './cluster/k3s.ts'
import type { ClusterState } from './cluster/state.ts'

/** Secrets by where they stand. Each is another one. */
export class Planted {
  readonly byPlace = new Map<string, string>()
  readonly #ending: string

  constructor(ending = 'x7') {
    this.#ending = ending
  }

  at(place: string): string {
    const secret = `canary-${this.byPlace.size + 10}-${this.#ending}`
    this.byPlace.set(place, secret)
    return secret
  }

  /** Places whose secret stands in a text, as it is or in base64. */
  foundIn(text: string): string[] {
    const joined = text.replace(/\\n|\s/g, '')
    return [...this.byPlace]
      .filter(([, secret]) => formsOf(secret).some((form) => joined.includes(form)))
      .map(([place]) => place)
  }
}

/** In base64, it depends on the place in the text. The first and the last characters also depend on what stands beside it. */
const formsOf = (secret: string): string[] => [
  secret,
  ...['', 'x', 'xx'].map((before) =>
    Buffer.from(before + secret)
      .toString('base64')
      .slice(before === '' ? 0 : 4, -4),
  ),
]

/** Secrets in the inventory's values for Cilium's chart. */
export function plantInInventory(inventory: Inventory, planted: Planted): Inventory {
  const values = {
    tls: { ca: { cert: 'a certificate', key: planted.at('values: tls.ca.key') } },
    azure: { clientSecret: planted.at('values: azure.clientSecret') },
    extraEnv: [
      { name: 'REGISTRY_PASSWORD', value: planted.at('values: a password in extraEnv') },
      { name: 'GREETING', value: planted.at('values: extraEnv without a telling name') },
    ],
    extraArgs: [`--kvstore-opt=password=${planted.at('values: extraArgs')}`],
    clustermesh: { config: { clusters: [{ name: 'other', tls: { key: planted.at('values: a list') } }] } },
    podAnnotations: { note: planted.at('values: podAnnotations') },
    etcd: { endpoints: [`https://me:${planted.at('values: a URL')}@example.org:2379`] },
  }
  return { ...inventory, cilium: { ...inventory.cilium, values } }
}

/** Secrets on every node and in the API. */
export function plantInCluster(state: ClusterState, planted: Planted): void {
  const secret = {
    unit: planted.at("the unit's environment"),
    argument: planted.at("the unit's arguments"),
    dropIn: planted.at('a drop-in of the unit'),
    env: planted.at('the environment file'),
    config: planted.at('config.yaml'),
    list: planted.at('a list in config.yaml'),
    comment: planted.at('a comment in config.yaml'),
    configs: planted.at('config.yaml.d'),
    registries: planted.at('registries.yaml'),
    containerd: planted.at("containerd's configuration"),
    cni: planted.at('a CNI configuration'),
    node: planted.at('an annotation of a node'),
    pod: planted.at('an annotation of a pod'),
    namespace: planted.at('an annotation of a namespace'),
    helmConfig: planted.at('a HelmChartConfig'),
    secret: planted.at('a Secret'),
  }
  for (const node of Object.values(state.nodes)) {
    const unit = unitFile(node)
    const [text = '', config = ''] = [node.files[unit]?.text, node.files[configFile]?.text]
    const more = `\t'--agent-token' \\\n\t'${secret.argument}' \\\n`
    putFile(node, unit, `${text.trimEnd()}\n${more}\nEnvironment=DB_PASSWORD=${secret.unit} A=b\n`)
    putFile(node, `${unit}.d/own.conf`, `[Service]\nEnvironment="API_TOKEN=${secret.dropIn}"\n`)
    putFile(node, `${unit}.env`, `K3S_URL=\nAWS_SECRET_ACCESS_KEY='${secret.env}'\n`, 0o600)
    node.unit.words.push('--agent-token', secret.argument)
    if (node.role === 'server') {
      const own = { 'etcd-s3-secret-key': secret.config, 'kubelet-arg': [`my-password=${secret.list}`] }
      putFile(node, configFile, `${config}${stringify(own)}# password: ${secret.comment}\n`, 0o600)
      node.runs?.args.push('--kubelet-arg', ...own['kubelet-arg'])
      putFile(node, `${configFile}.d/10-own.yaml`, `etcd-s3-session-token: "${secret.configs}"\n`, 0o600)
    }
    putFile(node, '/etc/rancher/k3s/registries.yaml', `configs: {a: {auth: {password: "${secret.registries}"}}}\n`)
    putFile(
      node,
      containerdConfig,
      `${node.files[containerdConfig]?.text}\n[plugins.cri.registry]\n  password = "${secret.containerd}"\n`,
      0o600,
    )
    putFile(node, '/etc/cni/net.d/99-mine.conf', `{"name":"mine","etcd_password":"${secret.cni}"}\n`)
    node.annotations = { 'example.org/note': secret.node }
  }
  for (const pod of state.pods) pod.annotations = { 'example.org/note': secret.pod }
  const put = (kind: string, name: string, rest: object) => {
    const metadata = { name, namespace: 'kube-system' }
    state.objects[`${kind} kube-system/${name}`] = { apiVersion: 'v1', kind, metadata, ...rest }
  }
  put('HelmChartConfig', 'cilium', { spec: { valuesContent: `# password: ${secret.helmConfig}\n` } })
  put('Secret', 'mine', { data: { password: Buffer.from(secret.secret).toString('base64') } })
  for (const object of Object.values(state.objects))
    if (object.kind === 'Namespace') object.metadata.annotations = { 'example.org/note': secret.namespace }
}
