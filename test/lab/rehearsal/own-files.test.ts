import { fileURLToPath } from 'node:url'
import { expect, test } from 'vitest'
import { notBack, podsSchema } from '../../../src/lab/power-cut.ts'
import { bringImages, imagesToBring } from '../../../src/lab/rehearsal/images.ts'
import { valuesForCopy } from '../../../src/lab/rehearsal/values.ts'

const relay = 'quay.io/cilium/hubble-relay:v1.19.4@sha256:aa'
const own = 'reg.home:5000/envoy:v1'
const pulling = (target: string, ...missing: string[]) => ({ target, change: { missing } }) as never
const wanted = imagesToBring([
  { operation: 'images.present', tasks: [pulling('s1', relay)] },
  { operation: 'file.absent', tasks: [pulling('a2', 'other')] },
  { operation: 'images.present', tasks: [pulling('s1', relay), pulling('a1', own)] },
])

function aLab() {
  const done: string[] = []
  const exec = async (node: string, argv: readonly string[]) => {
    if (/^(import|tag)$/.test(argv[4] ?? '')) done.push([node, ...argv.slice(4)].join(' '))
    return { code: 0, stdout: '', stderr: '' }
  }
  return { done, exec }
}

test('each node gets what its plan would pull, under the name that the chart uses', async () => {
  const lab = aLab()
  const asked: unknown[] = []
  const download = async (image: unknown) => {
    asked.push(image)
    return fileURLToPath(import.meta.url)
  }
  expect(await bringImages(lab, wanted, { names: [], download })).toEqual([])
  expect(asked).toEqual([
    { repository: 'quay.io/cilium/hubble-relay', tag: 'v1.19.4', digest: 'sha256:aa' },
    { repository: 'reg.home:5000/envoy', tag: 'v1' },
  ])
  expect(lab.done).toEqual([
    's1 import -',
    's1 tag --force quay.io/cilium/hubble-relay:v1.19.4 quay.io/cilium/hubble-relay@sha256:aa',
    'a1 import -',
  ])
})

test('without a download, an image that no archive has is named before any is loaded', async () => {
  const lab = aLab()
  const names = ['quay.io/cilium/hubble-relay:v1.19.4']
  await expect(bringImages(lab, wanted, { names })).rejects.toThrow(`no archive has: ${own}.`)
  expect(lab.done).toEqual([])
  expect(await bringImages(lab, wanted, { names: [...names, own] })).toEqual([expect.stringContaining(relay)])
})

test('the copy gets its own way to the API and its own interface, and says so', () => {
  const theirs = {
    k8sServiceHost: 'api.home',
    k8sServicePort: 443,
    devices: ['enp1s0'],
    hubble: { relay: { enabled: true, image: { pullPolicy: 'Always' } } },
    prometheus: { enabled: true, serviceMonitor: { enabled: true } },
  }
  const { values, changed } = valuesForCopy(theirs, '192.168.77.11')
  expect(values).toEqual({
    k8sServiceHost: '192.168.77.11',
    k8sServicePort: 6443,
    devices: 'eth0',
    hubble: { relay: { enabled: true, image: { pullPolicy: 'IfNotPresent' } } },
    prometheus: { enabled: true, serviceMonitor: { enabled: false } },
  })
  expect(changed).toHaveLength(5)
})

test.each(['', '127.0.0.1', 'localhost'])('k8sServiceHost "%s" is rehearsed as it is', (k8sServiceHost) => {
  const values = { k8sServiceHost, k8sServicePort: 6444, devices: '' }
  expect(valuesForCopy(values, '192.168.77.11')).toEqual({ values, changed: [] })
})

test('after a power cut, a pod is back only when a new container of it is ready', () => {
  const pods = (...all: [name: string, containerID: string, ready: boolean, owner?: string][]) =>
    podsSchema.parse({
      items: all.map(([name, containerID, ready, kind = 'ReplicaSet']) => ({
        metadata: { namespace: 'n', name, ownerReferences: [{ kind }] },
        status: { phase: 'Running', containerStatuses: [{ containerID, ready }] },
      })),
    })
  const before = pods(['stale', '1', true], ['back', '2', true], ['starting', '3', true], ['broken', '4', false])
  const now = pods(
    ['stale', '1', true],
    ['back', '5', true],
    ['starting', '6', false],
    ['broken', '7', false],
    ['job', '8', false, 'Job'],
  )
  expect(notBack(before, now)).toEqual(['n/stale', 'n/starting'])
})
