import { expect, test } from 'vitest'
import { mirrored } from '../../../src/access/web.ts'

const manifest = 'https://quay.io/v2/cilium/cilium/manifests/v1.18.6'

test.each([
  ['https://mirror.example', 'https://mirror.example/v2/cilium/cilium/manifests/v1.18.6'],
  ['http://10.0.0.1:5000/', 'http://10.0.0.1:5000/v2/cilium/cilium/manifests/v1.18.6'],
  // As an endpoint in registries.yaml.
  ['https://harbor.example/v2/quay', 'https://harbor.example/v2/quay/cilium/cilium/manifests/v1.18.6'],
])('images of quay.io through %s', (mirror, address) => {
  expect(mirrored(new URL(manifest), new Map([['quay.io', new URL(mirror)]])).href).toBe(address)
})

test('a mirror has the paths of its host, and other hosts stay', () => {
  const mirrors = new Map([['github.com', new URL('https://files.example/https://github.com')]])
  const release = 'https://github.com/k3s-io/k3s/releases/download/v1.36.1%2Bk3s1/k3s?a=b'
  expect(mirrored(new URL(release), mirrors).href).toBe(`https://files.example/${release}`)
  expect(mirrored(new URL(manifest), mirrors).href).toBe(manifest)
})
