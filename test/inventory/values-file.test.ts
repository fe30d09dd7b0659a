import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, expect, test } from 'vitest'
import { yamlText } from '../../src/base/yaml-text.ts'
import { loadInventory } from '../../src/inventory/load.ts'
import { parseValuesFile } from '../../src/inventory/values-file/parse.ts'
import { lineOf, placeOf } from '../../src/inventory/values-file/wanted.ts'
import { inventoryWithoutSecrets, marksOf, withSecrets } from '../../src/model/facts/secrets.ts'

const parsed = (text: string) => parseValuesFile(Buffer.from(text), 'v.yaml')
const plain = 'kubeProxyReplacement: yes\nhubble:\n  relay:\n    enabled: true\nmode: 0644\n'
const indented = (blanks: number) => plain.replace(/^(?=.)/gm, ' '.repeat(blanks))
const flux = `apiVersion: helm.toolkit.fluxcd.io/v2
kind: HelmRelease
metadata: {name: network, namespace: flux-system}
spec:
  targetNamespace: kube-system
  chart:
    spec: {chart: cilium, version: 1.20}
  values:
${indented(4)}`
const argo = (source: string) =>
  `kind: Application\nmetadata: {name: cni}\nspec:\n  sources:\n  - {path: apps/cilium}\n  - chart: cilium\n    helm:\n${source}`
const k3s = 'apiVersion: helm.cattle.io/v1\nkind: HelmChart\nmetadata: {name: cilium}\nspec:\n'

test.each([
  ['plain values', plain],
  ['an umbrella chart', `other: {a: 1}\ncilium:\n${indented(2)}`],
  ["Ansible's variables", `cilium_version: 1.19.4\ncilium_values:\n${indented(2)}`],
  [
    "a task in Ansible's play",
    `- hosts: all\n  tasks:\n  - debug: {}\n  - kubernetes.core.helm:\n      chart_ref: cilium/cilium\n      values:\n${indented(8)}`,
  ],
  ['a HelmRelease', flux],
  [
    'several documents',
    `---\nkind: HelmRepository\nmetadata: {name: cilium}\n---\n${flux}---\nkind: HelmRelease\n---\n`,
  ],
  ['values beside an object', `kind: CiliumLoadBalancerIPPool\n---\n${plain}`],
  ['valuesObject, which hides values', argo(`      values: "debug: true"\n      valuesObject:\n${indented(8)}`)],
  ['an Application with a text', argo(`      values: |\n${indented(8)}`)],
  ['a HelmChart', `${k3s}  valuesContent: |-\n    ---\n${indented(4)}`],
  [
    'a Kustomization',
    `kind: Kustomization\nhelmCharts:\n- name: other\n- name: cilium\n  valuesInline:\n${indented(4)}`,
  ],
])('%s: the values as helm reads them, with their lines', (_kind, text) => {
  const wanted = parsed(text)
  expect(wanted.values).toEqual({ kubeProxyReplacement: true, hubble: { relay: { enabled: true } }, mode: 420 })
  const line = text.split('\n').findIndex((one) => one.includes('enabled')) + 1
  expect(placeOf(wanted, 'hubble.relay.enabled')).toBe(`v.yaml:${line}`)
  expect(lineOf(wanted, 'hubble.relay.replicas')).toBe(line - 1)
  expect(placeOf(wanted, 'constructor')).toBe('v.yaml')
})

test('what the object says of the release is kept as it is written', () => {
  expect(parsed(flux).release).toEqual({
    name: { text: 'kube-system-network', line: 5, absentKey: 'spec.releaseName' },
    storage: { text: 'flux-system', line: 3, absentKey: 'spec.storageNamespace' },
    version: { text: '1.20', line: 7 },
    namespace: { text: 'kube-system', line: 5 },
  })
})

test('set and parameters win, and are typed as helm does it', () => {
  const set = parsed(`${k3s}  set:\n    a.b: "true"\n    c: "007"\n  valuesContent: "a: {b: 1, d: 2}"\n`)
  expect(set.values).toEqual({ a: { b: true, d: 2 }, c: '007' })
  expect([lineOf(set, 'a.b'), lineOf(set, 'a.d')]).toEqual([6, 8])
  const parameters = '      parameters: [{name: a, value: "1"}, {name: b, value: "1", forceString: true}]'
  expect(parsed(argo(parameters)).values).toEqual({ a: 1, b: '1' })
})

