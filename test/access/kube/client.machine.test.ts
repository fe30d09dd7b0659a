import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import type { IncomingMessage, ServerResponse } from 'node:http'
import { createServer, type Server } from 'node:https'
import { connect } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { stringify } from 'yaml'
import type { KubeApi } from '../../../src/access/kube/api.ts'
import { openKube, readOnlyKube } from '../../../src/access/kube/client.ts'
import type { Node } from '../../../src/access/ssh/node.ts'
import { handleApi } from '../../../standin/api/handler.ts'
import { operationsInMemory } from '../../../standin/api/memory-etcd.ts'
import { createAuthority, issue } from '../../../standin/certificates.ts'
import { neverMs } from '../../support/never.ts'

/** The client that operations use, over TLS, with the API of the stand-in cluster. */
let server: Server
let kube: KubeApi
const folder = mkdtempSync(join(tmpdir(), 'migrate-client-'))

function aServer(port: number): Node {
  const base64 = (name: string) => readFileSync(join(folder, name)).toString('base64')
  const kubeconfig = stringify({
    clusters: [
      { name: 'd', cluster: { server: 'https://127.0.0.1:6443', 'certificate-authority-data': base64('ca.crt') } },
    ],
    users: [
      { name: 'd', user: { 'client-certificate-data': base64('own.crt'), 'client-key-data': base64('own.key') } },
    ],
    contexts: [{ name: 'd', context: { cluster: 'd', user: 'd' } }],
    'current-context': 'd',
  })
  const stdout = `600 0 0 ${Buffer.byteLength(kubeconfig)}\n${Buffer.from(kubeconfig).toString('base64')}\n`
  return {
    name: 's1',
    run: async () => ({ kind: 'exited', code: 0, stdout, stderr: '', durationMs: 1 }),
    connect: async () => connect(port, '127.0.0.1'),
    reconnect: async () => {},
  }
}

beforeAll(async () => {
  await createAuthority(join(folder, 'ca'), 'ca')
  await issue(join(folder, 'ca'), join(folder, 'own'), { name: 'own', ips: ['127.0.0.1'] })
  const operations = await operationsInMemory()
  const parts = { operations, containerLog: async () => '' }
  const own = { cert: readFileSync(join(folder, 'own.crt')), key: readFileSync(join(folder, 'own.key')) }
  server = createServer(own, (request, response) => void handleApi(parts, request, response))
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  const address = server.address()
  kube = openKube([aServer(typeof address === 'object' && address !== null ? address.port : 0)])
})
afterAll(async () => {
  await kube.close()
  server.close()
  rmSync(folder, { recursive: true })
})

const pods = { apiVersion: 'v1', kind: 'Pod' }
const namespaces = { apiVersion: 'v1', kind: 'Namespace' }

test('a pod is deleted at once only if it has the given uid', async () => {
  const spec = { nodeName: 's1', containers: [{ name: 'c', image: 'i' }] }
  const { uid = '' } = (await kube.create({ ...pods, metadata: { name: 'p', namespace: 'n' }, spec })).metadata
  await kube.delete(pods, 'p', 'n')
  // The pod exists until its kubelet has ended it.
  expect(await kube.get(pods, 'p', 'n')).not.toBeNull()
  await expect(kube.delete(pods, 'p', 'n', { uid: 'another', graceSeconds: 0 })).rejects.toMatchObject({ status: 409 })
  await kube.delete(pods, 'p', 'n', { uid, graceSeconds: 0 })
  expect(await kube.get(pods, 'p', 'n')).toBeNull()
  await kube.delete(pods, 'p', 'n', { uid, graceSeconds: 0 })
})

