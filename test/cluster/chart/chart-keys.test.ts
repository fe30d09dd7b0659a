import { expect, test } from 'vitest'
import { keysIn, keyWith, unreadKeys } from '../../../src/cluster/chart/chart-keys.ts'

const paths = 'enableIPv4Masquerade bpf.masquerade hubble.enabled hubble.relay.enabled MTU rollOutCiliumPods tunnelPort'
const templates = paths.split(' ').map((path) => `{{ if .Values.${path} }}`)
const keys = keysIn({ envoy: { port: 9964 }, a: { port: 80 }, b: { address: ':80' } }, templates.join('\n'))

test.each([
  [{ enableBPFMasquerade: true }, 'bpf.masquerade'],
  [{ bpf: { enableMasquerade: true } }, 'bpf.masquerade'],
  [{ hubbleRelay: true }, 'hubble.relay.enabled'],
  [{ mtu: 1400 }, 'MTU'],
  [{ rollOutCiliumPod: true }, 'rollOutCiliumPods'],
  [{ bpf: { masqerade: true } }, 'bpf.masquerade'],
  [{ enableIPv6Masquerade: true }, null],
  [{ enableSNATMasquerade: true }, null],
  [{ disableHubble: true }, null],
  [{ tunnelMode: 'vxlan' }, null],
  [{ hubbleRelay: { replicas: 2 } }, 'hubble.relay'],
])('the hint for %j keeps the meaning: %s', (values, meant) => {
  expect(unreadKeys(keys, values)).toMatchObject([{ meant }])
})

test("a name or a port is traced to the person's key, or else to the chart's, if only one has it", () => {
  expect(keyWith('login', { imagePullSecrets: [{ name: 'login' }] }, keys)).toEqual({ path: 'imagePullSecrets' })
  expect(keyWith(9964, { prometheus: { port: '9964' } }, keys)).toEqual({ path: 'prometheus.port' })
  expect(keyWith(9964, {}, keys)).toEqual({ path: 'envoy.port' })
  expect(keyWith(80, {}, keys)).toEqual({})
})
