import { readFileSync } from 'node:fs'
import { describe, expect, it } from 'vitest'
import { parse } from 'yaml'
import type { ApiObject } from '../context.ts'
import { ciliumEndpoint } from './cilium-endpoint.ts'
import { viewOf } from './cilium-node.ts'
import { identityLabels, peerFromObject } from './identity.ts'

const read = (name: string) => parse(readFileSync(new URL(`./fixtures/${name}`, import.meta.url), 'utf8')) as ApiObject
const recorded = read('cilium-endpoint.yaml')

const pod: ApiObject = {
  apiVersion: 'v1',
  kind: 'Pod',
  metadata: {
    name: 'cli-896c755b-knzns',
    namespace: 'data',
    uid: 'b953ef2c-b351-450b-aaf0-b360e68d0501',
    labels: { app: 'cli', 'pod-template-hash': '896c755b', role: 'client' },
  },
  spec: {},
}

describe('ciliumEndpoint', () => {
  it('is the object of a real cluster for the same pod', () => {
    const endpoint = {
      id: 326,
      'container-id': '66b84baaabaa2fd47b0d2eec0fd5dd657cbd8c80d808f2ed9eb1a71686c1e689',
      'k8s-namespace': 'data',
      'k8s-pod-name': pod.metadata.name,
      addressing: { ipv4: '10.52.0.232' },
      known: {
        identity: 19942,
        labels: identityLabels(pod, { 'kubernetes.io/metadata.name': 'data', team: 'data' }),
        uid: pod.metadata.uid,
        podLabels: pod.metadata.labels,
        namedPorts: [{ name: 'web', port: 8080, protocol: 'TCP' }],
      },
    }
    const own = ciliumEndpoint(endpoint, { ingress: null, egress: null }, '10.98.0.11')
    const { creationTimestamp, generation, resourceVersion, uid, ...metadata } = recorded.metadata
    expect(own).toEqual({ ...recorded, metadata })
  })

  it('is read back as what policies need', () => {
    expect(peerFromObject(recorded)).toMatchObject({
      namespace: 'data',
      identity: 19942,
      node: '10.98.0.11',
      address: '10.52.0.232',
      labels: { app: 'cli', role: 'client' },
      namespaceLabels: { 'kubernetes.io/metadata.name': 'data', team: 'data' },
      namedPorts: [{ name: 'web', port: 8080, protocol: 'TCP' }],
    })
  })

  it('is nothing to a policy before it has an identity', () => {
    expect(peerFromObject({ ...recorded, status: {} })).toBeNull()
  })
})

it('reads a real CiliumNode', () => {
  expect(viewOf(read('cilium-node.yaml'))).toEqual({
    name: 'c1',
    podCidr: '10.52.0.0/24',
    internalIp: '10.98.0.11',
    routerIp: '10.52.0.184',
  })
})
