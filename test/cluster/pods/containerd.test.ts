import { expect, test } from 'vitest'
import { containersFamily } from '../../../src/cluster/pods/containerd.ts'
import { parseSections } from '../../../src/model/facts/sections.ts'
import { framed } from '../../collect/sections.ts'

const about = { node: 'n1', address: '', sentMs: 0, answeredMs: 0 }
const parsed = (text: string, code = 0) =>
  containersFamily.parse(parseSections(framed([['containers.list', text, code]])), about)
const container = (name: string, state: string, uid: string | null = `uid-${name}`) => ({
  metadata: { attempt: 0, name },
  state,
  labels: uid === null ? {} : { 'io.kubernetes.pod.uid': uid },
})

test('a container that has not exited may run; one without a pod is left out', () => {
  const containers = [
    container('runs', 'CONTAINER_RUNNING'),
    container('made', 'CONTAINER_CREATED'),
    container('who-knows', 'CONTAINER_UNKNOWN'),
    container('over', 'CONTAINER_EXITED'),
    container('by-hand', 'CONTAINER_RUNNING', null),
  ]
  expect(parsed(JSON.stringify({ containers }))?.map(({ podUid }) => podUid)).toEqual([
    'uid-runs',
    'uid-made',
    'uid-who-knows',
  ])
})

test('null when containerd does not answer', () => {
  expect(parsed('', 1)).toBeNull()
  expect(parsed('{"containers":null}')).toEqual([])
  expect(() => parsed('x')).toThrow('containers.list: expected JSON')
})