test.each([
  ['', 'v.yaml:1 the file is empty'],
  ['- a\n', "v.yaml:1:1 expected a map (key: value) with Cilium's values"],
  ['kind: Namespace\n', 'v.yaml:1 no object in this file installs the chart cilium'],
  [`${plain}---\n${plain}`, 'v.yaml:7 a second set of values for Cilium begins here, after the one at line 1'],
  ['cluster: {name: home}\nnodes: []\ncilium: {}\n', 'this file is an inventory'],
  [
    `${flux}  valuesFrom: [{kind: ConfigMap, name: v}]\n`,
    'v.yaml:14:3 spec.valuesFrom: these values are in another file',
  ],
  [argo('      valueFiles: [v.yaml]'), 'v.yaml:8:7 spec.sources[1].helm.valueFiles'],
  [`${k3s}  set:\n    devices[0]: eth0\n`, 'v.yaml:6:5 spec.set."devices[0]": migrate reads only plain keys'],
  [`${k3s}  valuesContent: |\n    a: 1\n    b: *c\n`, /^v.yaml:7:\d+ this alias has no anchor/],
  [`a: 1\nk8sServiceHost: "$\{VIP}"\n`, 'v.yaml:2 k8sServiceHost: has a variable'],
  ['a: 1\nb: "{{ address }}"\n', 'v.yaml:2 b: has a template'],
  ['a: 1\nb: {{ address }}\n', 'v.yaml:2 this is a template'],
  ['a: 1\n{% if bgp %}\nb: 1\n{% endif %}\n', 'v.yaml:2 this is a template'],
  ['a: 1\n#% if bgp %#\nb: 1\n#% endif %#\n', 'v.yaml:2 this is a template'],
  ['a: ENC[AES256_GCM,data:x]\n', 'v.yaml:1 a: encrypted by SOPS'],
  ['a: .inf\n', 'v.yaml:1 a: helm does not accept .inf'],
  ['a: 1\n---\n'.repeat(101), 'more than 100 documents'],
])('%j is refused', (text, error) => expect(() => parsed(text)).toThrow(error))

test('signs that other programs read, or that stand in comments, are no placeholders', () => {
  const text = `# {{ old }}\nrelabelings: [{replacement: "$\{a}"}]\nc: [{command: ["echo $\{HOME}"]}]\n`
  expect(Object.keys(parsed(text).values)).toEqual(['relabelings', 'c'])
})

const folder = mkdtempSync(join(tmpdir(), 'values-'))
afterAll(() => rmSync(folder, { recursive: true }))
function loaded(name: string, values?: string) {
  if (values !== undefined) writeFileSync(join(folder, name), values)
  const nodes = 'nodes: [{name: s1, role: server, address: 192.168.1.11}]'
  writeFileSync(join(folder, 'i.yaml'), `cluster: {name: a}\n${nodes}\ncilium: {version: 1.19.4, valuesFile: ${name}}`)
  return loadInventory(join(folder, 'i.yaml'), { checkFiles: false })
}

test('the values count for the digest, and not the name or form of their file', () => {
  const [digest] = loaded('a.yaml', plain).digests
  expect(loaded('b.yaml', flux).digests[0]).toBe(digest)
  expect(loaded('a.yaml', 'MTU: 644').digests).not.toContain(loaded('a.yaml', 'MTU: 0644').digests[0])
})

test('a missing file, or a folder, is named with its line in the inventory', () => {
  expect(() => loaded('none.yaml')).toThrow(/i.yaml:3:39 cilium.valuesFile: .*none.yaml cannot be read: no such file/)
  expect(() => loaded('.')).toThrow(/cilium.valuesFile: .* is not a file/)
})

test('runbooks get marks for secrets, and helm gets the secrets', () => {
  const inventory = loaded('a.yaml', 'tls: {ca: {key: made-up}}')
  const masked = inventoryWithoutSecrets(inventory)
  expect(JSON.stringify(masked)).not.toContain('made-up')
  expect(withSecrets(yamlText(masked.cilium.wanted?.values), marksOf(inventory), [])).toContain('key: made-up')
})

test("values in a command of Ansible's get an error that names the edit", () => {
  const task = '- name: Install\n  ansible.builtin.command: cilium install --helm-set routingMode=native\n'
  expect(() => parseValuesFile(Buffer.from(task), 'tasks.yml')).toThrow(
    expect.objectContaining({
      message: expect.stringMatching(/tasks.yml:1 this is a list, like Ansible's tasks/),
      context: expect.objectContaining({ next: expect.stringContaining('Copy the values into a file of their own') }),
    }),
  )
})
