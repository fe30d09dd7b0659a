import { expect, test } from 'vitest'
import { parseAllDocuments } from 'yaml'
import { ownFile } from '../../../src/changes/release/own-file.ts'
import { valuesAtEnd } from '../../../src/cluster/values/ends.ts'
import { valuesText } from '../../../src/cluster/values/values.ts'
import { parseValuesFile } from '../../../src/inventory/values-file/parse.ts'
import { fileSafeAlone } from '../../../src/moves/stages/file-alone.ts'
import { onFlannel, wanting } from '../../support/hosts.ts'

const read = (text: string) => parseValuesFile(Buffer.from(text), 'cilium.yaml')
const contextOf = (text: string, values = {}) => wanting(null, onFlannel(), { wanted: read(text), values })
const completed = (text: string, installed: Record<string, unknown>, values = {}) =>
  ownFile(text, read(text), { values }, { version: '1.19.10', values: valuesText(installed) })

const three = `k8sServiceHost: 192.168.77.11 # the server
k8sServicePort: 6443

# One is enough.
operator:
    replicas: 1
`
const under = (spaces: number) => three.replace(/^(?=.)/gm, ' '.repeat(spaces))
const argo = `kind: Application
metadata: {name: cilium}
spec:
  syncPolicy: {automated: {selfHeal: true}}
  source:
    chart: cilium
`
const flux = `kind: HelmRelease
metadata: {name: cilium, namespace: kube-system}
spec:
  chart: {spec: {chart: cilium, version: 1.19.x}}
`
const kinds = {
  values: `# Cilium\n${three}# The end.\n`,
  'an umbrella chart': `cilium:\n${under(2)}other: true\n`,
  'a HelmRelease after its repository': `kind: HelmRepository\n---\n${flux}  values:\n${under(4)}  interval: 1h\n---\nkind: Namespace\n`,
  'a HelmRelease without values': flux,
  'an Application with a text': `${argo}    helm:\n      values: |\n${under(8)}    repoURL: https://helm.cilium.io\n`,
  'an Application with an object': `${argo}    helm:\n      valuesObject:\n${under(8)}`,
  'an Application with parameters': `${argo}    helm:\n      parameters:\n      - {name: operator.replicas, value: "1"}\n`,
  'a HelmChart': `kind: HelmChart\nmetadata:\n  name: cilium\nspec:\n  valuesContent: |-\n${under(4)}  chart: cilium\n`,
  'a ConfigMap': `kind: ConfigMap\nmetadata:\n  name: cilium\ndata:\n  values.yaml: |\n${under(4)}`,
  'a HelmRelease beside its ConfigMap': `${flux}  valuesFrom: [{kind: ConfigMap, name: c}]\n---\nkind: ConfigMap\nmetadata: {name: c}\ndata:\n  values.yaml: |\n${under(4)}`,
  'a key twice': `cni:\n  exclusive: true\n${three}cni:\n  uninstall: false\n`,
  'a Kustomization': `kind: Kustomization\nhelmCharts:\n- name: other\n- name: cilium\n  valuesInline:\n${under(4)}`,
  "Ansible's task": `- name: Cilium\n  kubernetes.core.helm:\n    chart_ref: cilium/cilium\n    values:\n${under(6)}- name: Next\n`,
}

