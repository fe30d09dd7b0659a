import { expect, test } from 'vitest'
import { KubeUnreachableError } from '../../src/access/kube/errors.ts'
import { readLeft } from '../../src/run/left-now.ts'
import { machine } from '../collect/machine.ts'

test('a stopped agent is found on its node while the API is down', async () => {
  const get = (name: string) => machine(name, { setup: name === 'a1' ? 'echo held > /run/cilium' : ':' })
  const kube = new Proxy({}, { get: () => () => Promise.reject(new KubeUnreachableError('down')) })
  expect(await readLeft({ nodes: { names: ['s1', 'a1'], get }, kube }, new AbortController().signal)).toMatchObject({
    left: [{ kind: 'stopped-agent', subject: 'a1' }],
    unread: ['the API'],
  })
})
