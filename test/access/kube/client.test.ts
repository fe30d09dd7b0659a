import { createServer, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { V1NetworkPolicyIngressRule } from '@kubernetes/client-node'
import { request } from 'undici'
import { expect, test } from 'vitest'
import { objectPath } from '../../../src/access/kube/api.ts'
import { fromModel, lines, toModel } from '../../../src/access/kube/client.ts'

/** Reads an answer that begins with one line. `rest` sends the rest. */
async function read(rest: (response: ServerResponse) => void): Promise<string[]> {
  const server = createServer((_, response) => {
    response.writeHead(200)
    response.write('one\n', () => rest(response))
  })
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  const found: string[] = []
  try {
    const { port } = server.address() as AddressInfo
    const { body } = await request(`http://127.0.0.1:${port}`, { bodyTimeout: 200 })
    for await (const line of lines(body)) found.push(line)
  } finally {
    server.closeAllConnections()
    server.close()
  }
  return found
}

test.each([
  ['ends', (response: ServerResponse) => response.end('two\n')],
  ['is cut off', (response: ServerResponse) => response.write('two\n', () => setImmediate(() => response.destroy()))],
])('an answer that %s gives all its lines', async (_, rest) => {
  expect(await read(rest)).toEqual(['one', 'two'])
})

test('an answer that stops without an end is an error', async () => {
  await expect(read(() => {})).rejects.toThrow(/timeout/i)
})

const policy = {
  kind: 'NetworkPolicy',
  spec: { podSelector: {}, ingress: [{ from: [{ podSelector: {} }], ports: [{ port: 80 }] }, { ports: [] }] },
}

test("the one field that the client's models rename is renamed back", () => {
  const map = V1NetworkPolicyIngressRule.getAttributeTypeMap()
  expect(map.filter(({ name, baseName }) => name !== baseName)).toMatchObject([{ name: '_from', baseName: 'from' }])
  expect(toModel(policy).spec.ingress[0]).toEqual({ _from: [{ podSelector: {} }], ports: [{ port: 80 }] })
  expect(fromModel(toModel(policy))).toEqual(policy)
})

test('other kinds and policies without ingress rules are not changed', () => {
  for (const object of [
    { kind: 'ConfigMap', data: { _from: 'a' } },
    { kind: 'NetworkPolicy', spec: { ingress: null } },
  ]) {
    expect(fromModel(object)).toEqual(object)
    expect(toModel(object)).toEqual(object)
  }
})

test.each([
  [{ apiVersion: 'v1', plural: 'namespaces', namespace: null, name: 'a' }, '/api/v1/namespaces/a'],
  [{ apiVersion: 'v1', plural: 'pods', namespace: 'a' }, '/api/v1/namespaces/a/pods'],
  [{ apiVersion: 'apps/v1', plural: 'x', namespace: 'a', name: 'b' }, '/apis/apps/v1/namespaces/a/x/b'],
  [{ apiVersion: 'v1', plural: 'pods', namespace: 'a', name: '../b?c' }, '/api/v1/namespaces/a/pods/..%2Fb%3Fc'],
])('the path of %j', (place, path) => {
  expect(objectPath(place)).toBe(path)
})