test.each(Object.entries(kinds))('%s comes back with the installed values, and all its lines', (_, text) => {
  const installed = valuesAtEnd(contextOf(text))
  const { text: result, added, remarks } = completed(text, installed)
  const forArgo = text.startsWith(argo) && { hubble: { tls: { auto: { method: 'cronJob' } } } }
  expect([read(result).values, remarks]).toEqual([{ ...installed, ...forArgo }, []])
  expect(result.match(/# Added by migrate: /g)).toHaveLength(added)
  expect(result).not.toContain('the installed release has it')
  const lines = result.split('\n').values()
  expect(text.split('\n').filter((line) => !lines.some((one) => one === line))).toEqual([])
  expect(fileSafeAlone(contextOf(result))).toMatchObject([{ level: 'fine' }])
})

test('Argo CD gets a text where it takes no map', () => {
  const [application] = parseAllDocuments(completed(argo, { hubble: { enabled: false } }).text)
  expect(application.toJS().spec.source.helm.values).toMatch(/^hubble:\n {2}# Added .*\n {2}enabled: false\n$/)
})

const why = "# Added by migrate: the pods have addresses of K3s' range"
const changed = why.replace('Added', 'Changed')

test.each([
  [
    'ipam:\n  a: 1\n    # b: 2\n# Next\nc: 3',
    `ipam:\n  a: 1\n    # b: 2\n  ${why}\n  mode: kubernetes\n# Next\nc: 3\n`,
  ],
  ['ipam:\n  mode: "" # mine\n  a: 1\n', `ipam:\n  # mine\n  ${changed}\n  mode: kubernetes\n  a: 1\n`],
  ['ipam:\nc: 0644\n', `ipam:\n  ${why}\n  mode: kubernetes\nc: 0644\n`],
  ['ipam: {a: 1}\nc: yes\n', `ipam:\n  a: 1\n  ${why}\n  mode: kubernetes\nc: yes\n`],
  ['c: |\n  # text\n', `c: |\n  # text\nipam:\n  ${why}\n  mode: kubernetes\n`],
  ['c: &x {a: 1}\nipam: *x\n', `c: &x {a: 1}\nipam:\n  a: 1\n  ${why}\n  mode: kubernetes\n`],
  ['{"c": 1}', `c: 1\nipam:\n  ${why}\n  mode: kubernetes\n`],
])('%j', (text, result) => {
  expect(completed(text, { ipam: { mode: 'kubernetes' } }).text).toBe(result)
})

test("the link to portmap goes after the person's own init containers", () => {
  const text = 'extraInitContainers:\n- name: mine # first\n  image: a\ndebug: {enabled: true}\n'
  expect(completed(text, valuesAtEnd(contextOf(text))).text).toMatch(
    /^extraInitContainers:\n- name: mine # first\n {2}image: a\n# .*portmap\n- name: link-k3s-portmap\n/,
  )
})

test('what the inventory adds says so', () => {
  const values = { debug: { enabled: true } }
  expect(completed('a: 1', { a: 1, ...values }, values).text).toContain(
    'cilium.values in the inventory\n  enabled: true',
  )
})

test('what would still change Cilium is named', () => {
  expect(completed(`${flux.replace('1.19.x', '1.20.0')}  values: {a: 1}\n`, {}).remarks).toEqual([
    expect.stringContaining('The release lacks these values of cilium.yaml: a.'),
    'cilium.yaml:4 asks for the chart 1.20.0, and 1.19.10 is installed.',
  ])
})

test.each([
  `${argo}    helm:\n      parameters:\n      - {name: tunnelPort, value: "0"}\n`,
  'tunnelPort: &port 0\nMTU: *port\n',
])('no file is better than a wrong one: %j', (text) => {
  expect(completed(text, { tunnelPort: 8473 })).toMatchObject({
    text: null,
    remarks: [expect.stringMatching(/from (values.yaml: tunnelPort|argocd.yaml: tunnelPort, hubble.tls.auto.method)$/)],
  })
})

test('the plan says what breaks if Argo CD applies a file with one value', () => {
  const [found] = fileSafeAlone(contextOf(kinds['an Application with parameters']))
  expect(found).toMatchObject({ level: 'warns', fix: expect.stringContaining('migrate export') })
  for (const harm of [
    "tunnelPort, pods can't reach other nodes",
    'pods no longer reach the nodes',
    'a host port stops answering',
  ])
    expect(found.detail).toContain(harm)
})

test("the API's address is missed only without kube-proxy, also if the inventory has it", () => {
  const api = { k8sServiceHost: '127.0.0.1', k8sServicePort: 6444 }
  const detail = (text: string) => fileSafeAlone(contextOf(text, api))[0].detail
  expect(detail('kubeProxyReplacement: true')).toContain('no Cilium agent finds the API after the next boot')
  expect(detail('kubeProxyReplacement: false')).not.toContain('no Cilium agent')
})