test('a patch of finalizers fails when the object was changed since', async () => {
  const kind = { apiVersion: 'v1', kind: 'ConfigMap' }
  const metadata = { name: 'held', namespace: 'n', finalizers: ['a.example/b', 'c.example/d'] }
  const { resourceVersion = '' } = (await kube.create({ ...kind, metadata })).metadata
  const patch = { metadata: { resourceVersion, finalizers: ['c.example/d'] } }
  expect((await kube.patch(kind, 'held', 'n', patch)).metadata.finalizers).toEqual(['c.example/d'])
  await expect(kube.patch(kind, 'held', 'n', { metadata: { resourceVersion, finalizers: [] } })).rejects.toMatchObject({
    status: 409,
  })
})

test("a namespace's own finalizers are removed only by its finalize subresource", async () => {
  await kube.create({ ...namespaces, metadata: { name: 'old' } })
  await kube.delete(namespaces, 'old')
  const held = await kube.get(namespaces, 'old')
  if (held === null) throw new Error('the namespace is gone already')
  await kube.patch(namespaces, 'old', undefined, { spec: { finalizers: [] } })
  expect(await kube.get(namespaces, 'old')).not.toBeNull()
  await expect(readOnlyKube(kube).finalize(held)).rejects.toThrow('was refused because this command only reads')
  await expect(kube.finalize({ ...held, metadata: { ...held.metadata, resourceVersion: '1' } })).rejects.toMatchObject({
    status: 409,
  })
  await kube.finalize({ ...held, spec: { finalizers: [] } })
  expect(await kube.get(namespaces, 'old')).toBeNull()
  await expect(kube.finalize(held)).rejects.toThrow('finalize Namespace old: namespaces "old" not found')
})

/** An API that answers this way. */
async function anApi(
  answer: (url: string, response: ServerResponse, request: IncomingMessage) => void,
): Promise<AsyncDisposable & KubeApi> {
  const credentials = { cert: readFileSync(join(folder, 'own.crt')), key: readFileSync(join(folder, 'own.key')) }
  const other = createServer(credentials, (request, response) => {
    const { url = '' } = request
    response.writeHead(200, { 'content-type': 'application/json' })
    if (url === '/api/v1')
      response.end(JSON.stringify({ resources: [{ name: 'pods', kind: 'Pod', namespaced: true }] }))
    else answer(url, response, request)
  })
  await new Promise<void>((resolve) => other.listen(0, '127.0.0.1', resolve))
  const address = other.address()
  const api = openKube([aServer(typeof address === 'object' && address !== null ? address.port : 0)])
  return {
    ...api,
    async [Symbol.asyncDispose]() {
      await api.close()
      other.closeAllConnections()
      other.close()
    },
  }
}

function endless(response: ServerResponse): void {
  const more = () => {
    while (!response.destroyed && response.write('{},'.repeat(20_000)));
  }
  response.on('drain', more)
  more()
}

const podsNamed = (names: string[], next?: string) =>
  JSON.stringify({ items: names.map((name) => ({ metadata: { name } })), metadata: { continue: next } })

test('a list of several pages is read whole, and an answer without end is given up', async () => {
  await using api = await anApi((url, response) => {
    if (url.includes('continue=rest')) response.end(podsNamed(['b']))
    else if (url.includes('limit=')) response.end(podsNamed(['a'], 'rest'))
    else endless(response)
  })
  expect((await api.list(pods)).map(({ metadata }) => metadata.name)).toEqual(['a', 'b'])
  await expect(api.raw('/endless')).rejects.toThrow('the Kubernetes API sent more than')
  const follow = async () => {
    for await (const _ of api.follow('/endless', { idleMs: neverMs }));
  }
  await expect(follow()).rejects.toThrow('the Kubernetes API sent more than')
})

test('large objects, which anyone can create in their own namespace, are read a few at a time', async () => {
  await using api = await anApi((url, response) => {
    if (url.includes('limit=500')) endless(response)
    else if (url.includes('continue=rest')) response.end(podsNamed(['large']))
    else response.end(podsNamed(['web'], 'rest'))
  })
  expect((await api.list(pods)).map(({ metadata }) => metadata.name)).toEqual(['web', 'large'])
})

