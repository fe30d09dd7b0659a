import { expect, test } from 'vitest'
import { parseYaml } from '../../../src/base/yaml-text.ts'
import { valuesAtEnd } from '../../../src/cluster/values/ends.ts'
import { ordinaryValues } from '../../../src/cluster/values/ordinary.ts'
import { differences } from '../../../src/cluster/values/paths.ts'
import { withMatchMode } from '../../../src/cluster/values/range-matching.ts'
import { heldForWaves, restartingOneByOne, withoutPace } from '../../../src/cluster/values/routing-values.ts'
import { ciliumValues, valuesText } from '../../../src/cluster/values/values.ts'
import { CLUSTER } from '../../../src/engine/model.ts'
import { installSteps } from '../../../src/moves/install/steps.ts'
import { stagesOf } from '../../../src/moves/stages/stages.ts'
import { imagesToPull } from '../../../src/moves/stages/value-sets.ts'
import { installedSettings } from '../../../src/rollback/take-over/installed-settings.ts'
import { type Change, onCilium, onFlannel, wanting } from '../../support/hosts.ts'

const ordinary = (cilium = {}, ...changes: Change[]) => ordinaryValues(wanting(null, onFlannel(...changes), cilium))
const having =
  (...images: string[]): Change =>
  (node) =>
    Object.assign(node, { images })
const busybox = 'docker.io/rancher/mirrored-library-busybox'

test('beside kube-proxy, a move ends on these values', () => {
  expect(differences({}, ordinary())).toEqual([
    'bpf.masquerade',
    'cni.chainingMode',
    'cni.configMap',
    'defaultLBServiceIPAM',
    'envoy.enabled',
    'extraConfig.cni-config',
    'extraInitContainers',
    'hubble.enabled',
    'ipam.mode',
    'k8sServiceHost',
    'k8sServicePort',
    'policyCIDRMatchMode',
    'tunnelPort',
  ])
})

test.each([null, { envoy: { enabled: false } }])('no value names the version or the move: %j', (file) => {
  const context = wanting(file, onFlannel())
  expect(valuesText(valuesAtEnd(context))).not.toMatch(/1\.19\.10|cni-migrate|eth0/)
  expect(stagesOf(context).map(({ id }) => id)).not.toContain('unproved')
})

test('what the inventory says stays, and the next plan has nothing to do', () => {
  const values = {
    podAnnotations: { mine: 'true' },
    operator: { replicas: 2 },
    extraInitContainers: [{ name: 'mine' }],
  }
  const cilium = { devices: ['eth0'], mtu: 1400, hubble: true, values }
  const end = ordinary(cilium)
  expect(end).toMatchObject({ devices: ['eth0'], MTU: 1400, hubble: { enabled: true }, operator: values.operator })
  expect(end.podAnnotations).toEqual({ mine: 'true' })
  expect(end.extraInitContainers).toMatchObject([{ name: 'mine' }, { name: 'link-k3s-portmap' }])
  expect(stagesOf(wanting(null, onCilium(end), cilium))).toEqual([])
})

test("pods keep the host's routes where Cilium would leave them", () => {
  const cilium = { kubeProxyReplacement: true, values: { bpf: { masquerade: true } } }
  expect(ordinary(cilium)).toMatchObject({ bpf: { hostLegacyRouting: true }, socketLB: { hostNamespaceOnly: true } })
})

test.each<[string, Change, string]>([
  ['none', having(), `${busybox}:1.37.0`],
  ["an older K3s' archive", having(`${busybox}:1.36.1`), `${busybox}:1.36.1`],
  ["a pod owner's", having('example.org/rancher/mirrored-library-busybox:9.9.9'), `${busybox}:1.37.0`],
  [
    "K3s' registry",
    ({ k3s }) => Object.assign(k3s.flags, { 'system-default-registry': { value: 'mirror.lan', from: '/c' } }),
    'mirror.lan/rancher/mirrored-library-busybox:1.37.0',
  ],
])("the link's busybox is pulled before the move: %s", (_, change, image) => {
  expect(ordinary({}, change).extraInitContainers).toMatchObject([{ image }])
  expect(imagesToPull(wanting(null, onFlannel(change)), 'move')).toContain(image)
})

test('the DaemonSet restarts no agent by itself, although the last values do not say so', () => {
  const context = wanting(null, onFlannel())
  const { after } = Object(installSteps['cilium-alone'](context).operation.diff(context.facts, CLUSTER))
  expect(after.values).not.toContain('updateStrategy')
  expect(after.meanwhile.values).toContain('type: OnDelete')
})

test.each([undefined, { type: 'OnDelete' }, { type: 'RollingUpdate' }, { rollingUpdate: { maxUnavailable: 3 } }])(
  'values that are held for waves give their own strategy back: %j',
  (updateStrategy) => {
    const values = { debug: { enabled: true }, ...(updateStrategy && { updateStrategy }) }
    expect(parseYaml(withoutPace(heldForWaves(valuesText(values))))).toEqual(values)
  },
)

test('another machine takes nothing of the move for a wish of the owner', () => {
  const { inventory, facts } = wanting(null, onFlannel())
  const found = (values: string, isLast: boolean) => {
    const chart = { by: 'helm-chart-object', version: '1.19.10', values } as const
    return installedSettings(inventory, facts, { chart, source: { repo: '' }, version: '1.19.10', isLast }, false)
  }
  const moving = withMatchMode({ inventory, facts })
  const plain = { version: '1.19.10', install: 'helm-chart-object', tunnelPort: 8473, values: {} }
  expect(found(valuesText(ciliumValues(moving, facts, 'trial')), false)).toEqual(plain)
  expect(found(valuesText(ciliumValues(moving, facts, 'enforcing')), true)).toEqual(plain)
  expect(found(restartingOneByOne(valuesText(ordinary())), true)).toEqual(plain)
  expect(found(heldForWaves(valuesText(ordinary())), true)).toEqual(plain)
  expect(found(heldForWaves(valuesText(ciliumValues(moving, facts, 'trial'))), false)).toEqual(plain)
  // An earlier release has set no mode.
  expect(found(valuesText(ciliumValues(inventory, facts, 'trial')), false).values).toEqual({ policyCIDRMatchMode: [] })
  expect(() => found(valuesText(ordinary()), false)).toThrow('does not have the values of a move in place')
})
