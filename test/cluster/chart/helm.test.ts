import { expect, test } from 'vitest'
import { helmOn } from '../../../src/cluster/chart/helm.ts'
import { effectiveFlags } from '../../../src/cluster/k3s/effective-flags.ts'
import { someFacts } from '../../support/some-facts.ts'

/** The image that a server with these would run. */
async function imageRun(images: string[], flags = {}) {
  const { s1 } = someFacts().nodes
  let image: string | undefined
  const run = async ({ argv }) => {
    image = argv.find((word) => images.includes(word))
    return { kind: 'exited', code: 0, stdout: '' }
  }
  await helmOn({ name: 's1', run }, { ...s1, images, k3s: { ...s1.k3s, flags } })?.pull('https://127.0.0.1', '1.19.4')
  return image
}

const own = 'docker.io/rancher/klipper-helm:v0.9.8-build20250709'
const namesakes = ['docker.io/tenant', 'ghcr.io/rancher', 'zz.example/docker.io/rancher'].map(
  (owner) => `${owner}/klipper-helm:v99`,
)

test("an image that a pod has brought is not taken for K3s' helm", async () => {
  expect(await imageRun([own, ...namesakes])).toBe(own)
  expect(await imageRun(namesakes)).toBeUndefined()
})

test("with a default registry, K3s' helm is the one from there", async () => {
  const mirrored = 'registry.example:5000/rancher/klipper-helm:v0.9.8'
  const files = [{ path: 'config.yaml', text: 'system-default-registry: registry.example:5000' }]
  const { flags } = effectiveFlags({ role: 'server', args: [], env: [], files })
  expect(await imageRun([mirrored, ...namesakes], flags)).toBe(mirrored)
})