test('a connection that is lost before the answer: what may be done twice is sent again, and a creation is not', async () => {
  const asked: string[] = []
  await using api = await anApi((url, response, { method }) => {
    asked.push(`${method} ${url}`)
    if (asked.length === 1) response.destroy()
    else response.end(JSON.stringify({ ...pods, metadata: { name: 'p' } }))
  })
  expect(await api.patch(pods, 'p', 'n', { metadata: { labels: { a: 'b' } } })).toMatchObject({
    metadata: { name: 'p' },
  })
  expect(asked).toEqual(['PATCH /api/v1/namespaces/n/pods/p', 'PATCH /api/v1/namespaces/n/pods/p'])
  asked.length = 0
  await expect(api.create({ ...pods, metadata: { name: 'p', namespace: 'n' } })).rejects.toThrow(/^create Pod p: /)
  expect(asked).toEqual(['POST /api/v1/namespaces/n/pods'])
})

test("a condition is deleted from a node's status by a strategic merge, which leaves the others", async () => {
  const sent: string[] = []
  await using api = await anApi((url, response, request) => {
    void text(request).then((body) => {
      sent.push(`${request.method} ${url} ${request.headers['content-type']} ${body}`)
      response.end('{}')
    })
  })
  await expect(readOnlyKube(api).deleteNodeCondition('n1', 'NetworkUnavailable')).rejects.toThrow('refused')
  await api.deleteNodeCondition('n1', 'NetworkUnavailable')
  expect(sent).toEqual([
    'PATCH /api/v1/nodes/n1/status application/strategic-merge-patch+json {"status":{"conditions":[{"type":"NetworkUnavailable","$patch":"delete"}]}}',
  ])
})

test('a dry run passes the read-only gate, gets the answer of the real write, and stores nothing', async () => {
  const reading = readOnlyKube(kube)
  const kind = { apiVersion: 'v1', kind: 'ConfigMap' }
  const object = { ...kind, metadata: { name: 'dry', namespace: 'n' }, data: { network: 'flannel' } }
  const patch = { verb: 'patch', kind, name: 'dry', namespace: 'n', patch: { data: { network: 'cilium' } } } as const
  await reading.dryRun({ verb: 'create', object })
  await expect(reading.dryRun(patch)).rejects.toMatchObject({ status: 404 })
  await expect(reading.create(object)).rejects.toThrow('was refused because this command only reads')
  const stored = await kube.create(object)
  await expect(reading.dryRun({ verb: 'create', object })).rejects.toMatchObject({ status: 409 })
  await reading.dryRun(patch)
  await expect(reading.patch(kind, 'dry', 'n', patch.patch)).rejects.toThrow(
    'was refused because this command only reads',
  )
  expect(await kube.get(kind, 'dry', 'n')).toEqual(stored)
})

test('after a server has failed, the next call goes to another one, although a connection to the first is open', async () => {
  const credentials = { cert: readFileSync(join(folder, 'own.crt')), key: readFileSync(join(folder, 'own.key')) }
  const resources = JSON.stringify({ resources: [{ name: 'pods', kind: 'Pod', namespaced: true }] })
  await using withoutEtcd = createServer(credentials, ({ url }, response) => {
    response.writeHead(url === '/api/v1' ? 200 : 500, { 'content-type': 'application/json' })
    response.end(url === '/api/v1' ? resources : '{"message":"etcdserver: no leader"}')
  })
  await new Promise<void>((resolve) => withoutEtcd.listen(0, '127.0.0.1', resolve))
  const api = openKube([withoutEtcd, server].map((one) => aServer(one.address().port)))
  await Promise.all([1, 2, 3].map(() => expect(api.list(pods)).rejects.toThrow('no leader')))
  await expect(api.list(pods, { namespace: 'none' })).resolves.toEqual([])
  await api.close()
  for (const _call of [1, 2, 3]) await expect(api.list(pods)).rejects.toThrow('destroyed')
})
